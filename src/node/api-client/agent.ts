import { Agent, type buildConnector, type Dispatcher } from 'undici';
import { type AgentOptions, ATTEMPT_MS } from './http-call.js';

export function connectOptions({ ca, rejectUnauthorized = true }: AgentOptions): buildConnector.BuildOptions {
  return { autoSelectFamilyAttemptTimeout: ATTEMPT_MS, rejectUnauthorized, ...(ca !== undefined && { ca }) };
}

export function createAgent(options: AgentOptions): Dispatcher {
  return new Agent({ connect: connectOptions(options) });
}
