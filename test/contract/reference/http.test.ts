import { readFileSync } from 'node:fs';
import { expect, test } from 'vitest';
import { JOB_BY_PATH } from '../../../src/api/calls/job-calls.js';
import { IDEMPOTENCY_KEY_HEADER } from '../../../src/api/calls/repeats.js';
import { NODE_EVENT_KINDS } from '../../../src/api/events/node-event.js';
import { CLUSTER_PATHS } from '../../../src/api/openapi/cluster.js';
import { describeApi } from '../../../src/api/openapi/description.js';
import { REFUSALS } from '../../../src/api/openapi/elements.js';
import { JOB_PATHS } from '../../../src/api/openapi/jobs.js';
import { STATE_PATHS } from '../../../src/api/openapi/state.js';
import { valuePaths } from '../../../src/api/openapi/values.js';
import { listedRoutes } from '../../../src/api/routing/route-lookup.js';
import { DATA_PREFIX, DEADLINE_HEADER, REQUEST_ID_HEADER, TTL_HEADER } from '../../../src/contract/http-api.js';
import { expectGenerated } from '../../support/manual.js';
import { code, codes, paragraph, table, unique } from '../../support/markdown.js';
import { configOf } from '../../unit/config/input.js';

interface Parameter {
  readonly name: string;
  readonly in: string;
  readonly description: string;
  readonly required?: boolean;
}

interface Operation {
  readonly tags: readonly string[];
  readonly summary: string;
  readonly parameters?: readonly Parameter[];
  readonly responses: Readonly<Record<string, { readonly description?: string; readonly $ref?: string }>>;
}

interface Call extends Operation {
  readonly method: string;
  readonly path: string;
}

function describedCalls(): Call[] {
  const config = configOf({});
  const order = [valuePaths(config), JOB_PATHS, STATE_PATHS, CLUSTER_PATHS].flatMap(Object.keys);
  const routes = listedRoutes(config).toSorted((a, b) => order.indexOf(a.path) - order.indexOf(b.path));
  const paths = describeApi(config, routes)['paths'] as Record<string, Record<string, Operation | string>>;
  return Object.entries(paths).flatMap(([path, item]) =>
    Object.entries(item).flatMap(([method, part]) =>
      typeof part === 'string' ? [] : [{ ...part, method: method.toUpperCase(), path }],
    ),
  );
}

const CALLS = describedCalls();

/** The parameters that the page explains once, and what the rows call them. */
const SHARED: Readonly<Record<string, string>> = {
  [DEADLINE_HEADER]: '*deadline*',
  deadline: '*deadline*',
  [REQUEST_ID_HEADER]: '*request id*',
  [IDEMPOTENCY_KEY_HEADER]: '*request id*',
  request: '*request id*',
  since: '*position*',
  'Last-Event-ID': '*position*',
  lastEventId: '*position*',
};

/**
 * The page shows a parameter's whole description, or only up to these words if an obvious format follows. Listed by
 * section, then by parameter.
 */
const SHOWN_UP_TO: Readonly<Record<string, Readonly<Record<string, string>>>> = {
  parameters: { [REQUEST_ID_HEADER]: 'plain write', request: 'request id header' },
  jobs: {
    by: 'Defaults to 1',
    limit: 'the minimum',
    initial_ttl: 'seconds',
    wait: 'seconds',
    waited: 'in the line',
    delay: 'take the task',
    result_ttl: 'are kept',
    time_limit: 'this long',
    ttl: 'seconds',
    lease: 'seconds',
    set_aside: 'at once',
    cursor: 'to continue',
    prefix: 'start with this',
  },
  cluster: { ttl: 'is valid' },
};

/** The statuses that the page states once for all calls on counters and queues. */
const JOB_STATUSES = ['408', '501', '504', '507'];

const shortPath = (path: string): string => path.replace(/^\/v1\/(queues\/\{queue\}|cluster)/, '…');

/** Names a call among the others of its section. */
function nameOf({ method, path }: Call): string {
  return path.startsWith(DATA_PREFIX) ? method : shortPath(path);
}

function meaningOf({ name, description }: Parameter, section: string): string {
  const lastWords = SHOWN_UP_TO[section]?.[name];
  if (lastWords === undefined) return description;
  expect(description, `update SHOWN_UP_TO.${section}.${name}`).toContain(lastWords);
  return `${description.slice(0, description.indexOf(lastWords))}${lastWords}.`;
}

