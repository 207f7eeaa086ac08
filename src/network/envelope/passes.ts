/**
 * Proves that a request comes from the process at a member's address. A response needs no proof, because its receiver has
 * dialled that address.
 *
 * On an open network, a node sends a secret **pass** with every request, and has a different pass for each address that
 * it dials. The receiver checks a pass once: it dials the sender, and asks for the hash of the pass that the
 * sender sends to it. A volunteer only ever sees its own passes, which no other node accepts.
 */

import { createHash, createHmac, randomBytes } from 'node:crypto';
import { LRUCache } from 'lru-cache';
import { formatHostPort, type HostPort } from '../../basics/address.js';
import { MAX_MEMBERS } from '../../gossip/peers/member-table.js';
import type { Clock } from '../../ports/ports.js';

export const PASS_HEADER = 'x-repram-pass';
/** In a request, names the address whose pass the sender asks about. The response has the hash. */
export const PASS_FOR_HEADER = 'x-repram-pass-for';
export const PASS_HASH_HEADER = 'x-repram-pass-hash';

const PASS_LENGTH = 22;

/** Creates the passes of one process. */
export class OwnPasses {
  readonly #secret = randomBytes(32);

  to(address: string): string {
    return createHmac('sha256', this.#secret).update(address).digest('base64url').slice(0, PASS_LENGTH);
  }

  hashFor(address: string): string {
    return hashOf(this.to(address));
  }
}

function hashOf(pass: string): string {
  return createHash('sha256').update(pass).digest('base64url');
}

/** Minimum time between two questions to one sender, so that forged requests can't make this node flood it. */
const ASK_AGAIN_MS = 250;
/** How long to believe a sender that has said that it sends no passes. */
const NO_PASS_MS = 30_000;
/** Maximum number of requests that wait for a sender's answer. */
export const MAX_WAITING = 256;
/** A larger request doesn't wait. Its sender retries once the answer has arrived. */
export const MAX_WAITING_BYTES: number = 64 * 1024;

/** A sender's answer. It has no `hash` if the sender sends no passes, like an upstream node. */
export interface PassAnswer {
  readonly hash: string | undefined;
}

/** Asks the process at an address about its pass. Resolves with `undefined` if it doesn't answer. Never rejects. */
export type AskForPass = (sender: HostPort) => Promise<PassAnswer | undefined>;

/** `unknown` means that the sender can't be asked right now. */
export type PassVerdict = 'genuine' | 'forged' | 'unknown';

interface KnownSender {
  answer?: PassAnswer;
  answeredMs: number;
  /** The pass that matches the answer. It saves hashing every request. */
  pass?: string | undefined;
  /** When the latest question was or will be sent. */
  askedMs: number;
  /** The question that hasn't been sent yet. It resolves with whether the sender has answered. */
  next?: Promise<boolean> | undefined;
}

/** Checks the passes of requests that claim to come from a guarded address. */
export class PassChecker {
  readonly #clock: Clock;
  readonly #ask: AskForPass;
  /** By address. */
  readonly #senders = new LRUCache<string, KnownSender>({
    // Using `max` instead would preallocate memory for all entries.
    maxSize: MAX_MEMBERS,
    sizeCalculation: () => 1,
  });
  #waiting = 0;

  constructor(clock: Clock, ask: AskForPass) {
    this.#clock = clock;
    this.#ask = ask;
  }

  /** Returns a promise if the sender has to be asked first, as after its restart. Never rejects. */
  check(address: HostPort, pass: string | undefined, bytes: number): PassVerdict | Promise<PassVerdict> {
    const sender = this.#senderAt(address);
    if (this.#matches(sender, pass)) return 'genuine';
    sender.next ??= this.#askSoon(address, sender);
    if (this.#waiting >= MAX_WAITING || bytes > MAX_WAITING_BYTES) return 'unknown';
    this.#waiting++;
    return sender.next.then((hasAnswered) => {
      this.#waiting--;
      if (this.#matches(sender, pass)) return 'genuine';
      return hasAnswered ? 'forged' : 'unknown';
    });
  }

  #senderAt(address: HostPort): KnownSender {
    const name = formatHostPort(address);
    let sender = this.#senders.get(name);
    if (sender === undefined) {
      sender = { answeredMs: 0, askedMs: Number.NEGATIVE_INFINITY };
      this.#senders.set(name, sender);
    }
    return sender;
  }

  #matches(sender: KnownSender, pass: string | undefined): boolean {
    if (sender.answer === undefined) return false;
    const { hash } = sender.answer;
    if (pass === undefined) return hash === undefined && this.#clock.monotonicMs() - sender.answeredMs < NO_PASS_MS;
    if (sender.pass !== undefined) return isSame(sender.pass, pass);
    if (hashOf(pass) !== hash) return false;
    sender.pass = pass;
    return true;
  }

  /** A request can't share a question that was sent before it arrived, because the sender may have restarted since. */
  async #askSoon(address: HostPort, sender: KnownSender): Promise<boolean> {
    const nowMs = this.#clock.monotonicMs();
    sender.askedMs = Math.max(nowMs, sender.askedMs + ASK_AGAIN_MS);
    await this.#clock.sleep(sender.askedMs - nowMs);
    sender.next = undefined;
    const answer = await this.#ask(address);
    if (answer !== undefined) Object.assign(sender, { answer, answeredMs: this.#clock.monotonicMs(), pass: undefined });
    return answer !== undefined;
  }
}

/** Takes the same time wherever the texts differ. `timingSafeEqual` would need two buffers for every request. */
function isSame(known: string, shown: string): boolean {
  let difference = known.length ^ shown.length;
  for (let at = 0; at < known.length; at++) difference |= known.charCodeAt(at) ^ shown.charCodeAt(at);
  return difference === 0;
}
