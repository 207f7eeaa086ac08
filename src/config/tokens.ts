import { BEARER_TOKEN } from '../contract/http-api.js';
import { isQueueName } from '../jobs/calls.js';
import { accept, type Parsed, refuse } from '../runtime/text.js';
import { isClientKey } from '../wire/fields.js';
import { Scope } from './scope.js';
import { pastedWith } from './text-types.js';
import type { ValueType } from './value-types.js';

const MIN_CHARACTERS = 16;
const MAX_CHARACTERS = 1024;

/**
 * A bearer token. Surrounding whitespace is trimmed, because an HTTP header can't carry it. The token never appears in
 * output or errors.
 */
export const bearerToken: ValueType<string> = {
  placeholder: 'token',
  allowed: `${MIN_CHARACTERS} to ${MAX_CHARACTERS} letters, digits or - . _ ~ + /, optionally ending in =`,
  parse: (text) => {
    const token = text.trim();
    if (token.length < MIN_CHARACTERS) return refuse(`too short (length ${token.length})`);
    return token.length <= MAX_CHARACTERS && BEARER_TOKEN.test(token) ? accept(token) : refuse(pastedWith(token));
  },
  format: () => '(secret)',
};

/** A client token and its permissions. */
export interface ClientToken {
  /** Identifies the token in messages, which never include the token itself. */
  readonly name: string;
  readonly token: string;
  readonly mayWrite: boolean;
  /** Absent if the token reaches every key and queue. */
  readonly scope?: Scope;
}

/** Maximum number of client tokens. Each request is compared against all of them. */
export const MAX_CLIENT_TOKENS = 100;

const FORM =
  'each line must be "TOKEN NAME read" or "TOKEN NAME read,write", optionally followed by keys=PREFIX or queues=PREFIX';
/**
 * Token names are limited to 30 characters, which is shorter than a typical token. If someone swaps the name and token
 * columns, the line is rejected and the token isn't printed as a name.
 */
const NAME = /^[\w.@-]{1,30}$/;
const RIGHTS: ReadonlyMap<string, boolean> = new Map([
  ['read', false],
  ['read,write', true],
]);

/**
 * Parses a file with one token per line. Errors give the line number and quote nothing, not even a name: it could be a
 * misplaced token, and every client can read the error in the status.
 */
export function parseClientTokens(text: string): Parsed<readonly ClientToken[]> {
  const tokens = new Map<string, ClientToken>();
  const lineOfName = new Map<string, number>();
  for (const [index, line] of text.split('\n').entries()) {
    const content = line.replace(/#.*/, '').trim();
    if (content === '') continue;
    const parsed = parseLine(content);
    if (!parsed.ok) return refuse(`line ${index + 1}: ${parsed.detail}`);
    const { token, name, scope } = parsed.value;
    // Cutting `keys=a#b` down to `keys=a` would widen the token.
    if (scope && /^[^#]*[^\s#]#/.test(line))
      return refuse(`line ${index + 1}: invalid scope: a prefix cannot contain #; put a space before a comment`);
    const former = tokens.get(token);
    if (former !== undefined)
      return refuse(`line ${index + 1}: duplicate token, already used in line ${lineOfName.get(former.name)}`);
    if (lineOfName.has(name))
      return refuse(`line ${index + 1}: duplicate name, already used in line ${lineOfName.get(name)}`);
    tokens.set(token, parsed.value);
    lineOfName.set(name, index + 1);
  }
  if (tokens.size === 0) return refuse(`no tokens found; ${FORM}`);
  if (tokens.size <= MAX_CLIENT_TOKENS) return accept([...tokens.values()]);
  return refuse(`too many tokens (${tokens.size}); the limit is ${MAX_CLIENT_TOKENS}`);
}

function parseLine(line: string): Parsed<ClientToken> {
  const [first = '', name = '', ...words] = line.split(/\s+/);
  const token = bearerToken.parse(first);
  if (!token.ok) {
    const why = token.detail === undefined ? '' : `: ${token.detail}`;
    return refuse(`invalid token${why}; expected ${bearerToken.allowed}; ${FORM}`);
  }
  if (!NAME.test(name)) return refuse(`invalid name; expected 1 to 30 letters, digits or - . _ @; ${FORM}`);
  const scopeAt = words.findIndex((word) => word.includes('='));
  const mayWrite = RIGHTS.get((scopeAt < 0 ? words : words.slice(0, scopeAt)).join(''));
  if (mayWrite === undefined) return refuse(`invalid permissions; ${FORM}`);
  if (scopeAt < 0) return accept({ token: token.value, name, mayWrite });
  const scope = parseScope(words.slice(scopeAt));
  return scope.ok
    ? accept({ token: token.value, name, mayWrite, scope: scope.value })
    : refuse(`invalid scope: ${scope.detail}`);
}

/** Rejects a doubled `=`, and two scopes without a space between them. */
const SCOPE_WORD = /^(\w+)=(?!=|.*\W(?:keys|queues)=)(.*)$/;

function parseScope(words: readonly string[]): Parsed<Scope> {
  const prefixes = { keys: [] as string[], queues: [] as string[] };
  for (const word of words) {
    const [, kind, prefix = ''] = SCOPE_WORD.exec(word) ?? [];
    if (kind !== 'keys' && kind !== 'queues') return refuse('expected keys=PREFIX or queues=PREFIX');
    if (prefix === '') return refuse(`${kind}= needs a prefix`);
    if (/[*,"'`‘’“”]/.test(prefix))
      return refuse(`a prefix cannot contain *, commas or quotes; repeat ${kind}= for each prefix`);
    if (!(kind === 'keys' ? isClientKey : isQueueName)(prefix)) return refuse(`no ${kind} can start with this prefix`);
    prefixes[kind].push(prefix);
  }
  return accept(new Scope(prefixes));
}
