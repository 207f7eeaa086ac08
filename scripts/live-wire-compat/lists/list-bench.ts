import { once } from 'node:events';
import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { signalGroup, startGroup } from '../../lib/node-process.js';
import { UsageError } from '../../lib/usage.js';
import { expect, expectEqual, show } from '../check.js';
import { commandOf, inheritedEnvironment, type Kind, type KindNode } from '../cluster/nodes.js';
import { patientExchange } from '../http.js';
import { nowSeconds } from '../wire/message.js';
import { type ListContent, ListKey } from '../wire/root-list.js';

interface ListCommandResult {
  readonly code: number;
  readonly stdout: string;
  readonly stderr: string;
}

/** A command that publishes a root list until it is stopped. */
interface Publisher {
  /** The command's startup output. */
  readonly stdout: string;
  stop(): Promise<void>;
}

/** The `omega` commands of a node, which create, verify and publish root lists. */
interface ListTool {
  run(...args: readonly string[]): Promise<ListCommandResult>;
  /** Resolves once the command has printed its address and key. */
  publish(...args: readonly string[]): Promise<Publisher>;
}

const ANSWER_TIMEOUT_MS = 20_000;
const SAID_ALL = /^key /m;

/** Runs each `COMMAND omega …` call in a new process. */
export class ListCommands implements ListTool {
  readonly #words: readonly string[];

  constructor(kind: Kind) {
    const words = commandOf(kind.template);
    if (words instanceof UsageError) throw words;
    this.#words = words;
  }

  async run(...args: readonly string[]): Promise<ListCommandResult> {
    const { child, said, timer } = this.#start(args);
    const [code] = (await once(child, 'close')) as [number | null];
    clearTimeout(timer);
    return { code: code ?? -1, ...said };
  }

  async publish(...args: readonly string[]): Promise<Publisher> {
    const { child, said, timer } = this.#start(args);
    const ended = once(child, 'close');
    while (!SAID_ALL.test(said.stdout)) {
      const more = child.stdout === null ? ended : once(child.stdout, 'data');
      await Promise.race([more, ended]);
      if (child.exitCode !== null || child.signalCode !== null) {
        throw new Error(`omega ${args[0]} exited with ${child.exitCode ?? child.signalCode}: ${said.stderr}`);
      }
    }
    clearTimeout(timer);
    const stop = async (): Promise<void> => {
      if (child.pid !== undefined) signalGroup(child.pid, 'SIGTERM');
      await ended;
    };
    return { stdout: said.stdout, stop };
  }

  #start(args: readonly string[]) {
    const child = startGroup([...this.#words, 'omega', ...args], inheritedEnvironment());
    const said = { stdout: '', stderr: '' };
    for (const name of ['stdout', 'stderr'] as const) {
      child[name]?.setEncoding('utf8').on('data', (chunk: string) => {
        said[name] += chunk;
      });
    }
    const timer = setTimeout(() => child.pid !== undefined && signalGroup(child.pid, 'SIGKILL'), ANSWER_TIMEOUT_MS);
    return { child, said, timer };
  }
}

/** A node on a public network that reads its root list from a file. */
interface ListedNode {
  /** The node's host:port, as it appears in a root list. */
  readonly endpoint: string;
  /** Sends a bootstrap request and returns the HTTP status. */
  bootstrapStatus(): Promise<number>;
  /** Restarts the node on the same port. */
  restart(): Promise<void>;
}

interface ListBenchParts {
  readonly tool: ListTool;
  /** Resolves once the node is healthy. The node is stopped together with the bench. */
  readonly startNode: (environment: Readonly<Record<string, string>>) => Promise<ListedNode>;
}

/**
 * Roots that are never dialled, deliberately unsorted. In code unit order, digits come first, then `[`, then letters.
 */
export const NODES: readonly string[] = ['b.example:8080', '[2001:db8::1]:8081', '10.0.0.1:8082', 'a.example:8080'];

const LIFETIME_S = 3600;

/** The shared context of the root list checks: a temporary folder, a fresh key and the commands under test. */
export class ListBench {
  readonly tool: ListTool;
  readonly startNode: ListBenchParts['startNode'];
  readonly folder: string;
  readonly key: ListKey = ListKey.fresh();

  private constructor(parts: ListBenchParts, folder: string) {
    this.tool = parts.tool;
    this.startNode = parts.startNode;
    this.folder = folder;
  }

  static async open(parts: ListBenchParts): Promise<ListBench> {
    return new ListBench(parts, await mkdtemp(join(tmpdir(), 'wire-compat-lists-')));
  }

  async close(): Promise<void> {
    await rm(this.folder, { recursive: true, force: true });
  }

  content(nodes: readonly string[] = NODES): ListContent {
    return { version: 'omega-v1', expires: nowSeconds() + LIFETIME_S, nodes };
  }

  /** Writes a file into the temporary folder and returns its path. */
  async file(name: string, text: string): Promise<string> {
    const path = join(this.folder, name);
    await writeFile(path, text, { mode: 0o600 });
    return path;
  }

  /** Whether `omega verify` accepts the line with the given public key. */
  async takes(line: string, publicKey: string = this.key.publicKey): Promise<boolean> {
    const { code, stdout, stderr } = await this.tool.run('verify', '--pubkey', publicKey, '--', line);
    expect(code === 0 || code === 1, `verify exited with ${code}: ${show(stderr)}`);
    expect((code === 0) === (stdout !== ''), `verify exited with ${code} but printed ${show(stdout)}`);
    return code === 0;
  }

  async expectTaken(line: string, what: string): Promise<void> {
    expect(await this.takes(line), `verify rejected ${what}: ${show(line)}`);
  }

  async expectRefused(line: string, what: string): Promise<void> {
    expect(!(await this.takes(line)), `verify accepted ${what}: ${show(line)}`);
  }

  /** Runs `omega sign` and returns the signed line. */
  async signed(keyFile: string, nodes: readonly string[] = NODES): Promise<string> {
    const flags = ['--key-file', keyFile, '--nodes', nodes.join(','), '--lifetime', `${LIFETIME_S}s`];
    const { code, stdout, stderr } = await this.tool.run('sign', ...flags);
    expectEqual(code, 0, `sign (${stderr.trim()})`);
    expect(/^[^\n]+\n$/.test(stdout), `sign did not print exactly one line: ${show(stdout)}`);
    return stdout.trimEnd();
  }
}

/**
 * A fake node that asks to join but can't be reached. It needs no cleanup, because the node under test evicts it or is
 * stopped first.
 */
const JOINER = { node_id: 'wire-compat-joiner', address: '127.0.0.1', gossip_port: 1, http_port: 1 };

/** Adapts a running node for the root list checks. */
export function listedNode(node: KindNode): ListedNode {
  return {
    endpoint: node.endpoint,
    bootstrapStatus: async () => {
      const headers = { 'Content-Type': 'application/json' };
      const request = { method: 'POST', path: '/v1/bootstrap', headers, body: JSON.stringify(JOINER) };
      return (await patientExchange(node.base, request)).status;
    },
    restart: async () => {
      await node.stop();
      await node.restart([]);
    },
  };
}
