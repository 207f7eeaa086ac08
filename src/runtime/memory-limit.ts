import { access, readFileSync } from 'node:fs';
import { totalmem } from 'node:os';
import { orElse } from '../basics/error.js';

/** A memory limit and its source. */
export interface MemoryLimit {
  readonly bytes: number;
  readonly from: 'cgroup' | 'ulimit' | 'machine';
}

/** For each cgroup version, the mount point and the files that contain the limits. */
const VERSIONS = {
  /** A process is killed at `memory.max` and heavily throttled above `memory.high`. */
  v2: { root: '/sys/fs/cgroup', files: ['memory.max', 'memory.high'], limit: /^(\d+)/ },
  /** The hierarchical limit includes all ancestor groups, even those that a container can't see. */
  v1: { root: '/sys/fs/cgroup/memory', files: ['memory.stat'], limit: /^hierarchical_memory_limit (\d+)/m },
} as const;

/**
 * For each memory ulimit, two patterns: one finds the limit and the other finds the current usage. The usage includes
 * reserved address space, which takes no real memory.
 */
const ULIMITS = [
  [/^Max address space +(\d+)/m, /^VmSize:\s+(\d+)/m],
  [/^Max data size +(\d+)/m, /^VmData:\s+(\d+)/m],
] as const;

/**
 * Returns the lowest of the cgroup limits, the ulimits and the machine's memory. `process.constrainedMemory()` isn't
 * used because it ignores parent cgroups and, in the oldest supported Node.js, mistakes a soft limit for a hard one.
 *
 * @param readFile throws if the file doesn't exist, which is always the case outside Linux
 */
export function memoryLimit(
  readFile: (path: string) => string = (path) => readFileSync(path, 'latin1'),
  machineBytes: number = totalmem(),
): MemoryLimit {
  const read = (path: string): string => orElse(() => readFile(path), '');
  const limits: readonly MemoryLimit[] = [
    ...groupLimits(read).map((bytes) => ({ bytes, from: 'cgroup' as const })),
    ...ulimits(read).map((bytes) => ({ bytes, from: 'ulimit' as const })),
  ];
  const machine: MemoryLimit = { bytes: machineBytes, from: 'machine' };
  return limits.reduce((least, limit) => (limit.bytes < least.bytes ? limit : least), machine);
}

type Read = (path: string) => string;

function groupLimits(read: Read): readonly number[] {
  return read('/proc/self/cgroup')
    .split('\n')
    .flatMap((line) => {
      const [, controllers = '', path] = /^\d+:([^:]*):(.*)$/.exec(line) ?? [];
      if (path === undefined || !/^$|(^|,)memory(,|$)/.test(controllers)) return [];
      const { root, files, limit } = controllers === '' ? VERSIONS.v2 : VERSIONS.v1;
      return upwards(path).flatMap((group) =>
        files.flatMap((file) => numberIn(read(`${root}${group}/${file}`), limit)),
      );
    });
}

/**
 * Returns a cgroup and all its ancestors. Inside a container, the root may be the only visible cgroup, and it is then
 * the container's own.
 */
function upwards(path: string): readonly string[] {
  const above = path.replace(/\/[^/]*$/, '');
  return path === '' || path === '/' ? [''] : [path, ...upwards(above)];
}

function ulimits(read: Read): readonly number[] {
  const limits = read('/proc/self/limits');
  if (ULIMITS.every(([limit]) => !limit.test(limits))) return [];
  // The first asynchronous file call starts libuv's threads. Start them now, as their stacks take 32 MiB of the limit.
  access('/', () => undefined);
  const status = read('/proc/self/status');
  const [residentKiB = 0] = numberIn(status, /^VmRSS:\s+(\d+)/m);
  return ULIMITS.flatMap(([limit, counted]) => {
    const [countedKiB = 0] = numberIn(status, counted);
    return numberIn(limits, limit).map((bytes) => Math.max(0, bytes - 1024 * Math.max(0, countedKiB - residentKiB)));
  });
}

/** Returns an empty array if the line is missing or has no numeric limit. */
function numberIn(text: string, pattern: RegExp): readonly number[] {
  const digits = pattern.exec(text)?.[1];
  return digits === undefined ? [] : [Number(digits)];
}
