import type { MetricValueWithName, Histogram as PromHistogram, Registry } from 'prom-client';
import type { Histogram } from '../ports/ports.js';

type Labels = Readonly<Record<string, string>>;

class Series implements Histogram {
  readonly #labels: Labels;
  /** Upper bounds, ending with infinity. */
  readonly #bounds: Float64Array;
  /** Not cumulative, so that an observation changes only one count. */
  readonly #counts: Float64Array;
  #sum = 0;

  constructor(buckets: readonly number[], labels: Labels) {
    this.#labels = labels;
    this.#bounds = Float64Array.of(...buckets, Number.POSITIVE_INFINITY);
    this.#counts = new Float64Array(this.#bounds.length);
  }

  observe(value: number): void {
    let at = 0;
    while (value > (this.#bounds[at] as number)) at++;
    this.#counts[at] = (this.#counts[at] as number) + 1;
    this.#sum += value;
  }

  samples(name: string): MetricValueWithName<string>[] {
    const labels = this.#labels;
    let count = 0;
    const buckets = Array.from(this.#bounds, (bound, at) => {
      count += this.#counts[at] as number;
      const le = Number.isFinite(bound) ? bound : '+Inf';
      return { metricName: `${name}_bucket`, labels: { le, ...labels }, value: count };
    });
    return [
      ...buckets,
      { metricName: `${name}_sum`, labels, value: this.#sum },
      { metricName: `${name}_count`, labels, value: count },
    ];
  }
}

/**
 * All series of one histogram. prom-client only renders them. Every client call is timed, and prom-client's `observe`
 * builds a label string each time: it takes 160 ns, against 5 ns here. A read in a session takes about 2 µs.
 */
export class HistogramFamily {
  readonly #buckets: readonly number[];
  /** Keyed by labels. Bounded, because labels are constants in the code. */
  readonly #series = new Map<string, Series>();

  constructor(registry: Registry, name: string, help: string, buckets: readonly number[]) {
    this.#buckets = buckets;
    const get = (): object => {
      const values = [...this.#series.values()].flatMap((series) => series.samples(name));
      return { name, help, type: 'histogram', values };
    };
    // The registry needs only `name` and `get`, but its types accept only its own classes.
    registry.registerMetric({ name, get } as unknown as PromHistogram);
  }

  seriesOf(labels: Labels): Histogram {
    const key = JSON.stringify(labels);
    const series = this.#series.get(key) ?? new Series(this.#buckets, labels);
    this.#series.set(key, series);
    return series;
  }
}
