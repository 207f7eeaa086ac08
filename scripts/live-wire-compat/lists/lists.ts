import { Resolver } from 'node:dns/promises';
import { readFile, stat } from 'node:fs/promises';
import { join } from 'node:path';
import { eventually, freePorts } from '../../lib/node-process.js';
import { expect, expectEqual, group, passed, show } from '../check.js';
import { nowSeconds } from '../wire/message.js';
import {
  faultOfLine,
  LIST_FIELDS,
  type ListContent,
  type ListField,
  ListKey,
  readLine,
  signedText,
} from '../wire/root-list.js';
import { type ListBench, NODES } from './list-bench.js';

const KEY_BYTES = 32;
/** Allowed difference between the signer's clock reading and ours. */
const TOLERANCE_S = 60;

export const signingGroup = group<ListBench>('Signing lists', {
  'omega.keygen: keygen writes the seed and public key as base64 to a file with mode 0600, and prints the 32-byte public key as base64 (Signed root list)':
    async (bench) => {
      const path = join(bench.folder, 'generated.key');
      const { code, stdout, stderr } = await bench.tool.run('keygen', '--out', path);
      expectEqual(code, 0, `keygen (${stderr.trim()})`);
      expectEqual((await stat(path)).mode & 0o777, 0o600, 'file mode');
      const text = await readFile(path, 'utf8');
      const bytes = Buffer.from(text, 'base64');
      expectEqual(bytes.length, 2 * KEY_BYTES, 'bytes in the file');
      const key = new ListKey(bytes.subarray(0, KEY_BYTES));
      expectEqual(bytes.subarray(KEY_BYTES).toString('base64'), key.publicKey, 'public key in the file');
      expectEqual(stdout.trim(), key.publicKey, 'printed public key');
      expect(!(stdout + stderr).includes(text.trim().slice(0, 40)), 'keygen printed the private key');
    },
  'omega.signed: A signed list verifies with node:crypto over v, exp and the nodes sorted by code unit (Signed root list)':
    async (bench) => {
      for (const kind of ['pair', 'seed'] as const) {
        const line = await bench.signed(await bench.file(`${kind}.key`, bench.key.fileText(kind)));
        expectEqual(faultOfLine(line, bench.key.publicKey), undefined, `a list signed with a ${kind} key file`);
      }
      return passed('tested key files with and without the public key');
    },
  'omega.canonical: The line has v, exp, nodes and sig in that order, with sorted nodes and the requested expiry (Signed root list)':
    async (bench) => {
      const line = await bench.signed(await bench.file('pair.key', bench.key.fileText('pair')));
      const fields = readLine(line);
      if (typeof fields === 'string') throw new Error(fields);
      const content = { version: 'omega-v1', expires: Number(fields.exp), nodes: NODES };
      expectEqual(line, `${signedText(content)};sig=${fields.sig}`, 'the line');
      const { expires } = bench.content();
      expect(Math.abs(content.expires - expires) <= TOLERANCE_S, `exp ${content.expires}, expected about ${expires}`);
    },
  'omega.long: A list of 100 nodes verifies whether the node or the harness signs it (Signed root list)': async (
    bench,
  ) => {
    const nodes = Array.from({ length: 100 }, (_, index) => `node-${index}.example:8080`);
    const line = await bench.signed(await bench.file('pair.key', bench.key.fileText('pair')), nodes);
    expectEqual(faultOfLine(line, bench.key.publicKey), undefined, 'a list signed by the node');
    await bench.expectTaken(bench.key.line(bench.content(nodes)), 'a list signed by the harness');
    return passed(`${line.length} bytes`);
  },
});

const ORDERS: readonly (readonly ListField[])[] = [
  LIST_FIELDS,
  ['sig', 'nodes', 'exp', 'v'],
  ['exp', 'v', 'sig', 'nodes'],
  ['nodes', 'sig', 'v', 'exp'],
];

/** The number of single-bit flips to try, spread across the line. */
const TURNED_BITS = 24;

/**
 * Yields copies of the line with one bit flipped. Skips flips that produce a NUL byte, which can't be passed as an
 * argument.
 */
function* turned(line: string): Generator<readonly [number, string]> {
  const bytes = Buffer.from(line);
  for (let index = 0; index < TURNED_BITS; index += 1) {
    const at = Math.floor((index * bytes.length) / TURNED_BITS);
    const changed = Buffer.from(bytes);
    // Never flip the top bit: the result would be invalid UTF-8 and wouldn't reach the command unchanged.
    changed[at] = (changed[at] ?? 0) ^ (1 << (index % 7));
    if (changed[at] !== 0) yield [at, changed.toString('latin1')];
  }
}

