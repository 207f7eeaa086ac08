import type { HostPort } from '../../src/basics/address.js';
import type { Clock } from '../../src/ports/ports.js';
import type { BootstrapOutcome, ReplicaOutcome, SendOutcome, Transport } from '../../src/ports/transport.js';
import type { BootstrapRequest, Message, NodeInfo } from '../../src/wire/message.js';
import type { ReplicaAnswer, ReplicaOp, ReplicaRequest } from '../../src/wire/requests.js';

export interface Sent<M extends Message = Message> {
  readonly atMs: number;
  readonly to: HostPort;
  readonly message: M;
  readonly timeoutMs: number;
}

export interface SentReplicaRequest {
  readonly atMs: number;
  readonly to: HostPort;
  readonly request: ReplicaRequest;
  readonly timeoutMs: number;
}

/** A transport that records what is sent and lets the test script every outcome. */
export class ScriptedTransport implements Transport {
  onConnectionLost: ((address: HostPort) => void) | undefined;
  readonly sent: Sent[] = [];
  readonly asked: HostPort[] = [];
  readonly questions: SentReplicaRequest[] = [];
  readonly forgotten: HostPort[] = [];
  /** What `listMembers` returns. */
  members: readonly NodeInfo[] | undefined;
  onSend: (to: HostPort, message: Message, timeoutMs: number) => SendOutcome | Promise<SendOutcome> = () => ({
    kind: 'ok',
  });
  onBootstrap: (seed: HostPort, request: BootstrapRequest) => BootstrapOutcome | Promise<BootstrapOutcome> = () => ({
    kind: 'failed',
    reason: 'refused',
  });
  onAsk: (to: HostPort, request: ReplicaRequest, timeoutMs: number) => ReplicaOutcome | Promise<ReplicaOutcome> =
    () => ({
      kind: 'refused',
    });
  readonly #clock: Clock;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  async send(to: HostPort, message: Message, timeoutMs: number): Promise<SendOutcome> {
    this.sent.push({ atMs: this.#clock.monotonicMs(), to, message, timeoutMs });
    return this.onSend(to, message, timeoutMs);
  }

  async ask<Op extends ReplicaOp>(
    to: HostPort,
    request: ReplicaRequest<Op>,
    timeoutMs: number,
  ): Promise<ReplicaOutcome<Op>> {
    this.questions.push({ atMs: this.#clock.monotonicMs(), to, request, timeoutMs });
    const outcome = await this.onAsk(to, request, timeoutMs);
    if (outcome.kind !== 'ok') return outcome;
    if (outcome.answer.op !== request.op) return { kind: 'unreadable' };
    return { kind: 'ok', answer: outcome.answer as ReplicaAnswer<Op> };
  }

  async bootstrap(seed: HostPort, request: BootstrapRequest): Promise<BootstrapOutcome> {
    this.asked.push(seed);
    return this.onBootstrap(seed, request);
  }

  async listMembers(): Promise<readonly NodeInfo[] | undefined> {
    return this.members;
  }

  keepConnected(): void {}

  forget(address: HostPort): boolean {
    this.forgotten.push(address);
    return false;
  }

  /** Returns the sent messages of one type, optionally only those to `host`. */
  of<Type extends Message['type']>(type: Type, host?: string): Sent<Extract<Message, { type: Type }>>[] {
    return this.sent.filter(
      (sent): sent is Sent<Extract<Message, { type: Type }>> =>
        sent.message.type === type && (host === undefined || sent.to.host === host),
    );
  }
}
