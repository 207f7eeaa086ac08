import { readdirSync, readFileSync } from 'node:fs';
import { join, sep } from 'node:path';
import { beforeAll, expect, test } from 'vitest';
import { expectGenerated } from '../../support/manual.js';
import { code, codes, heading, paragraph, table, unique } from '../../support/markdown.js';
import { scrapeEveryRole } from '../support/all-metrics.js';

interface Metric {
  readonly name: string;
  readonly type: string;
  readonly labels: readonly string[];
  readonly help: string;
}

const PAGE = 'docs/reference/metrics.md';
/** Only Linux has these, so the page describes them by hand. */
const SYSTEM_DEPENDENT = ['process_max_fds', 'process_open_fds'];
/** The names in these folders are MCP tools and shell functions. */
const NO_METRICS = ['mcp', 'cli'];

/** A metric belongs to the first topic that matches its name without the prefix. */
const TOPICS: Readonly<Record<string, RegExp>> = {
  Clients:
    /^(answers|bodies|calls?|connections|event_streams|malformed_requests|queue|rate|sessions?|waits|watch)(_|$)/,
  Storage: /^(store|expired|purges)_/,
  'Replication and voting':
    /^(claims|conditional|dedup|hints|lookups|quorum|read|registers|relayed|repair|replica|voters|writes)(_|$)/,
  'Attached nodes': /^(tree|links?)_/,
  Security: /^(join_tokens|root|signatures?|stale|strangers|tls|unencrypted|unsigned|volunteer)_/,
  'Root lists': /^omega_/,
  Process: /^(assertion|process|nodejs|event_loop|log|memory|reload|table)_/,
  Membership: /./,
};

let scraped = '';
let metrics: readonly Metric[] = [];

beforeAll(async () => {
  scraped = await scrapeEveryRole();
  metrics = metricsIn(scraped).filter(({ name }) => !SYSTEM_DEPENDENT.includes(name));
});

function matchesOf(text: string, pattern: RegExp): string[] {
  return unique(Array.from(text.matchAll(pattern), ([, found = '']) => found));
}

function metricsIn(text: string): Metric[] {
  const families = Array.from(text.matchAll(/^# HELP (\w+) (.*)\n# TYPE \w+ (\w+)\n((?:\w.*\n)*)/gm));
  return matchesOf(text, /^# HELP (\w+)/gm)
    .sort()
    .map((name) => {
      const own = families.filter((family) => family[1] === name);
      const labels = matchesOf(own.map((family) => family[4]).join(''), /[{,](\w+)="/g);
      const [, , help = '', type = ''] = own[0] ?? [];
      return { name, help, type, labels: labels.filter((label) => label !== 'le').sort() };
    });
}

function shortName({ name }: Metric): string {
  return name.replace(/^repram_/, '');
}

/** Drops endings such as ", by outcome", which repeat the labels. */
function rowOf(metric: Metric): string[] {
  const labels = metric.labels.length > 0 ? `{${metric.labels.join(',')}}` : '';
  const help = metric.help.replace(/(, by \w+( and \w+)?)?\.$/, '').replace(/--[a-z-]+/g, code);
  return [code(shortName(metric) + labels), metric.type === 'histogram' ? `Histogram. ${help}` : help];
}

function topicOf(metric: Metric): string | undefined {
  return Object.keys(TOPICS).find((topic) => TOPICS[topic]?.test(shortName(metric)));
}

function sentence(opening: string, names: readonly string[]): string {
  return paragraph(`${opening} ${codes(names)}.`);
}

test('the page has the metrics that the nodes export', async () => {
  const tables = Object.keys(TOPICS).map((topic) => {
    const rows = metrics.filter((metric) => topicOf(metric) === topic).map(rowOf);
    return heading(3, topic, table(['metric', 'meaning'], rows));
  });
  await expectGenerated(PAGE, {
    calls: sentence('The values of `call` are', matchesOf(scraped, /^repram_calls_total\{call="(\w+)"/gm).sort()),
    metrics: tables.join('\n\n'),
  });
});

test('every metric name in the source is on the page', () => {
  const source = readdirSync('src', { recursive: true, encoding: 'utf8' })
    .filter((path) => path.endsWith('.ts') && !NO_METRICS.some((folder) => path.startsWith(folder + sep)))
    .map((path) => readFileSync(join('src', path), 'utf8'))
    .join('\n');
  const listed = metrics.map(({ name }) => name);
  // Some parts take a prefix, and add their own endings.
  const prefixes = matchesOf(source, /(?:metric(?::| =)|new Dedup\(\w+,) '(repram_\w+)'/g);
  const isListed = (name: string): boolean =>
    listed.some((each) => each === name || (prefixes.includes(name) && each.startsWith(`${name}_`)));
  const names = matchesOf(source, /\b(repram_\w+)/g);
  expect(names).toContain('repram_calls_total');
  expect(
    names.filter((name) => !isListed(name)),
    'start a node that has these metrics in test/contract/support/all-metrics.ts',
  ).toEqual([]);
});

test('the names of all counters, and only those, end in _total', () => {
  expect(metrics.filter(({ name, type }) => name.endsWith('_total') !== (type === 'counter'))).toEqual([]);
});
