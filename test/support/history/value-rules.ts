import { describeRead, describeWrite } from './describe.js';
import type { KeyHistory, Observation } from './key-history.js';
import type { ReadOperation, WriteOperation } from './operation.js';
import type { Violation } from './violation.js';

/** Checks each read on its own: its value must come from an earlier write that wasn't refused and hadn't expired. */
export function valueViolations(history: KeyHistory): Violation[] {
  return [
    ...history.impossible.map(({ read, write }) => impossible(read, write)),
    ...history.observations.flatMap((observation) => expired(history, observation)),
  ];
}

function impossible(read: ReadOperation, write: WriteOperation | undefined): Violation {
  const { key, node } = read;
  const begin = `key "${key}": ${describeRead(read)}`;
  if (write === undefined) {
    const message = `${begin} returned a value that was never written to the key`;
    return { code: 'unwritten', key, node, message, operations: [read] };
  }
  const operations = [read, write];
  if (write.outcome === 'refused') {
    const message = `${begin} returned the value of a refused write: ${describeWrite(write)}`;
    return { code: 'refused', key, node, message, operations };
  }
  const message = `${begin} finished before its write started: ${describeWrite(write)}`;
  return { code: 'premature', key, node, message, operations };
}

function expired(history: KeyHistory, { operation: read, write }: Observation): Violation[] {
  if (write === undefined) return [];
  const { latestExpiryMs } = write;
  if (history.skew.earliest(read.node, read.invokedMs) < latestExpiryMs) return [];
  const message = `key "${read.key}": ${describeRead(read)} started after the value had expired (by ${latestExpiryMs} ms): ${describeWrite(write.operation)}`;
  return [{ code: 'expired', key: read.key, node: read.node, message, operations: [read, write.operation] }];
}
