import type { FenceSearch } from './fences.js';
import type { LogDefect, LogSearch } from './logs.js';
import type { Budget, PurgeSearch } from './purges.js';

/** One exhaustive search. The models explain their bounds. */
export interface Search {
  readonly title: string;
  readonly model: 'register' | 'succession' | 'restart-rule' | 'repeats';
  readonly bounds: Readonly<Record<string, number>>;
  /** Deliberate defects that this search must find. Those of the simulation have the same names. */
  readonly defects?: readonly string[];
}

/** @param lists the first list and the second, such as `abc abd` */
function register(
  lists: string,
  extras: readonly ('crash' | 'offers' | 'plain write' | 'forgetting' | 'full voters')[],
  ...defects: string[]
): Search {
  const maskOf = (ids: string): number => [...ids].reduce((mask, id) => mask | (1 << 'abcde'.indexOf(id)), 0);
  const [OLD = 0, NEW = 0] = lists.split(' ').map(maskOf);
  const bounds = {
    ...{ N: (OLD | NEW).toString(2).length, OLD, NEW },
    CRASHES: Number(extras.includes('crash')),
    OFFERS: Number(extras.includes('offers')),
    PLAIN: Number(extras.includes('plain write')),
    FORGETS: Number(extras.includes('forgetting')),
    FULL: Number(extras.includes('full voters')),
  };
  return { title: [lists.replace(' ', ' to '), ...extras].join(', '), model: 'register', bounds, defects };
}

function succession(VOTERS: number, N: number, ...defects: string[]): Search {
  const title = `election by ${VOTERS} voters${N > VOTERS ? ' and a tie-breaker' : ''}`;
  return { title, model: 'succession', bounds: { VOTERS, N }, defects };
}

function restartRule(N: number, ...defects: string[]): Search {
  return { title: `${N} electors come back`, model: 'restart-rule', bounds: { N }, defects };
}

/** @param OTHER the ballot of another caller. The call's attempts have 2 and 4 */
function repeats(OTHER: number, ...defects: string[]): Search {
  return { title: `a repeated call, another caller at ballot ${OTHER}`, model: 'repeats', bounds: { OTHER }, defects };
}

export const QUICK: readonly Search[] = [
  repeats(
    3,
    'a-decision-loses-the-receipts',
    'receipts-go-without-a-horizon',
    'a-repeat-answers-without-a-vote',
    'repeats-ignore-a-loss',
  ),
  succession(2, 3, 'one-node-alone-changes-the-voters', 'wiped-electors-count'),
  restartRule(2, 'a-reused-address-breaks-a-tie'),
  restartRule(3, 'wiped-voters-prove-that-no-lock-is-held', 'witnesses-hide-an-accepted-list'),
  register(
    'abc',
    ['offers', 'plain write'],
    'voters-that-have-forgotten-vote',
    'a-promise-is-broken',
    'a-write-counts-before-it-is-accepted',
    'voters-let-conditions-overtake-plain-writes',
    'offers-ignore-plain-writes',
  ),
  register('abc ab', ['crash', 'offers'], 'a-restart-of-all-ends-every-claim'),
  register('abc abd', [], 'new-voters-vote-without-having-learnt'),
  register('abc ab', ['offers', 'forgetting'], 'undecided-values-are-forgotten'),
  register('a abc', ['offers', 'forgetting', 'full voters'], 'full-voters-testify'),
];

function purges(
  title: string,
  budget: Partial<Budget>,
  extras: readonly ('laptop' | 'steps')[],
  ...defects: PurgeSearch['defects']
): PurgeSearch {
  return {
    title: `purges: ${title}`,
    nodes: extras.includes('laptop') ? 4 : 3,
    budget: { writes: 1, offlineWrites: 0, deletes: 1, purges: 1, restarts: 0, ...budget },
    hasSteps: extras.includes('steps'),
    defects,
  };
}

export const QUICK_PURGES: readonly PurgeSearch[] = [
  purges(
    'step by step',
    {},
    ['steps'],
    'a-purge-skips-the-comparison',
    'a-voter-that-is-behind-votes',
    'members-take-old-copies-from-anybody',
  ),
  purges(
    'an offline write',
    { offlineWrites: 1 },
    ['laptop'],
    'sent-writes-count-as-new',
    'offline-edits-count-as-new',
  ),
  purges('all voters restart', { restarts: 1 }, ['laptop'], 'a-restart-keeps-the-era'),
];

function fences(voters: number, ...defects: FenceSearch['defects']): FenceSearch {
  return { title: `a lock and a plain write on ${voters} voters`, voters, defects };
}

export const QUICK_FENCES: readonly FenceSearch[] = [
  fences(
    3,
    'only-votes-fence-a-key',
    'fenced-keys-are-forgotten',
    'proposers-drop-the-fence',
    'offers-may-drop-the-fence',
    'new-voters-do-not-warn',
    'any-vote-ends-the-warnings',
  ),
  fences(4, 'new-voters-copy-only-fences-with-votes', 'four-voters-take-lock-offers'),
];

export const LARGE_FENCES: readonly FenceSearch[] = [fences(5)];

function logs(voters: number, ballots: number, ...defects: LogDefect[]): LogSearch {
  return {
    title: `a queue's log on ${voters} voters, with ${ballots} ballots and a restart`,
    voters,
    ballots,
    defects,
  };
}

export const QUICK_LOGS: readonly LogSearch[] = [
  logs(
    3,
    3,
    'voters-accept-heads-without-their-ancestors',
    'voters-store-any-replaced-vote',
    'proposers-build-on-an-open-head',
    'finished-votes-need-no-ancestors',
    'voters-trim-before-the-decision',
    'segments-are-named-by-their-position',
    'new-voters-copy-only-the-head',
  ),
];

export const LARGE_LOGS: readonly LogSearch[] = [logs(4, 2), logs(5, 2)];

export const LARGE_PURGES: readonly PurgeSearch[] = [
  purges('two at once', { purges: 2 }, ['steps'], 'members-follow-two-purges'),
  purges('two offline writes', { offlineWrites: 2 }, ['laptop']),
  purges('an offline write and two purges', { offlineWrites: 1, purges: 2 }, ['laptop']),
  purges('an offline write between the steps', { offlineWrites: 1 }, ['steps']),
];

export const LARGE: readonly Search[] = [
  repeats(1),
  repeats(5),
  succession(3, 3),
  succession(4, 5),
  restartRule(4, 'a-reused-address-breaks-a-tie'),
  restartRule(5),
  register('abcd', ['crash', 'offers'], 'restarted-voters-keep-their-seat'),
  register('abcd', ['offers', 'plain write']),
  register('abcde', ['offers'], 'five-voters-take-offers'),
  register('abc a', ['offers', 'plain write'], 'shrunken-lists-keep-voting', 'teachers-keep-the-old-list'),
  register('abc ab', ['crash', 'offers'], 'copied-votes-count-as-agreement'),
  register('abc abc', ['crash', 'offers']),
  register('abc abd', ['crash', 'offers'], 'ballots-lag-behind-the-list'),
  register('abcd abc', ['offers']),
  register('abc abd', ['offers', 'forgetting'], 'new-voters-copy-only-registers'),
  register('a abc', ['plain write', 'full voters'], 'full-voters-testify'),
  register('abc ab', ['forgetting', 'full voters']),
];
