import type { NodeExtension } from './message.js';

/** This release's protocol version. Raise it at most once per release, when peers must know about a feature. */
export const PROTOCOL = 20;

/** The version of the previous release, 0.10.0. */
export const PREVIOUS_PROTOCOL = 19;

/** Whether a node with this version must be kept out. Upstream nodes have version 0, and are welcome. */
export function isTooOld(protocol: number): boolean {
  return protocol > 0 && protocol < PREVIOUS_PROTOCOL;
}

/** Upstream nodes and those of 0.10.0 neither send nor accept root lists. They only fetch them. */
export function passesRootLists(protocol: number): boolean {
  return protocol > PREVIOUS_PROTOCOL;
}

/** A node of 0.10.0 holds every conditional write for its TTL, so it doesn't pass `hold=true` on to its parent. */
export function holdsLongByDefault(protocol: number): boolean {
  return protocol === PREVIOUS_PROTOCOL;
}

export function tooOldText(nodeId: string): string {
  return `${nodeId} runs release 0.9.0 or earlier; upgrade it to 0.10.0 first`;
}

/** Returns the version in a node's description. Upstream nodes send no extension, and have version 0. */
export function protocolOf(extension: NodeExtension | undefined): number {
  return extension?.protocol ?? 0;
}
