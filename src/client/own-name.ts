// The name that a client gives as the holder of a lock or the worker of a task.
import { canShareWork } from './connection/platform.js';
import { BadUsage } from './errors.js';
import { fittedName, MAX_NAME_BYTES } from './fitted-name.js';

interface Platform {
  readonly process?: { readonly pid?: number; getBuiltinModule?(name: string): { hostname(): string } };
  readonly Deno?: { readonly permissions: { querySync(asked: object): { readonly state: string } } };
}

/** Checks the option `name`, and applies its default. */
export function nameOf(option: unknown): string | undefined {
  if (option === undefined) return processName();
  if (option === false) return undefined;
  if (fittedName(option) === option) return option as string;
  throw new BadUsage(`option 'name' must be false, or 1 to ${MAX_NAME_BYTES} bytes of text without control characters`);
}

/** Returns `host:pid`, if the platform has both. */
function processName(): string | undefined {
  const { process, Deno } = globalThis as Platform;
  try {
    // Deno would prompt for the permission, and Cloudflare Workers make both parts up.
    if (Deno && Deno.permissions.querySync({ name: 'sys', kind: 'hostname' }).state !== 'granted') return undefined;
    if (!process?.pid || !canShareWork()) return undefined;
    const pid = `:${process.pid}`;
    const host = fittedName(process.getBuiltinModule?.('node:os').hostname(), MAX_NAME_BYTES - pid.length);
    return host && host + pid;
  } catch {
    return undefined;
  }
}
