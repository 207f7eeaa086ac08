import type { QueueStatsJson } from '../api/calls/job-schemas.js';
import type { OverviewQueue, OverviewTask } from '../api/status/overview-json.js';
import { isEncrypted, isFromNode } from '../client/http-api.js';
import { callNode } from './call.js';
import { byId, html, Keyed, set, setText } from './dom.js';
import { bytes, count, duration, factsText } from './format.js';

const ACTIONS = { running: ['Cancel'], set_aside: ['Restore', 'Cancel'] } as const;
type ListName = keyof typeof ACTIONS;
type Action = (typeof ACTIONS)[ListName][number];

/** The chart starts with two minutes, and grows with the history. */
const MIN_STEPS = 24;

/** Shows the open queue's backlog and tasks, and restores and cancels tasks. */
export class QueuePanel {
  readonly name: string;
  readonly #refresh: () => void;
  readonly #status = byId('queue-status');
  readonly #lists = (['running', 'set_aside'] as const).map(
    (list) => [list, new Keyed(byId(`tasks-${list}`), (id) => this.#newTask(id, list))] as const,
  );

  constructor(name: string, refresh: () => void) {
    this.name = name;
    this.#refresh = refresh;
    byId('queue-details').hidden = true;
    setText(this.#status, '');
    setText(byId('queue-note'), 'Loading…');
  }

  show(queue: OverviewQueue | undefined, stats: QueueStatsJson): void {
    byId('queue-details').hidden = queue === undefined;
    setText(byId('queue-note'), queue ? '' : 'Loading…');
    if (queue === undefined) return;
    drawBacklog(queue);
    for (const [list, items] of this.#lists) {
      const [{ length }, total] = [queue[list], stats[list]];
      setText(byId(`count-${list}`), total > length ? `oldest ${length} of ${count(total)}` : `${length || 'none'}`);
      items.show(queue[list], ({ id }) => id, drawTask);
    }
  }

  #newTask(id: string, list: ListName): HTMLElement {
    const buttons = ACTIONS[list].map((action) => {
      const button = html('button', '', action);
      set(button, { 'aria-label': `${action} ${id}` });
      button.addEventListener('click', () => void this.#run(action, id));
      return button;
    });
    const head = html('div', '', html('b', '', id), ...buttons);
    return html('li', '', head, html('p', 'facts'), html('pre'), html('pre', 'error'));
  }

  async #run(action: Action, id: string): Promise<void> {
    // The list moves by itself, so a click may hit the wrong task.
    if (action === 'Cancel' && !confirm(`Cancel task ${id}? This cannot be undone.`)) return;
    const text = await this.#call(action, id).catch(() => 'The node is not responding.');
    setText(this.#status, text);
    this.#refresh();
  }

  async #call(action: Action, id: string): Promise<string> {
    const path = `v1/queues/${this.name}/${action.toLowerCase()}?id=${encodeURIComponent(id)}`;
    const response = await callNode(path, { method: 'POST', redirect: 'manual' });
    if (response.type === 'opaqueredirect') return 'This node has been replaced. Open this page on the new node.';
    if (!isFromNode(response) || !response.ok)
      return `Request failed: ${response.status} ${(await response.text()).slice(0, 300)}`;
    if (action === 'Restore') return `Restored ${id}.`;
    return (await response.json()).cancelled ? `Cancelled ${id}.` : `${id} has already ended.`;
  }
}

function drawBacklog({ backlog, backlog_step: stepS }: OverviewQueue): void {
  const [steps, peak] = [Math.max(MIN_STEPS, backlog.length), Math.max(...backlog)];
  const outline = backlog.map((waiting) => `V${1 - waiting / (peak || 1)}h1`).join('');
  set(byId('backlog'), { viewBox: `0 0 ${steps} 1` });
  set(byId('backlog-area'), { d: `M${steps - backlog.length} 1${outline}V1z` });
  setText(byId('backlog-scale'), `last ${duration(1000 * stepS * steps)}, peak ${count(peak)}`);
}

function drawTask(item: HTMLElement, task: OverviewTask): void {
  const { attempts, age, size, value } = task;
  const isCut = value !== undefined && new TextEncoder().encode(value).length < size;
  const facts = [
    `attempt ${attempts}`,
    `added ${duration(1000 * age)} ago`,
    `expires in ${duration(1000 * task.expires_in)}`,
    bytes(size),
  ];
  const texts = [
    factsText(facts),
    isCut ? `${value}…` : (value ?? decoded(task.value_base64, 'task')),
    task.failure ? `Last error: ${task.error ?? decoded(task.error_base64, 'message')}` : '',
  ];
  for (const [index, text] of texts.entries()) setText(item.children[index + 1] as Element, text);
}

/** The node also uses base64 for text with control characters, such as a command's colored output. */
function decoded(base64: string | undefined, what: string): string {
  const data = Uint8Array.from(atob(base64 ?? ''), (character) => character.charCodeAt(0));
  if (isEncrypted(data)) return `(encrypted ${what})`;
  const text = new TextDecoder().decode(data);
  return /[\0\ufffd]/.test(text) ? `(binary ${what})` : text.replace(/\p{Cc}\[[\d;]*m/gu, '');
}
