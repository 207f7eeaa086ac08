// Hands 20 tasks to three MCP agents and collects every result or error, while one agent and one node are killed.
// It starts its own three nodes. The agents are scripts that make the tool calls a model would make.
import { setTimeout as sleep } from 'node:timers/promises';
import { start, startCluster } from './local-cluster.mjs';

const queue = 'roots';
const [role, ...addresses] = process.argv.slice(2);
let requests = 0;

/** Two calls per task: add it, and wait for its outcome. */
async function produce(number) {
  // With an id, repeating the call on another node doesn't queue the task twice.
  const id = `sqrt(${number})`;
  await call('add_task', { queue, id, data: String(number), result_ttl_seconds: 600 });
  const { state, result, error } = await call('get_task', { queue, id, timeout_seconds: 50 });
  console.log(`${id} ${state}: ${result ?? error}`);
}

/** Two calls per task: take it, and finish it. */
async function work() {
  for (;;) {
    const task = await call('take_task', { queue, lease_seconds: 3, timeout_seconds: 50 });
    if (task === null) continue;
    process.send(task.id);
    await sleep(200); // A model would think here.
    const root = Math.sqrt(Number(task.data));
    const outcome = Number.isNaN(root) ? { error: 'negative number', set_aside: true } : { result: root.toFixed(2) };
    await call('finish_task', { queue, id: task.id, lease_id: task.lease_id, ...outcome });
  }
}

/** Calls a tool on the first node that can answer. */
async function call(tool, args) {
  const params = { name: `repram_${tool}`, arguments: args };
  const body = JSON.stringify({ jsonrpc: '2.0', id: ++requests, method: 'tools/call', params });
  const request = { method: 'POST', headers: { 'content-type': 'application/json' }, body };
  const errors = [];
  for (const address of addresses) {
    try {
      const events = await (await fetch(`http://${address}/mcp`, request)).text();
      const { content, isError } = JSON.parse(/^data: (.*)$/m.exec(events)[1]).result;
      const [{ text }] = content;
      if (isError) throw new Error(text);
      return text.startsWith('null') ? null : JSON.parse(text);
    } catch (error) {
      errors.push(error);
    }
  }
  throw new AggregateError(errors, `${params.name} failed on every node`);
}

if (role === 'agent') {
  await work();
} else {
  const cluster = await startCluster();
  const [node] = cluster.nodes;
  addresses.push(...cluster.addresses);
  const agents = [1, 2, 3].map(() => start(import.meta.url, ['agent', ...addresses]));
  let taken = 0;
  for (const agent of agents) {
    agent.on('message', (id) => {
      if (++taken !== 5) return;
      agent.kill('SIGKILL');
      node.kill('SIGKILL');
      console.log(`killed the agent that held ${id}, and the node that everyone was using`);
    });
  }
  await Promise.all(Array.from({ length: 20 }, (_, index) => produce(index - 2)));
  process.exit();
}
