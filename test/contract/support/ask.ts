import { requestBytes } from '../hostile/input.js';
import { exchange, type RawAnswer } from './raw-connection.js';

interface Request {
  /** Complete header lines, such as `X-TTL: 300`. */
  readonly headers?: readonly string[];
  readonly body?: string | Uint8Array;
}

/** Sends one request over a new connection. Throws if there is no response. */
export async function ask(port: number, method: string, target: string, request: Request = {}): Promise<RawAnswer> {
  const bytes = requestBytes(method, target, request.body ?? '', request.headers);
  const answer = await exchange(port, bytes, { head: method === 'HEAD' });
  if (typeof answer === 'string') throw new Error(`${method} ${target}: ${answer}`);
  return answer;
}

/** Returns the value of one series, given as `name` or `name{label="value"}`, or NaN if it doesn't exist. */
export async function metric(port: number, series: string, headers: readonly string[] = []): Promise<number> {
  const { body } = await ask(port, 'GET', '/v1/metrics', { headers });
  const lines = body.toString().split('\n');
  return Number(lines.find((line) => line.startsWith(`${series} `))?.slice(series.length) ?? Number.NaN);
}

export function json(answer: RawAnswer): Record<string, unknown> {
  return JSON.parse(answer.body.toString()) as Record<string, unknown>;
}
