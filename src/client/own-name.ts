// The name that a client gives as the holder of a lock or the worker of a task.
import { canShareWork } from './connection/platform.js';
import { BadUsage } from './errors.js';

export const MAX_NAME_BYTES = 64;

const UNPRINTABLE = /[\p{Cc}\p{Cs}]/gu;

interface Platform {
  readonly process?: { readonly pid?: number; getBuiltinModule?(name: string): { hostname(): string } };
  readonly Deno?: { readonly permissions: { querySync(asked: object): { readonly state: string } } };
}

/** Makes a valid name of any text, or returns `undefined` if nothing is left. */
export function fittedName(text: unknown, maxBytes: number = MAX_NAME_BYTES): string | undefined {
  if (typeof text !== 'string') return undefined;
  const clean = text.replace(UNPRINTABLE, '');
  return clean.slice(0, new TextEncoder().encodeInto(clean, new Uint8Array(maxBytes)).read) || undefined;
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