/** Lists each meaning once. If a name has several meanings, each one names its calls. */
function parameterList(section: string, calls: readonly Call[], isListed: (parameter: Parameter) => boolean): string {
  const uses = calls.flatMap((call) =>
    (call.parameters ?? [])
      .filter(isListed)
      .map((each) => ({ name: each.name, meaning: meaningOf(each, section), call })),
  );
  const items = unique(uses.map((use) => use.name)).flatMap((name) => {
    const named = uses.filter((use) => use.name === name);
    const meanings = unique(named.map((use) => use.meaning));
    return meanings.map((meaning) => {
      const same = named.filter((use) => use.meaning === meaning);
      const users = meanings.length > 1 ? ` (${codes(same.map(({ call }) => nameOf(call)))})` : '';
      return paragraph(`${code(name)}${users}: ${meaning}`, '- ');
    });
  });
  return items.join('\n');
}

function parameterNames({ parameters = [] }: Call): string {
  const names = parameters
    .filter((parameter) => parameter.in !== 'path')
    .map(({ name, required }) => SHARED[name] ?? (required ? `**${code(name)}**` : code(name)));
  return unique(names).join(', ');
}

/** Explains a status only if the error codes don't: one of several successes, or a conflict of an admin call. */
function statusesOf({ responses, tags }: Call): string {
  const common = ['400', ...(tags.includes('Jobs') ? JOB_STATUSES : [])];
  const own = Object.entries(responses).filter(([status, { $ref }]) => $ref === undefined && !common.includes(status));
  const successes = own.map(([status]) => status).filter((status) => status.startsWith('2'));
  const explained = [...(successes.length > 1 ? successes : []), ...(tags.includes('Cluster') ? ['409'] : [])];
  const statuses = own.map(([status, { description = '' }]) => {
    const meaning = description.replace(/\.( .*)?$/, '').replace(/^./, (first) => first.toLowerCase());
    return explained.includes(status) ? `${status} (${meaning})` : status;
  });
  return statuses.join(', ');
}

function sectionOf(tag: string): string {
  const calls = CALLS.filter(({ tags }) => tags.includes(tag));
  const rows = calls.map((call) => {
    const repeat = JOB_BY_PATH.get(call.path)?.repeat;
    const route = code(`${call.method} ${shortPath(call.path)}`);
    return [route, call.summary, parameterNames(call), statusesOf(call), ...(repeat ? [repeat] : [])];
  });
  const header = ['call', 'purpose', 'parameters', 'statuses', ...(tag === 'Jobs' ? ['a repeat'] : [])];
  // The page's introduction explains the TTL header, and the ids in the admin paths explain themselves.
  const isListed = (each: Parameter): boolean =>
    !(each.name in SHARED || each.name === TTL_HEADER || (tag === 'Cluster' && each.in === 'path'));
  return `${table(header, rows)}\n\n${parameterList(tag.toLowerCase(), calls, isListed)}`;
}

function commonStatuses(): string {
  const rows = Object.entries(REFUSALS).map(([name, { description }]) => {
    const uses = CALLS.flatMap(({ responses }) => Object.entries(responses));
    const statuses = uses.filter(([, { $ref }]) => $ref?.endsWith(`/${name}`)).map(([status]) => status);
    return [unique(statuses).join(', '), description];
  });
  return table(['status', 'meaning'], rows.sort());
}

/** Reads the kinds and their meanings from the list in the comment on `NODE_EVENTS`. */
function eventRows(): string[][] {
  const source = readFileSync('src/api/events/node-event.ts', 'utf8').replaceAll(/\r?\n \* {3}/g, ' ');
  return [...source.matchAll(/^ \* - (`.+?`): (.+)\.$/gm)].map(([, kinds = '', meaning = '']) => [
    kinds,
    meaning.replace(/^./, (first) => first.toUpperCase()),
  ]);
}

test('every kind of cluster event has a meaning', () => {
  expect(eventRows().flatMap(([kinds = '']) => kinds.split(', '))).toEqual(NODE_EVENT_KINDS.map(code));
});

test('docs/reference/http.md matches the OpenAPI description', async () => {
  const tags = unique(CALLS.flatMap((call) => call.tags));
  await expectGenerated('docs/reference/http.md', {
    statuses: commonStatuses(),
    parameters: parameterList('parameters', CALLS, ({ name }) => name in SHARED),
    ...Object.fromEntries(tags.map((tag) => [tag.toLowerCase(), sectionOf(tag)])),
    events: table(['kind', 'meaning'], eventRows()),
  });
});