/** Signed root lists that each break one syntax rule. */
function malformed(bench: ListBench): Readonly<Record<string, string>> {
  const content = bench.content();
  const { expires } = content;
  const good = bench.key.line(content);
  const signature = bench.key.signature(signedText(content));
  const spelled = (exp: string): string => {
    const text = `v=omega-v1;exp=${exp};nodes=a.example:1`;
    return `${text};sig=${bench.key.signature(text)}`;
  };
  const resigned = (sig: string): string => `${signedText(content)};sig=${sig}`;
  const without = (name: ListField): string =>
    bench.key.line(
      content,
      LIST_FIELDS.filter((field) => field !== name),
    );
  return {
    ...Object.fromEntries(LIST_FIELDS.map((name) => [`a list without ${name}`, without(name)])),
    'a list with a duplicate exp field': `${good};exp=${expires}`,
    'a list with a duplicate nodes field': `nodes=evil.example:1;${good}`,
    'a list with an unknown field': `${good};x=1`,
    'a list with a trailing empty field': `${good};`,
    'a list with an upper-case field name': good.replace('exp=', 'EXP='),
    'a list with a space': good.replace(';exp', '; exp'),
    'an exp with a leading zero': spelled(`0${expires}`),
    'an exp with a sign': spelled(`+${expires}`),
    'an exp with a fraction': spelled(`${expires}.0`),
    'an exp with an exponent': spelled('9e12'),
    'a negative exp': spelled('-1'),
    'a list with no nodes': bench.key.line({ ...content, nodes: [''] }),
    'a list with an empty node': bench.key.line({ ...content, nodes: [...NODES, ''] }),
    'a node without a port': bench.key.line({ ...content, nodes: ['a.example'] }),
    'a node with port 0': bench.key.line({ ...content, nodes: ['a.example:0'] }),
    'a sig without padding': resigned(signature.replace(/=+$/, '')),
    'a sig in hexadecimal': resigned(Buffer.from(signature, 'base64').toString('hex')),
    'a sig of 63 bytes': resigned(Buffer.from(signature, 'base64').subarray(1).toString('base64')),
    'an empty sig': resigned(''),
  };
}

export const verifyingGroup = group<ListBench>('Verifying lists', {
  'omega.foreign: A list signed with node:crypto is accepted, with its fields and nodes in any order (Signed root list)':
    async (bench) => {
      for (const order of ORDERS) await bench.expectTaken(bench.key.line(bench.content(), order), order.join(' '));
      const sorted = [...NODES].sort();
      await bench.expectTaken(bench.key.line(bench.content(sorted)), 'a list of sorted nodes');
      await bench.expectTaken(bench.key.line(bench.content(NODES.slice(0, 1))), 'a list of one node');
      return passed(`${ORDERS.length + 2} lists`);
    },
  'omega.tampered: A list with a flipped bit, an added or removed node, or a changed expiry is rejected (Signed root list)':
    async (bench) => {
      const content = bench.content();
      const line = bench.key.line(content);
      let count = 0;
      for (const [at, changed] of turned(line)) {
        await bench.expectRefused(changed, `a list with a flipped bit in byte ${at}`);
        count += 1;
      }
      const signature = bench.key.signature(signedText(content));
      const altered = (fields: Partial<ListContent>): string =>
        `${signedText({ ...content, ...fields })};sig=${signature}`;
      await bench.expectRefused(altered({ nodes: [...NODES, 'evil.example:1'] }), 'a list with an added node');
      await bench.expectRefused(altered({ nodes: NODES.slice(1) }), 'a list with a removed node');
      await bench.expectRefused(altered({ expires: content.expires + 1 }), 'a list with a later expiry');
      return passed(`${count + 3} lists`);
    },
  'omega.untrusted: A list is rejected if it has expired, has another version or is signed by another key (Signed root list)':
    async (bench) => {
      const content = bench.content();
      await bench.expectRefused(ListKey.fresh().line(content), 'a list signed by another key');
      await bench.expectRefused(bench.key.line({ ...content, expires: nowSeconds() }), 'a list that expires now');
      await bench.expectRefused(bench.key.line({ ...content, expires: nowSeconds() - 3600 }), 'an expired list');
      await bench.expectRefused(bench.key.line({ ...content, version: 'omega-v2' }), 'a list of version omega-v2');
      await bench.expectRefused(bench.key.line({ ...content, version: '' }), 'a list with an empty version');
    },
  'omega.strict: A signed list is rejected if it has a duplicate, unknown or missing field, a non-canonical exp, no nodes or bad base64 (Signed root list)':
    async (bench) => {
      const lines = Object.entries(malformed(bench));
      for (const [what, line] of lines) await bench.expectRefused(line, what);
      return passed(`${lines.length} lists`);
    },
});

const DOMAIN = 'net.example';
const WRITTEN_WITHIN_MS = 5000;
/** The maximum length of a DNS string. */
const SEGMENT_BYTES = 255;

