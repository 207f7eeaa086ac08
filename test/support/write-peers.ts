import type { SendOutcome } from '../../src/ports/transport.js';
import type { Message, PutMessage } from '../../src/wire/message.js';
import { type ClusterBench, SELF } from './cluster-bench.js';

/** Returns the writes in a message. Upstream nodes get single writes, and the other peers get batches. */
export function putsIn(message: Message): readonly PutMessage[] {
  if (message.type === 'PUTS') return message.puts;
  return message.type === 'PUT' ? [message] : [];
}

/**
 * Makes the peers hold back their ACKs. The returned function lets one peer acknowledge what it has received: a batch
 * in the response, and a single write in a separate request.
 */
export function holdAcks(bench: ClusterBench): (from: string) => Promise<void> {
  const held = new Map<string, (() => void)[]>();
  const { onSend } = bench.transport;
  bench.transport.onSend = (to, message, timeoutMs) => {
    if (putsIn(message).length === 0) return onSend(to, message, timeoutMs);
    const from = to.host.replace('.test', '');
    const { messageId, timestampS } = message;
    const ack = { type: 'ACK', from, to: SELF.id, messageId, timestampS, key: '' } as const;
    const hold = (send: () => void): void => void held.set(from, [...(held.get(from) ?? []), send]);
    if (message.type === 'PUT') {
      hold(() => bench.cluster.inbox.receive({ ...ack, key: message.key }));
      return { kind: 'ok' };
    }
    const { list } = bench.cluster.voterTable;
    const witness = { instance: bench.member(from).extension?.instance ?? '', ...(list && { list }) };
    return new Promise<SendOutcome>((resolve) => hold(() => resolve({ kind: 'ok', reply: { ...ack, witness } })));
  };
  return async (from) => {
    for (const send of held.get(from)?.splice(0) ?? []) send();
    await bench.clock.run(0);
  };
}
