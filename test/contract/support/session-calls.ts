import { once } from 'node:events';
import { onTestFinished, vi } from 'vitest';
import { WebSocket } from 'ws';
import { Session } from '../../../src/client/connection/session.js';
import {
  CallBatch,
  readAnswers,
  type SessionAnswer,
  type SessionCall,
} from '../../../src/client/connection/session-frames.js';
import { type ConnectOptions, connect, type Repram } from '../../../src/client/index.js';
import { SESSION_PATH } from '../../../src/contract/session-format.js';
import { metric } from './ask.js';

export function encodeCalls(calls: readonly (readonly [id: number, call: SessionCall])[]): Uint8Array<ArrayBuffer> {
  const batch = new CallBatch();
  for (const [id, call] of calls) batch.add(id, call);
  return batch.take();
}

/** Opens a session without the client library and collects its answers by id. */
export async function openSession(port: number) {
  const ws = new WebSocket(`ws://127.0.0.1:${port}${SESSION_PATH}`);
  ws.binaryType = 'arraybuffer';
  const answers = new Map<number, SessionAnswer>();
  ws.on('message', (data) => readAnswers(data as ArrayBuffer, (id, answer) => answers.set(id, answer)));
  const closed = once(ws, 'close').then(([code]: number[]) => code);
  await once(ws, 'open');
  return { ws, answers, closed };
}

/** Makes one call over a new session, without the client library. */
export async function callBySession(port: number, call: SessionCall): Promise<SessionAnswer> {
  const { ws, answers } = await openSession(port);
  ws.send(encodeCalls([[1, call]]));
  await once(ws, 'message');
  ws.close();
  return answers.get(1) as SessionAnswer;
}

/** Makes enough concurrent calls for the client to open a session. */
export function callOften(repram: Repram): Promise<readonly boolean[]> {
  return Promise.all(Array.from({ length: 10 }, () => repram.exists('anything')));
}

/** Returns a client whose session with the node is already open. */
export async function connectBySession(port: number, options: ConnectOptions = {}): Promise<Repram> {
  const repram = connect(`http://127.0.0.1:${port}`, { WebSocket, ...options });
  const before = await callsBySession(port);
  while ((await callsBySession(port)) === before) await callOften(repram);
  return repram;
}

/** Keeps sessions in use until the test ends. On a busy machine, they would become idle between two calls. */
export function keepSessionsOpen(): void {
  const isIdle = vi.spyOn(Session.prototype, 'isIdle', 'get').mockReturnValue(false);
  const checkFresh = vi.spyOn(Session.prototype, 'checkFresh').mockReturnValue(true);
  onTestFinished(() => {
    isIdle.mockRestore();
    checkFresh.mockRestore();
  });
}

export function callsBySession(port: number): Promise<number> {
  return metric(port, 'repram_session_calls_total');
}