export const publishingGroup = group<ListBench>('Publishing, caching and using lists', {
  'omega.dns: _bootstrap.<domain> contains omega=<name>, and the joined TXT strings of that name form a valid list (Signed root list)':
    async (bench) => {
      const nodes = Array.from({ length: 20 }, (_, index) => `node-${index}.example:8080`);
      const keyFile = await bench.file('served.key', bench.key.fileText('pair'));
      const signing = ['--key-file', keyFile, '--nodes', nodes.join(',')];
      const places = ['--dns-listen', '127.0.0.1:0', '--http-listen', '127.0.0.1:0'];
      const publisher = await bench.tool.publish('serve', '--domain', DOMAIN, ...signing, ...places);
      try {
        const [, server = ''] = /^dns (\S+)/m.exec(publisher.stdout) ?? [];
        const resolver = new Resolver({ timeout: 2000, tries: 2 });
        resolver.setServers([server]);
        const pointers = (await resolver.resolveTxt(`_bootstrap.${DOMAIN}`)).map((strings) => strings.join(''));
        const [, name = ''] = /^omega=(.+)$/.exec(pointers.join('\n')) ?? [];
        expect(pointers.length === 1 && name !== '', `_bootstrap.${DOMAIN}: ${show(pointers)}`);
        const [strings = [], ...more] = await resolver.resolveTxt(name);
        expectEqual(more.length, 0, `extra TXT records at ${name}`);
        expect(strings.length > 1, 'the long list was not split into several strings');
        const longest = Math.max(...strings.map((text) => text.length));
        expect(longest <= SEGMENT_BYTES, `a TXT string is too long: ${longest} bytes`);
        expectEqual(faultOfLine(strings.join(''), bench.key.publicKey), undefined, 'the list');
        return passed(`${strings.length} strings`);
      } finally {
        await publisher.stop();
      }
    },
  "omega.cache-read: A cache file in the upstream nodes' format is read and verified, and a modified one is rejected (Signed root list)":
    async (bench) => {
      const content = bench.content();
      const signature = bench.key.signature(signedText(content));
      const verdict = async (nodes: readonly string[]): Promise<string> => {
        await bench.file('root-list.json', JSON.stringify({ ...content, nodes, signature }));
        const flags = ['--cache-dir', bench.folder, '--pubkey', bench.key.publicKey, '--json'];
        const { stdout, stderr } = await bench.tool.run('show', ...flags);
        const [shown] = JSON.parse(stdout || '[]') as { readonly verdict: string }[];
        return shown?.verdict ?? stderr;
      };
      const good = await verdict(content.nodes);
      expect(good.startsWith('good'), `verdict for a valid cache file: ${show(good)}`);
      const bad = await verdict(['evil.example:1']);
      expect(bad.startsWith('BAD_SIGNATURE'), `verdict for a modified cache file: ${show(bad)}`);
    },
  'omega.root: A public node answers bootstrap with 403 until it is on the list, then with 200, and caches the list with mode 0600 (Bootstrap; Signed root list)':
    async (bench) => {
      // The node dials the roots on its list, so they must be on this machine.
      const content = bench.content((await freePorts(NODES.length)).map((port) => `127.0.0.1:${port}`));
      const cache = join(bench.folder, 'node-cache');
      const list = await bench.file('list', `${bench.key.line({ ...content, expires: content.expires - 1 })}\n`);
      const node = await bench.startNode({
        REPRAM_NETWORK: 'public',
        REPRAM_OMEGA_FILE: list,
        REPRAM_OMEGA_PUBKEY: bench.key.publicKey,
        REPRAM_CACHE_DIR: cache,
      });
      expectEqual(await node.bootstrapStatus(), 403, 'bootstrap through a node that is not on the list');
      const nodes = [...content.nodes, node.endpoint];
      await bench.file('list', `${bench.key.line({ ...content, nodes })}\n`);
      await node.restart();
      const isRoot = async (): Promise<boolean> => (await node.bootstrapStatus()) === 200;
      await eventually(isRoot, 'bootstrap through a listed node to return 200', WRITTEN_WITHIN_MS);
      const path = join(cache, 'root-list.json');
      const isCached = async (): Promise<boolean> => {
        const kept = JSON.parse(await readFile(path, 'utf8')) as Record<string, unknown>;
        expectEqual(Object.keys(kept).sort().join(), 'expires,nodes,signature,version', 'fields of the cache file');
        const line = `v=${kept['version']};exp=${kept['expires']};nodes=${kept['nodes']};sig=${kept['signature']}`;
        expectEqual(faultOfLine(line, bench.key.publicKey), undefined, 'the list in the cache');
        return Number(kept['expires']) === content.expires;
      };
      await eventually(isCached, 'the newer list to be cached', WRITTEN_WITHIN_MS);
      expectEqual((await stat(path)).mode & 0o777, 0o600, 'mode of the cache file');
    },
});
