import type { ClusterOperation, ClusterOperationStep } from '../../api/client/answers.js';
import { printable } from '../../basics/text.js';
import type { CliOutput } from '../io.js';
import { colored, columnsOf, WORD_OR_COMMAND, wrapped } from '../terminal.js';
import { abridged, widthOf } from '../text-width.js';
import { titleOf } from './step-titles.js';

interface OperationLine {
  /** Identifies the line, so that it is printed only once. */
  readonly key: string;
  readonly text: string;
}

/** An output format for operations. */
interface Style {
  /** Returns all lines for the operation so far. */
  readonly linesOf: (operation: ClusterOperation) => readonly OperationLine[];
  /** Returns the text for the running step, which is shown below the lines and redrawn in place. */
  readonly underWay: (operation: ClusterOperation) => string;
}

/** The `key` of the last line printed for an operation. */
const END = 'end';

/** Moves the cursor to the start of the line and clears the line. */
const CLEAR = '\r\u001b[K';

/**
 * Prints the progress of operations. Commands poll a node and pass each snapshot to `show`, which prints only the lines
 * it hasn't printed before. The `Style` decides the format.
 */
export class OperationView {
  readonly #output: CliOutput;
  readonly #style: Style;
  /** Keys of the lines last printed for each operation. Bounded by `retain`. */
  readonly #printed = new Map<string, ReadonlySet<string>>();
  /** The progress line currently on screen (without a newline) and its operation id. */
  #drawn = { id: '', text: '' };

  constructor(output: CliOutput, style: Style) {
    this.#output = output;
    this.#style = style;
  }

  async show(operation: ClusterOperation): Promise<void> {
    const { id, state } = operation;
    const lines = this.#style.linesOf(operation);
    const before = this.#printed.get(id);
    // A finished operation can be restarted under the same id.
    const printed = state === 'running' && before?.has(END) ? undefined : before;
    const news = lines.filter(({ key }) => !printed?.has(key));
    this.#printed.set(id, new Set(lines.map(({ key }) => key)));
    const drawn = { id, text: this.#style.underWay(operation) };
    const isSame = drawn.text === this.#drawn.text || (drawn.text === '' && id !== this.#drawn.id);
    if (news.length === 0 && isSame) return;
    const clear = this.#drawn.text === '' ? '' : CLEAR;
    this.#drawn = drawn;
    await this.#output.write(clear + news.map(({ text }) => `${text}\n`).join('') + drawn.text);
  }

  /** Forgets every operation that is not in `operations`. */
  retain(operations: readonly ClusterOperation[]): void {
    const ids = new Set(operations.map(({ id }) => id));
    for (const id of this.#printed.keys()) if (!ids.has(id)) this.#printed.delete(id);
  }

  /** Ends the progress line, so that other output starts on a new line. */
  async break(): Promise<void> {
    if (this.#drawn.text === '') return;
    this.#drawn = { id: '', text: '' };
    await this.#output.write('\n');
  }
}

/** Returns a view that prints nothing. */
export function hidden(output: CliOutput): OperationView {
  return new OperationView(output, { linesOf: () => [], underWay: () => '' });
}

/** Returns a view that prints a JSON line whenever an operation changes. `shown` selects the fields to print. */
export function jsonLines(
  output: CliOutput,
  shown: (operation: ClusterOperation) => object = (operation) => operation,
): OperationView {
  const linesOf = (operation: ClusterOperation): readonly OperationLine[] => {
    const text = JSON.stringify(shown(operation));
    return [{ key: text, text }];
  };
  return new OperationView(output, { linesOf, underWay: () => '' });
}

const MARKS: Readonly<Record<string, string>> = { running: '…', done: '✓', failed: '✗', skipped: '–' };

/**
 * Returns a view that prints a line when an operation starts, when a step finishes, and when the operation finishes.
 * Without a terminal, the lines are tab-separated: kind, target, step, state, detail.
 */
export function textLines(output: CliOutput): OperationView {
  const row = (...cells: readonly string[]): string => cells.map(printable).join('\t');
  const operationText = ({ id, kind, target }: ClusterOperation, state: string): string => {
    if (!output.isTty) return row(kind, target, '', state, id);
    const name = printable(`${kind} ${target}`);
    return state === 'running'
      ? `${name} (operation ${printable(id)})`
      : `${name}: ${colored(output, printable(state))}`;
  };
  const stepText = ({ kind, target }: ClusterOperation, { name, state, detail }: ClusterOperationStep): string => {
    if (!output.isTty) return row(kind, target, name, state, detail);
    const mark = printable(MARKS[state] ?? state);
    const text = printable(`${titleOf(kind, name)}${detail === '' ? '' : `: ${detail}`}`);
    // A running step's line may be truncated, which could cut a colour code in half.
    if (state === 'running') return `  ${mark} ${text}`;
    const indent = ' '.repeat(`  ${mark} `.length);
    const lines = wrapped(text, columnsOf(output) - indent.length, WORD_OR_COMMAND);
    return `  ${colored(output, state, mark)} ${lines.join(`\n${indent}`)}`;
  };
  const linesOf = (operation: ClusterOperation): readonly OperationLine[] => [
    { key: 'begin', text: operationText(operation, 'running') },
    ...operation.steps.flatMap((step, at) =>
      step.state === 'running' ? [] : [{ key: `${at} ${step.name}`, text: stepText(operation, step) }],
    ),
    ...(operation.state === 'running' ? [] : [{ key: END, text: operationText(operation, operation.state) }]),
  ];
  const underWay = (operation: ClusterOperation): string => {
    const step =
      operation.state === 'running' ? operation.steps.findLast(({ state }) => state === 'running') : undefined;
    if (!output.isTty || step === undefined) return '';
    // Truncate the line, because `CLEAR` can't erase a line that wraps.
    const width = columnsOf(output) - 1;
    const text = stepText(operation, step);
    return widthOf(text) <= width ? text : abridged(text, width - 1);
  };
  return new OperationView(output, { linesOf, underWay });
}
