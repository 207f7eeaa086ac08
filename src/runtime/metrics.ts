import { Gauge, Counter as PromCounter, Registry } from 'prom-client';
import type { Counter, Histogram, Metrics } from '../ports/ports.js';
import { HistogramFamily } from './histogram.js';

type Labels = Readonly<Record<string, string>>;
type Samples = Iterable<Pick<Series, 'labels' | 'value'>>;
type MetricType = typeof Gauge | typeof PromCounter;

/** One series of a counter. It is a plain number that is read at scrape time, so counting costs a single addition. */
class Series implements Counter {
  readonly labels: Labels;
  value = 0;

  constructor(labels: Labels) {
    this.labels = labels;
  }

  inc(by = 1): void {
    this.value += by;
  }
}

/** Implements the `Metrics` port and renders the Prometheus text format. */
export class PrometheusMetrics implements Metrics {
  readonly #registry = new Registry();
  /** Keyed by name, then by labels. Bounded, because names and labels are constants in the code. */
  readonly #series = new Map<string, Map<string, Series>>();
  /** Keyed by name. Bounded, because names are constants in the code. */
  readonly #histograms = new Map<string, HistogramFamily>();

  get contentType(): string {
    return this.#registry.contentType;
  }

  text(): Promise<string> {
    return this.#registry.metrics();
  }

  counter(name: string, help: string, labels: Labels = {}): Counter {
    const family = this.#series.get(name) ?? new Map<string, Series>();
    if (family.size === 0) this.#register(PromCounter, name, help, Object.keys(labels), () => family.values());
    const key = JSON.stringify(labels);
    const series = family.get(key) ?? new Series(labels);
    this.#series.set(name, family.set(key, series));
    return series;
  }

  /** Returns the current value of a counter series, or 0 if it doesn't exist. */
  valueOf(name: string, labels: Labels = {}): number {
    return this.#series.get(name)?.get(JSON.stringify(labels))?.value ?? 0;
  }

  /** Registers a counter that is kept elsewhere. `read` runs on every scrape. */
  total(name: string, help: string, read: () => number): void {
    this.#register(PromCounter, name, help, [], () => [{ labels: {}, value: read() }]);
  }

  gauge(name: string, help: string, read: () => number): void {
    this.gauges(name, help, [], () => [{ labels: {}, value: read() }]);
  }

  /** Registers a gauge whose series come and go. `read` runs on every scrape, and must limit their number. */
  gauges<Label extends string>(
    name: string,
    help: string,
    labelNames: readonly Label[],
    read: () => readonly { readonly labels: Record<Label, string>; readonly value: number }[],
  ): void {
    this.#register(Gauge, name, help, labelNames, read);
  }

  histogram(name: string, help: string, buckets: readonly number[], labels: Labels = {}): Histogram {
    const family = this.#histograms.get(name) ?? new HistogramFamily(this.#registry, name, help, buckets);
    this.#histograms.set(name, family);
    return family.seriesOf(labels);
  }

  #register(Type: MetricType, name: string, help: string, labelNames: readonly string[], read: () => Samples): void {
    new Type({
      name,
      help,
      labelNames,
      registers: [this.#registry],
      collect(this: InstanceType<MetricType>) {
        this.reset();
        for (const { labels, value } of read()) this.inc(labels, value);
      },
    });
  }
}
