import { writeFile } from 'node:fs/promises';
import { setTimeout as delay } from 'node:timers/promises';
import { errorText } from '../../src/basics/error.js';
import { concurrently } from '../lib/concurrently.js';

/** A failed `required` check fails the run. A failed `info` check does so only if its subject is strict. */
type Level = 'required' | 'info';

/** Named values to include in the report. Each name includes its unit. */
export type Measurements = Readonly<Record<string, number | string | boolean>>;

export interface CheckVerdict {
  readonly kind: 'passed' | 'noted' | 'failed' | 'skipped';
  readonly detail?: string;
  readonly measured?: Measurements;
}

/**
 * A check fails by throwing or returning `failed`, and passes if it returns nothing. Every wait inside it must have a
 * timeout.
 */
export type CheckFunction<Context> = (context: Context) => Promise<CheckVerdict | undefined>;

/** One rule of wire v1 and the code that tests it. */
export interface Check<Context> {
  /** A unique `group.rule` name, matched by `--only`. */
  readonly id: string;
  readonly title: string;
  /** The section of wire v1 that defines the rule. */
  readonly reference: string;
  readonly level: Level;
  readonly run: CheckFunction<Context>;
}

export interface CheckGroup<Context> {
  readonly title: string;
  readonly checks: readonly Check<Context>[];
  /** True if each check starts its own nodes, so that several checks can run in parallel. */
  readonly apart: boolean;
}

const HEADING = /^(\S+?)( \[info\])?: (.+) \(([^()]+)\)$/s;

/**
 * @param rules checks keyed by `id: title (reference)`. Add ` [info]` after the id if other implementations may fail it.
 */
export function group<Context>(
  title: string,
  rules: Readonly<Record<string, CheckFunction<Context>>>,
  { apart = false }: { readonly apart?: boolean } = {},
): CheckGroup<Context> {
  const checks = Object.entries(rules).map(([heading, run]): Check<Context> => {
    const [, id = '', info, rule = '', reference = ''] = HEADING.exec(heading) ?? [];
    if (id === '') throw new SyntaxError(`invalid check heading, expected "id: title (reference)": ${heading}`);
    return { id, title: rule, reference, level: info === undefined ? 'required' : 'info', run };
  });
  return { title, checks, apart };
}

function verdict(kind: CheckVerdict['kind'], detail?: string, measured?: Measurements): CheckVerdict {
  return { kind, ...(detail !== undefined && { detail }), ...(measured !== undefined && { measured }) };
}

export function passed(detail?: string, measured?: Measurements): CheckVerdict {
  return verdict('passed', detail, measured);
}

export function noted(detail: string, measured?: Measurements): CheckVerdict {
  return verdict('noted', detail, measured);
}

export function failed(detail: string, measured?: Measurements): CheckVerdict {
  return verdict('failed', detail, measured);
}

export function skipped(detail: string): CheckVerdict {
  return verdict('skipped', detail);
}

/**
 * Reports a known quirk or bug of upstream nodes. It is a failure in strict mode, which always applies to repram-node,
 * and only a note otherwise.
 */
export function deviation(strict: boolean, detail: string, measured?: Measurements): CheckVerdict {
  return strict ? failed(detail, measured) : noted(detail, measured);
}

/**
 * Reports a missing feature that upstream nodes needn't have. The check fails in strict mode and is skipped otherwise.
 */
export function lacking(strict: boolean, detail: string): CheckVerdict {
  return strict ? failed(detail) : skipped(detail);
}

/** Collects the deviations found by the probes of one check. */
export class Deviations {
  readonly #found: string[] = [];

  /** Records `what` as a deviation if `kept` is false. */
  unless(kept: boolean, what: string): void {
    if (!kept) this.#found.push(what);
  }

