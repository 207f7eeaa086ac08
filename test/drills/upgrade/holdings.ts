import { setTimeout as delay } from 'node:timers/promises';
import type { Repram } from '../../../src/client/index.js';
import { type Figure, figureOf } from '../figures.js';
import type { CallErrors } from '../jobs/clients.js';
import { reportViolations } from '../jobs/verdict.js';
import type { Progress } from '../options.js';

/** Shorter than the rounds, so that each lock must be renewed through the restarts. */
const LOCK_TTL = '20s';
const PAUSE_MS = 200;

/** Each client holds one lock through all rounds. Meanwhile it writes values, and tries to take another client's lock. */
export class Holdings {
  readonly #errors: CallErrors;
  /** Keys whose write was confirmed. Each key is its own value. Never trimmed, because a run is finite. */
  readonly #written: string[] = [];
  readonly #lockFaults: string[] = [];

  constructor(errors: CallErrors) {
    this.#errors = errors;
  }

  async run(clients: readonly Repram[], stop: AbortSignal): Promise<void> {
    const claims = await Promise.all(clients.map((client, at) => client.claim(lockOf(at), { ttl: LOCK_TTL })));
    await Promise.all(clients.map((client, at) => this.#use(client, at, lockOf((at + 1) % clients.length), stop)));
    for (const { key, signal } of claims) if (signal.aborted) this.#lockFaults.push(`${key}: ${signal.reason}`);
    await Promise.all(claims.map((claim) => claim.release()));
  }

  async judge(reader: Repram, print: Progress): Promise<readonly Figure[]> {
    const values = await Promise.all(this.#written.map((key) => reader.get(key, { quorum: true })));
    const lost = this.#written.filter((key, at) => values[at] !== key).map((key) => `${key} is lost`);
    return [
      figureOf("clients' values confirmed", '', [this.#written.length]),
      reportViolations("clients' values lost", lost, print),
      reportViolations("clients' locks lost or granted twice", this.#lockFaults, print),
    ];
  }

  async #use(client: Repram, number: number, heldLock: string, stop: AbortSignal): Promise<void> {
    for (let step = 0; !stop.aborted; step++) {
      await this.#write(client, `note/${number}-${step}`).catch((error: unknown) => this.#errors.add('put', error));
      await this.#contest(client, heldLock).catch((error: unknown) => this.#errors.add('claim', error));
      await delay(PAUSE_MS);
    }
  }

  async #write(client: Repram, key: string): Promise<void> {
    if ((await client.put(key, key, { ttl: '1h' })).quorum) this.#written.push(key);
  }

  async #contest(client: Repram, heldLock: string): Promise<void> {
    const claim = await client.claim(heldLock, { ttl: LOCK_TTL, wait: 0 });
    if (claim !== undefined) this.#lockFaults.push(`${heldLock} was granted to a second client`);
  }
}

function lockOf(client: number): string {
  return `client-lock/${client}`;
}
