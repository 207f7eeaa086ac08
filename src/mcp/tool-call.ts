import type { Tool, ToolAnswer, ToolContext } from './tool.js';

export interface ToolCall {
  readonly name: string;
  readonly tool: Tool;
  /** The result of `Tool.check`. */
  readonly args: Readonly<Record<string, unknown>>;
  readonly context: ToolContext;
}

/** Runs a call, and deals with a cluster that is out of reach. */
export type Runner = (call: ToolCall) => Promise<ToolAnswer>;

export function runTool({ tool, args, context }: ToolCall, replaced?: Partial<ToolContext>): Promise<ToolAnswer> {
  return tool.run(args, { ...context, ...replaced });
}

const PLAIN_READS = ['repram_retrieve', 'repram_exists', 'repram_list_keys', 'repram_wait', 'repram_retrieve_many'];

/** Whether one copy of the values can answer the call. */
export function isPlainRead({ name }: ToolCall): boolean {
  return PLAIN_READS.includes(name);
}

/** Whether the call is a write that can wait in an outbox. */
export function isPlainStore({ name, args }: ToolCall): boolean {
  return name === 'repram_store' && !args['only_if_absent'] && args['only_if_version'] === undefined;
}

/** How long the agent has asked to wait. */
export function waitMsOf({ args }: ToolCall): number {
  return Number(args['timeout_seconds'] ?? 0) * 1000;
}

/** Whether the call fails soon without a majority. Any other change gets the client's retries, to learn its outcome. */
export function isImpatient(call: ToolCall): boolean {
  return call.tool.isReadOnly || waitMsOf(call) > 0;
}

/** Shortens the wait of a call that starts again. */
export function withWaitUntil(call: ToolCall, endMs: number): ToolCall {
  if (waitMsOf(call) === 0) return call;
  const timeout_seconds = Math.max(0, Math.ceil((endMs - performance.now()) / 1000));
  return { ...call, args: { ...call.args, timeout_seconds } };
}