  verdict(strict: boolean, detail?: string, measured?: Measurements): CheckVerdict {
    if (this.#found.length === 0) return passed(detail, measured);
    return deviation(strict, this.#found.join('; '), measured);
  }
}

export function expect(kept: boolean, otherwise: string): asserts kept {
  if (!kept) throw new Error(otherwise);
}

export function expectEqual(actual: unknown, expected: string | number | boolean | undefined, what: string): void {
  expect(actual === expected, `${what}: expected ${show(expected)}, got ${show(actual)}`);
}

export function expectOneOf(actual: unknown, allowed: readonly (string | number)[], what: string): void {
  const isAllowed = allowed.some((value) => value === actual);
  expect(isAllowed, `${what}: expected ${allowed.map(show).join(' or ')}, got ${show(actual)}`);
}

/** Formats a value for a message as JSON, truncated to 160 characters. */
export function show(value: unknown): string {
  const text = value === undefined ? 'nothing' : (JSON.stringify(value) ?? String(value));
  return text.length > 160 ? `${text.slice(0, 157)}...` : text;
}

/** A fixed wait, used to verify that something does not happen. */
export async function quiet(ms: number): Promise<void> {
  await delay(ms);
}

/** Memoizes a probe per context, so that several checks can share its result. */
export function remembered<Context extends object, T>(
  probe: (context: Context) => Promise<T>,
): (context: Context) => Promise<T> {
  const findings = new WeakMap<Context, Promise<T>>();
  return (context) => {
    const finding = findings.get(context) ?? probe(context);
    findings.set(context, finding);
    return finding;
  };
}

type CheckStatus = 'passed' | 'failed' | 'info' | 'skipped';

interface CheckResult extends Omit<Check<never>, 'run'> {
  readonly group: string;
  readonly status: CheckStatus;
  readonly detail?: string;
  readonly measured?: Measurements;
  readonly durationMs: number;
}

interface CheckListener {
  groupStarted(title: string): void;
  checkEnded(result: CheckResult): void;
}

/** How many independent checks run at once. Kept low because starting a node briefly uses a whole core. */
const WIDTH_APART = 4;

/** Runs the groups in order. The checks in a group also run in order, unless the group is marked `apart`. */
export async function runGroups<Context>(
  groups: readonly CheckGroup<Context>[],
  context: Context,
  listener: CheckListener,
  afterEach: () => Promise<void> = async () => undefined,
): Promise<readonly CheckResult[]> {
  const results: CheckResult[] = [];
  for (const { title, checks, apart } of groups) {
    listener.groupStarted(title);
    const ended: CheckResult[] = [];
    await concurrently(checks.length, apart ? WIDTH_APART : 1, async (index) => {
      const check = checks[index];
      if (check === undefined) return;
      const result = await resultOf(check, title, context);
      ended[index] = result;
      listener.checkEnded(result);
      await afterEach();
    });
    results.push(...ended);
  }
  return results;
}

async function resultOf<Context>(
  { run, ...check }: Check<Context>,
  group: string,
  context: Context,
): Promise<CheckResult> {
  const startedMs = performance.now();
  const { kind, ...said } = await verdictOf(() => run(context));
  const isStrict = (context as { readonly strict?: boolean } | undefined)?.strict === true;
  const status = kind === 'noted' || (check.level === 'info' && kind === 'failed' && !isStrict) ? 'info' : kind;
  return { ...check, group, status, ...said, durationMs: Math.round(performance.now() - startedMs) };
}

/** Runs a check and turns an exception into a failed verdict. */
export async function verdictOf(run: () => Promise<CheckVerdict | undefined>): Promise<CheckVerdict> {
  try {
    return (await run()) ?? passed();
  } catch (error) {
    return failed(errorText(error));
  }
}

export const REPORT_SCHEMA = 'repram-wire-compat/1';

/** The results for one target: a node, a cluster, or one implementation's handling of root lists. */
export interface TargetReport {
  readonly mode: 'single' | 'cluster' | 'lists';
  readonly name: string;
  /** Set if the node was specified by URL. */
  readonly url?: string;
  /** The command templates that the nodes were started from, in order. Set only if the harness started the nodes. */
  readonly commands?: readonly string[];
  /** The node's X-REPRAM-Node header. */
  readonly implementation?: string;
  /** The dialect in which the node was tested. */
  readonly dialect?: string;
  readonly nodeId?: string;
  /** The reason why no check could run, if that happened. */
  readonly error?: string;
  readonly checks: readonly CheckResult[];
}

interface CheckCounts {
  readonly passed: number;
  readonly failed: number;
  readonly info: number;
  readonly skipped: number;
}

interface CompatReport {
  readonly schema: typeof REPORT_SCHEMA;
  readonly startedAt: string;
  readonly durationMs: number;
  readonly strict: boolean;
  readonly ok: boolean;
  readonly summary: CheckCounts;
  readonly targets: readonly TargetReport[];
}

/** The report is not `ok` if a check failed, a target was unreachable, or no check ran. */
export function makeReport(targets: readonly TargetReport[], strict: boolean, startedAt: Date): CompatReport {
  const checks = targets.flatMap((target) => target.checks);
  const count = (status: CheckResult['status']): number => checks.filter((check) => check.status === status).length;
  const summary = { passed: count('passed'), failed: count('failed'), info: count('info'), skipped: count('skipped') };
  const unreachable = targets.some((target) => target.error !== undefined);
  return {
    schema: REPORT_SCHEMA,
    startedAt: startedAt.toISOString(),
    durationMs: Date.now() - startedAt.getTime(),
    strict,
    ok: summary.failed === 0 && !unreachable && checks.length > 0,
    summary,
    targets,
  };
}

export async function writeReport(file: string, report: CompatReport): Promise<void> {
  await writeFile(file, `${JSON.stringify(report, null, 2)}\n`);
}

const MARKS: Readonly<Record<CheckStatus, string>> = { passed: '✓', failed: '✗', info: 'ℹ', skipped: '–' };
const COLOURS: Readonly<Record<CheckStatus, string>> = { passed: '32', failed: '31', info: '36', skipped: '2' };

interface ReportOutput {
  write(text: string): unknown;
  readonly isTTY?: boolean;
}

/**
 * Prints check results to the console. One section streams live, while sections running in parallel are buffered until
 * it finishes.
 */
export class ConsoleList {
  readonly #output: ReportOutput;
  /** The sections, in the order they are printed. */
  readonly #sections: Section[] = [];

  constructor(output: ReportOutput) {
    this.#output = output;
  }

  section(title: string): Section {
    const section = new Section(
      (code, text) => this.#paint(code, text),
      () => this.#flush(),
    );
    this.#sections.push(section);
    section.line(`\n${this.#paint('1', title)}`);
    return section;
  }

  /** Prints the end of a node's log after a cluster has failed. */
  log(node: string, lines: string): void {
    if (lines !== '') this.#output.write(`  Last log lines of ${node}:\n${lines.replace(/^/gm, '    | ')}\n`);
  }

  /** Repeats the failures, so that the end of a long log shows them. */
  ended(report: CompatReport): void {
    for (const { name, error, checks } of report.targets) {
      const failures = checks.filter(({ status }) => status === 'failed');
      if (error === undefined && failures.length === 0) continue;
      const section = this.section(`Failed: ${name}`);
      if (error !== undefined) section.failed(error);
      for (const failure of failures) section.checkEnded(failure);
      section.end();
    }
    const { passed, failed, info, skipped } = report.summary;
    const seconds = (report.durationMs / 1000).toFixed(1);
    this.#output.write(`\n${passed} passed, ${failed} failed, ${info} info, ${skipped} skipped in ${seconds} s\n`);
    this.#output.write(report.ok ? 'Conforms.\n' : 'Does not conform.\n');
  }

  #flush(): void {
    for (let [first] = this.#sections; first !== undefined; [first] = this.#sections) {
      this.#output.write(first.take());
      if (!first.hasEnded) return;
      this.#sections.shift();
    }
  }

  #paint(code: string, text: string): string {
    return this.#output.isTTY === true ? `\u001b[${code}m${text}\u001b[0m` : text;
  }
}

