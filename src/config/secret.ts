import { accept, type Parsed, quoted, type ReadFile, refuse, tryRead } from '../runtime/text.js';
import type { Origin } from './node-config.js';
import type { Sources } from './sources.js';
import { pastedWith, whyUnlikely } from './text-types.js';
import type { SecretSettings } from './value-types.js';

/** Maximum number of secrets. Verifying a message costs one HMAC per secret. */
export const MAX_SECRETS = 8;

/** The configured secrets, with the signing secret first. `secrets` is empty if there are any errors. */
export interface CollectedSecrets {
  readonly secrets: readonly string[];
  readonly origins: { readonly clusterSecret?: Origin; readonly alsoAcceptSecrets?: Origin };
  /** Errors and warnings name a secret's source but never include the secret. */
  readonly problems: readonly string[];
  readonly warnings: readonly string[];
}

interface SecretEntry {
  readonly secret: Parsed<string>;
  readonly origin: Origin;
  /** The source, for messages: a variable name, or an option and its file path. */
  readonly place: string;
}

/**
 * Reads a secret from a file. Strips one trailing newline, because editors add it. Everything else is part of the
 * secret, including commas and other newlines.
 */
export function readSecretFile(path: string, readFile: ReadFile): Parsed<string> {
  const text = tryRead(path, readFile);
  if (!text.ok) return text;
  const secret = text.value.replace(/\r?\n$/, '');
  return secret === '' ? refuse(`${quoted(path)} is empty`) : accept(secret);
}

/** Collects the cluster secrets from variables and files. */
export function collectSecrets(settings: SecretSettings, sources: Sources, readFile: ReadFile): CollectedSecrets {
  const originOf = (name: keyof SecretSettings): Origin | undefined => sources.values.get(name)?.origin;
  const given = (name: keyof SecretSettings): readonly SecretEntry[] => {
    const origin = originOf(name);
    const texts = [settings[name] ?? []].flat();
    if (origin === undefined) return [];
    if (!/Files?$/.test(name)) return texts.map((text) => ({ secret: accept(text), origin, place: origin.name }));
    return texts.map((path) => {
      return { secret: readSecretFile(path, readFile), origin, place: `${origin.name} (${quoted(path)})` };
    });
  };
  const first = [...given('clusterSecret'), ...given('clusterSecretFile')];
  const others = [...given('alsoAcceptSecrets'), ...given('alsoAcceptSecretFiles')];
  const variable = originOf('clusterSecret');
  const file = originOf('clusterSecretFile');
  // Reject a signing secret that is set in two places, even if the values match. It would be unclear which setting is
  // in effect.
  const problems =
    variable !== undefined && file !== undefined
      ? [`${variable.name} and ${file.name} both set the cluster secret; use only one`]
      : problemsOf(first, others, variable === undefined && file === undefined);
  const secrets = [...first, ...others].flatMap(({ secret }) => (secret.ok ? [secret.value] : []));
  const [clusterSecret, alsoAcceptSecrets] = [first, others].map(originOfAll);
  return {
    secrets: problems.length === 0 ? secrets : [],
    origins: { ...(clusterSecret && { clusterSecret }), ...(alsoAcceptSecrets && { alsoAcceptSecrets }) },
    problems,
    warnings: [...first, ...others].flatMap(warningsOf),
  };
}

/**
 * Warns about likely copy-and-paste mistakes in a secret. We can't clean the secret up, because other nodes use it
 * exactly as given.
 */
function warningsOf({ secret, place }: SecretEntry): string[] {
  if (!secret.ok) return [];
  const addition = pastedWith(secret.value);
  const why = addition === undefined ? whyUnlikely(secret.value) : `${addition}, which counts as part of the secret`;
  return why === undefined ? [] : [`${place}: ${why}; all nodes must use exactly the same secret`];
}

function problemsOf(first: readonly SecretEntry[], others: readonly SecretEntry[], isMissing: boolean): string[] {
  const entries = [...first, ...others];
  const problems = entries.flatMap(({ secret, origin }) =>
    secret.ok ? [] : [`${origin.name}: ${secret.detail ?? 'cannot read the file'}`],
  );
  const [other] = others;
  if (isMissing && other !== undefined) {
    problems.push(
      `${other.origin.name} requires a cluster secret to sign with; ` +
        'set REPRAM_CLUSTER_SECRET or --cluster-secret-file',
    );
  }
  if (entries.length > MAX_SECRETS) {
    problems.push(`too many secrets (${entries.length} from ${namesOf(entries)}); the limit is ${MAX_SECRETS}`);
  }
  return [...problems, ...repetitions(entries)];
}

/** Rejects duplicate secrets. A duplicate usually means the operator meant to rotate a secret but didn't change it. */
function repetitions(entries: readonly SecretEntry[]): string[] {
  return entries.flatMap(({ secret, place }, index) => {
    const earlier = entries.slice(0, index).find((other) => isSame(other.secret, secret));
    return earlier === undefined ? [] : [`${earlier.place} and ${place} contain the same secret; remove one of them`];
  });
}

function isSame(one: Parsed<string>, other: Parsed<string>): boolean {
  return one.ok && other.ok && one.value === other.value;
}

function namesOf(entries: readonly SecretEntry[]): string {
  return [...new Set(entries.map(({ origin }) => origin.name))].join(', ');
}

function originOfAll(entries: readonly SecretEntry[]): Origin | undefined {
  return entries[0] && { kind: entries[0].origin.kind, name: namesOf(entries) };
}
