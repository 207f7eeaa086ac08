import { realpathSync } from 'node:fs';
import { resolve, sep } from 'node:path';
import { OPTIONS, SETTING_NAMES } from '../../config/options.js';
import { CONFIG_VARIABLE, type ConfigInput } from '../../config/sources.js';
import { itemsOf, variableOf } from '../../config/value-types.js';
import { CA_FILE_VARIABLE, URL_VARIABLE, variableText } from '../../config/variables.js';
import { SECRET_FILE_VARIABLE, SECRET_VARIABLE } from '../../contract/http-api.js';
import { type CliIo, say } from '../io.js';

/** A variable that `mcp` reads, and the flag that can replace it. */
interface Setting {
  readonly variable: string;
  readonly flag?: string;
  readonly kind: 'text' | 'path' | 'paths' | 'proxy' | 'secret';
}

const named = (kind: Setting['kind'], ...names: string[]): Setting[] => names.map((variable) => ({ variable, kind }));

const SETTINGS: readonly Setting[] = [
  { variable: URL_VARIABLE, kind: 'text' },
  { variable: CA_FILE_VARIABLE, kind: 'path' },
  { variable: CONFIG_VARIABLE, flag: 'config', kind: 'path' },
  { variable: SECRET_VARIABLE, kind: 'secret' },
  { variable: SECRET_FILE_VARIABLE, kind: 'path' },
  // Apps pass on only a few variables, such as PATH and HOME.
  ...named('path', 'NODE_EXTRA_CA_CERTS', 'SSL_CERT_FILE'),
  ...named('text', 'NODE_USE_SYSTEM_CA', 'SSL_CERT_DIR', 'NODE_USE_ENV_PROXY', 'NO_PROXY', 'no_proxy'),
  ...named('proxy', 'HTTPS_PROXY', 'https_proxy', 'HTTP_PROXY', 'http_proxy'),
  ...SETTING_NAMES.map((name): Setting => {
    const option = OPTIONS[name];
    const { completion, isList } = option.type;
    const pathKind = isList ? 'paths' : 'path';
    const kind = typeof completion === 'string' ? pathKind : 'text';
    return { variable: variableOf(option), flag: option.name, kind: option.isSecret ? 'secret' : kind };
  }),
];

/** A desktop app starts its servers in another directory. */
function absolute(text: string, { kind }: Setting): string {
  if (kind === 'text' || kind === 'proxy') return text;
  return (kind === 'paths' ? itemsOf(text) : [text]).map((path) => resolve(path)).join();
}

/** Prints the entry for an app that has neither `node` nor `repram-node` on its `PATH`. It keeps the current settings. */
export async function printClientConfig(
  io: CliIo,
  flags: ConfigInput['flags'],
  prefixes: readonly string[],
): Promise<void> {
  const env: Record<string, string> = {};
  for (const setting of SETTINGS) {
    const { variable, flag = '', kind } = setting;
    const text = String(flags[flag] ?? variableText(io.env, variable) ?? '');
    if (text === '') continue;
    const isSecret = kind === 'secret' || (kind === 'proxy' && text.includes('@'));
    if (isSecret) await say(io, `left out ${variable}, because it is a secret; add it to "env" yourself`);
    else env[variable] = absolute(text, setting);
  }
  const program = realpathSync(process.argv[1] ?? '');
  if (program.includes(`${sep}_npx${sep}`))
    await say(
      io,
      "warning: this copy is in npx's cache, which npm may clear; install the package, and print this again",
    );
  const args = [program, 'mcp', '--release-on-exit', ...prefixes.map((prefix) => `--follow=${prefix}`)];
  const entry = { mcpServers: { repram: { command: process.execPath, args, env } } };
  await io.stdout.write(`${JSON.stringify(entry, null, 2)}\n`);
}