/** The console output of one target, or of one of its lanes. */
class Section implements CheckListener {
  readonly #paint: (code: string, text: string) => string;
  readonly #changed: () => void;
  #text = '';
  #hasEnded = false;

  constructor(paint: (code: string, text: string) => string, changed: () => void) {
    this.#paint = paint;
    this.#changed = changed;
  }

  get hasEnded(): boolean {
    return this.#hasEnded;
  }

  groupStarted(title: string): void {
    this.line(`  ${title}`);
  }

  checkEnded(result: CheckResult): void {
    const mark = this.#paint(COLOURS[result.status], MARKS[result.status]);
    const duration = this.#paint('2', `${(result.durationMs / 1000).toFixed(2)} s`);
    this.line(`    ${mark} ${result.id}: ${result.title}  ${duration}`);
    if (result.detail !== undefined) this.line(this.#paint('2', `        ${result.detail}`));
  }

  failed(error: string): void {
    this.line(`  ${this.#paint(COLOURS.failed, MARKS.failed)} ${error}`);
  }

  line(text: string): void {
    this.#text += `${text}\n`;
    this.#changed();
  }

  /** Returns the buffered text and clears the buffer. */
  take(): string {
    const text = this.#text;
    this.#text = '';
    return text;
  }

  end(): void {
    this.#hasEnded = true;
    this.#changed();
  }
}
