import { mkdtempSync, rmSync, symlinkSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll } from 'vitest';
import { findBusybox, run } from './programs.js';

export interface Shell {
  readonly name: string;
  /** A PATH on which `sh` is this shell, and the basic tools are the ones that come with it. */
  readonly path: string;
}

/** Returns the system's `sh`, which is dash on Debian and Ubuntu, and BusyBox. Call it at the top of a test file. */
export function useShells(): readonly Shell[] {
  const system = { name: "the system's sh", path: process.env['PATH'] ?? '' };
  const busybox = findBusybox();
  if (busybox === undefined) return [system];
  const folder = mkdtempSync(join(tmpdir(), 'repram-busybox-'));
  afterAll(() => rmSync(folder, { recursive: true }));
  for (const applet of run(busybox, ['--list']).trim().split('\n')) symlinkSync(busybox, join(folder, applet));
  return [system, { name: 'BusyBox', path: `${folder}:${system.path}` }];
}
