import { isMet, type Needs, type RegisterChange, type RegisterOperation } from './operation.js';

/** An operation starts `beforeMs` before it takes effect, and finishes `afterMs` after that. */
interface Around {
  readonly beforeMs: number;
  readonly afterMs: number;
}

type ConditionChoice = 'nothing' | 'anything' | 'whatever' | 'present' | 'former';

export type RegisterCommand =
  | { readonly kind: 'pass'; readonly ms: number }
  /** Applies a delayed change if its condition is met. The client never got an answer for that change. */
  | { readonly kind: 'land'; readonly which: number }
  | ({ readonly kind: 'read' } & Around)
  | ({ readonly kind: 'write' | 'delete' } & Around & ChangeChoices);

interface ChangeChoices {
  /** The condition. `present` means the current value and `former` the previous one. */
  readonly over: ConditionChoice;
  readonly lifetimeMs: number;
  /** `late` means that the answer is lost and the change may be applied later. */
  readonly answer: 'told' | 'lost' | 'late' | 'refused';
}

/** Bugs that can be injected into the model. */
export const REGISTER_DEFECTS = [
  'conditions are ignored',
  'a refused write is applied',
  'a read returns a stale value',
  'a value expires early',
  'an expired value comes back',
  'an unanswered write is applied twice',
  'fencing numbers are reset',
] as const;
export type RegisterDefect = (typeof REGISTER_DEFECTS)[number];

interface ModelValue {
  readonly value: string;
  readonly endsMs: number;
}

interface OpenChange {
  readonly change: RegisterChange;
  /** How many more times the change can be applied. */
  times: number;
}

/**
 * A model of one register, correct unless a defect is injected. Effects are instantaneous, but the history records them
 * as clients would see them.
 */
export class RegisterModel {
  readonly operations: RegisterOperation[] = [];
  readonly #defect: RegisterDefect | undefined;
  readonly #open: OpenChange[] = [];
  #held: ModelValue | undefined;
  #former: ModelValue | undefined;
  #nowMs = 10_000;
  #fence = 0;
  #count = 0;

  constructor(defect?: RegisterDefect) {
    this.#defect = defect;
  }

  run(command: RegisterCommand): void {
    if (command.kind === 'pass') this.#nowMs += command.ms;
    else if (command.kind === 'land') this.#land(command.which);
    else if (command.kind === 'read') this.#read(command);
    else this.#change(command);
  }

  #present(): string | undefined {
    const held = this.#held;
    const earlyMs = this.#defect === 'a value expires early' ? 700 : 0;
    if (held === undefined || this.#nowMs < held.endsMs - earlyMs) return held?.value;
    if (this.#defect === 'an expired value comes back' && this.#nowMs >= held.endsMs + 500) return held.value;
    return undefined;
  }

  #put(value: string | undefined, lifetimeMs: number): void {
    this.#former = this.#held;
    this.#held = value === undefined ? undefined : { value, endsMs: this.#nowMs + lifetimeMs };
  }

  #read(around: Around): void {
    const isOld = this.#defect === 'a read returns a stale value' && this.#former !== undefined;
    const found = isOld ? this.#former?.value : this.#present();
    this.operations.push({ kind: 'read', key: 'k', node: 'a', ...this.#times(around), found });
  }

  #change(command: Extract<RegisterCommand, ChangeChoices>): void {
    const { kind, over, answer, lifetimeMs } = command;
    const found = this.#present();
    const needs = this.#needs(over, found);
    const value = kind === 'write' ? `v${++this.#count}` : undefined;
    const call = { kind: 'change', key: 'k', node: 'a', ...this.#times(command), value, lifetimeMs, needs } as const;
    if (answer === 'refused') {
      if (this.#defect === 'a refused write is applied') this.#put(value, lifetimeMs);
      this.operations.push({ ...call, outcome: 'undone' });
      return;
    }
    if (answer === 'late') {
      const change = { ...call, completedMs: undefined, outcome: 'unknown' } as const;
      this.#open.push({ change, times: this.#defect === 'an unanswered write is applied twice' ? 2 : 1 });
      this.operations.push(change);
      return;
    }
    const passes = isMet(needs, found) || this.#defect === 'conditions are ignored';
    if (passes) this.#put(value, lifetimeMs);
    if (answer === 'lost') this.operations.push({ ...call, completedMs: undefined, outcome: 'unknown' });
    else if (passes) this.operations.push({ ...call, outcome: 'done', fence: this.#nextFence() });
    else this.operations.push({ ...call, outcome: 'unmet', found });
  }

  #land(which: number): void {
    const open = this.#open[which % Math.max(1, this.#open.length)];
    if (open === undefined || open.times === 0) return;
    const { value, lifetimeMs, needs } = open.change;
    if (!isMet(needs, this.#present())) return;
    open.times--;
    this.#put(value, lifetimeMs);
  }

  #needs(over: ConditionChoice, found: string | undefined): Needs {
    if (over !== 'present' && over !== 'former') return over;
    return { value: (over === 'present' ? found : this.#former?.value) ?? 'none' };
  }

  #nextFence(): number {
    if (this.#defect === 'fencing numbers are reset' && this.#fence >= 3) this.#fence = 0;
    return ++this.#fence;
  }

  #times({ beforeMs, afterMs }: Around) {
    return { invokedMs: this.#nowMs - beforeMs, completedMs: this.#nowMs + afterMs };
  }
}
