import { describeOperation, describeRead, describeWrite } from './describe.js';
import type { KeyHistory, Observation } from './key-history.js';
import type { KnownWrite } from './known-write.js';
import type { Operation, ReadOperation } from './operation.js';
import { endedMs, type ObservedOperation, ProcessView } from './process-view.js';
import type { Violation, ViolationCode } from './violation.js';

interface ProcessHistory {
  /** The values revealed by the process's reads and acknowledged writes. */
  readonly sightings: ObservedOperation[];
  readonly reads: Observation[];
}

/**
 * Checks the reads at each process: versions never go back, values never return once they are gone, acknowledged writes
 * are visible, and nothing disappears before it expires. Overlapping operations aren't compared.
 */
export function processViolations(history: KeyHistory): Violation[] {
  return [...byProcess(history).values()].flatMap((process) => violationsAt(history, process));
}

/** Groups the history by process, that is, by node and instance. */
function byProcess(history: KeyHistory): Map<string, ProcessHistory> {
  const processes = new Map<string, ProcessHistory>();
  const of = (node: string, instance: string): ProcessHistory => {
    const name = JSON.stringify([node, instance]);
    const process = processes.get(name) ?? { sightings: [], reads: [] };
    processes.set(name, process);
    return process;
  };
  for (const observation of history.observations) {
    const process = of(observation.operation.node, observation.operation.instance);
    process.sightings.push(observation);
    process.reads.push(observation);
  }
  for (const write of history.writes) {
    const { node, instance, outcome } = write.operation;
    if (instance === undefined || outcome === 'unknown') continue;
    of(node, instance).sightings.push({ operation: write.operation, write });
  }
  return processes;
}

function violationsAt(history: KeyHistory, process: ProcessHistory): Violation[] {
  const reads = process.reads.sort((a, b) => a.operation.invokedMs - b.operation.invokedMs);
  const sightings = process.sightings.sort((a, b) => endedMs(a.operation) - endedMs(b.operation));
  const view = new ProcessView();
  const violations: Violation[] = [];
  let next = 0;
  for (const read of reads) {
    for (let sighting = sightings[next]; sighting !== undefined; sighting = sightings[next]) {
      if (endedMs(sighting.operation) >= read.operation.invokedMs) break;
      view.add(sighting);
      next++;
    }
    const violation = judge(history, view, read);
    if (violation !== undefined) violations.push(violation);
  }
  return violations;
}

function judge(history: KeyHistory, view: ProcessView, { operation: read, write }: Observation): Violation | undefined {
  if (write === undefined) return lost(history, view, read);
  const { newest } = view;
  if (newest !== undefined && write.high < newest.write.low) return older(read, write, newest.operation);
  const replaced = view.replaced(write);
  if (replaced === undefined) return undefined;
  const { first, by } = replaced;
  if (by.write !== undefined) return older(read, write, by.operation);
  if (by.operation.kind === 'read' && clockMayHaveGoneBack(history, by.operation, write)) return undefined;
  const message = `${describeRead(read)} came after ${describeOperation(by.operation)}, which came after ${describeOperation(first.operation)}`;
  return violation('resurrected', read, message, [by.operation, first.operation]);
}

function lost(history: KeyHistory, view: ProcessView, read: ReadOperation): Violation | undefined {
  const { newest } = view;
  if (newest === undefined || history.mayBeEmpty(read, newest.write)) return undefined;
  const message = `${describeRead(read)} came after ${describeOperation(newest.operation)}, although neither that value (earliest expiry ${newest.write.earliestExpiryMs} ms) nor a newer one can have expired`;
  return violation('lost', read, message, [newest.operation]);
}

function older(read: ReadOperation, write: KnownWrite, than: Operation): Violation {
  const code = than.kind === 'write' ? 'own-write-missed' : 'went-back';
  const message = `${describeRead(read)} came after ${describeOperation(than)}, which has a newer value; the older value is from ${describeWrite(write.operation)}`;
  return violation(code, read, message, [than, write.operation]);
}

/**
 * Whether the value may have expired and then reappeared because the clock was set back. This can only happen on nodes
 * with clock skew.
 */
function clockMayHaveGoneBack(history: KeyHistory, empty: ReadOperation, write: KnownWrite): boolean {
  const { skew } = history;
  return skew.of(empty.node) > 0 && write.earliestExpiryMs <= skew.latest(empty.node, empty.completedMs);
}

function violation(code: ViolationCode, read: ReadOperation, message: string, others: readonly Operation[]): Violation {
  const { key, node } = read;
  return { code, key, node, message: `key "${key}": ${message}`, operations: [read, ...others] };
}
