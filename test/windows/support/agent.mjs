// Runs on Windows: starts `repram-node mcp` with pipes, as an agent does, and calls the given tools in order.
//   node agent.mjs COMMAND-LINE '[["store", {"key": "k", "data": "v"}]]'
import { Client } from '@modelcontextprotocol/sdk/client/index.js';
import { StdioClientTransport } from '@modelcontextprotocol/sdk/client/stdio.js';

const [cli, calls] = process.argv.slice(2);
const agent = new Client({ name: 'test', version: '1' });
const server = { command: process.execPath, args: [cli, 'mcp'], env: process.env, stderr: 'inherit' };
await agent.connect(new StdioClientTransport(server));
for (const [name, args] of JSON.parse(calls)) {
  const { content } = await agent.callTool({ name: `repram_${name}`, arguments: args });
  process.stdout.write(`${content[0].text}\n`);
}
await agent.close();
