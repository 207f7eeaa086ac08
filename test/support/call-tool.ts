import type { Tool, ToolAnswer, ToolContext } from '../../src/mcp/tool.js';
import { TOOLS } from '../../src/mcp/tools.js';

/** Checks the arguments and runs the tool, as a server does. */
export async function callTool(
  name: string,
  args: Readonly<Record<string, unknown>>,
  context: ToolContext,
): Promise<ToolAnswer> {
  const tool = TOOLS[name];
  if (tool === undefined) throw new Error(`unknown tool ${name}`);
  return tool.run(tool.check(args), context);
}

export function argumentsOf({ inputSchema }: Tool): string[] {
  return Object.keys(inputSchema['properties'] ?? {});
}
