import type { Overview } from '../api/status/overview-json.js';
import { commandLine } from '../basics/notice.js';
import { urlOf } from './call.js';
import { clusterOf, type DisplayedCluster } from './cluster.js';
import { byId, html, Keyed, set, setText, setTexts, visible } from './dom.js';
import { Rates, UsagePanel } from './figures.js';
import { findingsOf, type HealthFinding, type Topic } from './findings.js';
import { duration, factsText, timeOfDay } from './format.js';
import { Happenings } from './happenings.js';
import { KeysView } from './keys.js';
import { Live } from './live.js';
import { startLocksView } from './locks.js';
import { ShortNames } from './names.js';
import { Picture } from './picture.js';
import { refreshAll } from './poll.js';
import { QueueTable } from './queues.js';
import { reloadWithoutData } from './tab-storage.js';
import { NodeTable } from './table.js';
import { TokenForm } from './token-form.js';

const SIGNS = { good: '●', warn: '▲', bad: '✕' } as const;

const picture = new Picture(document.querySelector('svg#ring') as SVGSVGElement);
const table = new NodeTable(byId('nodes'), (id) => picture.point(id));
const queues: QueueTable = new QueueTable(() => live.askIn(0));
const figures = new UsagePanel();
const happenings = new Happenings(byId('events'));
const rates = new Rates();
const tokenForm: TokenForm = new TokenForm(() => live.askIn(0));
const findings = new Keyed(byId('findings'), newFinding);
let latest: { readonly overview: Overview; readonly cluster: DisplayedCluster; readonly names: ShortNames } | undefined;
let answeredMs = Date.now();
let openAdvice: HTMLElement | undefined;

function lock(text: string, asksForToken: boolean): void {
  if (latest !== undefined) reloadWithoutData();
  document.body.className = 'locked';
  setText(byId('pulse'), 'locked');
  tokenForm.show(asksForToken);
  say([{ tone: 'warn', text }]);
}

function newFinding(): HTMLElement {
  const sign = html('span', 'sign');
  sign.setAttribute('aria-hidden', 'true');
  return html('li', '', sign, html('span'), html('span'), html('a'), html('code'));
}

function drawFinding(item: HTMLElement, { tone, text, time = '', advice, notice }: HealthFinding): void {
  item.className = tone;
  const command = notice?.command ? commandLine(notice.command, notice.url ?? urlOf('')) : '';
  setTexts(item.children, [SIGNS[tone], text, time, 'What to do', command]);
  const link = item.querySelector('a') as HTMLAnchorElement;
  link.hidden = advice === undefined;
  set(link, { href: `#${advice}` });
  link.onclick = (event) => {
    event.preventDefault();
    showAdvice(advice);
  };
}

function showAdvice(topic?: Topic): void {
  openAdvice?.classList.remove('open');
  openAdvice = topic && byId(topic);
  openAdvice?.classList.add('open');
  openAdvice?.scrollIntoView({ block: 'nearest' });
}

/** Shows the view that the URL names, or the cluster. */
function showView(): void {
  const links = [...document.querySelectorAll<HTMLAnchorElement>('nav a')];
  const current = links.find(({ hash }) => hash === location.hash) ?? links[0];
  for (const link of links) {
    set(link, { 'aria-current': String(link === current) });
    byId(`${link.hash.slice(2)}-view`).hidden = link !== current;
  }
  refreshAll();
}

/** The first finding is the headline. The screen reader text changes only when the findings do. */
function say(all: readonly HealthFinding[]): void {
  findings.show(all, ({ text, notice }) => notice?.code ?? text, drawFinding);
  if (!all.some(({ advice }) => advice === openAdvice?.id)) showAdvice();
  const spoken = all.map(({ text }) => text).join(' ');
  setText(byId('spoken'), spoken);
  const [first] = all;
  const title = `${first === undefined ? '' : `${SIGNS[first.tone]} ${first.text} `}${latest?.overview.node_id ?? ''} · repram`;
  document.title = visible(title);
}

function draw(overview: Overview): void {
  const cluster = clusterOf(overview);
  const names = new ShortNames([...cluster.substrates, ...cluster.transients].map(({ id }) => id));
  latest = { overview, cluster, names };
  picture.show(overview, cluster, names);
  table.show(cluster, names);
  queues.show(overview);
  happenings.useNames(names);
  figures.show(overview, rates);
  const { role, network, cluster: name, cluster_id: clusterId, enclave, version } = overview;
  setText(byId('self'), overview.node_id);
  for (const own of document.querySelectorAll('.own-id')) setText(own, overview.node_id);
  const kind = role === 'transient' ? 'attached node' : 'member';
  const place = [kind, `enclave ${enclave}`, name === null ? `${network} network` : `cluster ${name}`];
  if (clusterId !== null) place.push(`cluster id ${clusterId}`);
  const facts = [...place, `version ${version}`, `up ${duration(overview.uptime_ms)}`];
  setText(byId('about'), factsText(facts));
  say(findingsOf(overview, cluster, rates.recent).map((found) => ({ ...found, text: names.inText(found.text) })));
}

const live = new Live({
  query: () => queues.query,
  onQueryDenied: () => queues.close(),
  onOverview(overview) {
    const isFirst = latest === undefined;
    answeredMs = Date.now();
    document.body.className = 'live';
    tokenForm.show(false);
    setText(byId('pulse'), 'live');
    rates.add(overview);
    draw(overview);
    // Poll again soon: the first request makes the node fetch its peers' children, which takes a moment.
    if (isFirst) live.askIn(300);
    if (isFirst) refreshAll();
  },
  onLocked(status) {
    const text =
      status === 401 ? 'This node requires a token.' : 'This node rejected the token. It may be wrong or out of date.';
    lock(text, true);
  },
  // Only a node without tokens says this, so it would accept none.
  onNotAllowed: (why) => lock(`${why}.`, false),
  onSilence(why) {
    document.body.className = 'silent';
    const at = timeOfDay(answeredMs);
    setText(byId('pulse'), latest === undefined ? 'no response' : `no response since ${at}`);
    const who = latest?.overview.node_id ?? 'The node';
    const text = latest === undefined ? `${who} is not responding.` : `${who} has not responded since ${at}.`;
    const rest = latest === undefined ? '' : ' The data below is from that time.';
    say([
      { tone: 'bad', text, advice: 'silent' },
      { tone: 'warn', text: `This page will keep retrying.${rest}`, time: why === '' ? '' : ` Last error: ${why}.` },
    ]);
  },
  onEvent: (event) => happenings.add(event),
});

for (const here of document.querySelectorAll('.here')) setText(here, urlOf(''));
set(byId('ready'), { href: urlOf('readyz?verbose') });
// Some browsers don't make scrollable elements focusable by keyboard.
for (const id of ['events', 'scroll', 'key-value']) byId(id).tabIndex = 0;
new ResizeObserver(() => {
  if (latest !== undefined) picture.show(latest.overview, latest.cluster, latest.names);
}).observe(byId('picture'));
byId('close-advice').addEventListener('click', () => showAdvice());
// The second click of a double click would repeat the action, or hit a button that has moved under the pointer.
addEventListener(
  'click',
  (event) => {
    if (event.detail !== 2 || !(event.target instanceof HTMLButtonElement)) return;
    event.preventDefault();
    event.stopPropagation();
  },
  { capture: true },
);
addEventListener('hashchange', showView);
document.addEventListener('visibilitychange', refreshAll);
new KeysView();
startLocksView();
showView();
live.start();
