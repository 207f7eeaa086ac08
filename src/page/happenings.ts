import type { NodeEvent } from '../api/events/node-event.js';
import { html, setText, visible } from './dom.js';
import { timeOfDay } from './format.js';
import { ShortNames } from './names.js';

const MAX_SHOWN = 60;

/** The node's event log, newest first. */
export class Happenings {
  readonly #list: HTMLElement;
  /** The full text of each entry. */
  readonly #texts = new WeakMap<Element, string>();
  #names = new ShortNames([]);

  constructor(list: HTMLElement) {
    this.#list = list;
  }

  add(event: NodeEvent): void {
    const at = new Date(event.at);
    const time = html('time', '', timeOfDay(at.getTime()));
    time.title = at.toLocaleString();
    time.setAttribute('datetime', event.at);
    const text = html('span', '', this.#names.inText(textOf(event)));
    text.title = visible(textOf(event));
    this.#texts.set(text, textOf(event));
    this.#list.prepend(html('li', event.kind, time, text));
    while (this.#list.childElementCount > MAX_SHOWN) this.#list.lastElementChild?.remove();
  }

  /** Also rewrites earlier events, because the short names change with the cluster. */
  useNames(names: ShortNames): void {
    this.#names = names;
    for (const text of this.#list.querySelectorAll('span')) setText(text, names.inText(this.#texts.get(text) ?? ''));
  }
}

/** Describes an event in words. Unknown member events are shown by their kind. */
export function textOf(event: NodeEvent): string {
  if ('member' in event) return memberText(event.kind, event.member.id, event.cause);
  if ('manager' in event) return healingText(event);
  switch (event.kind) {
    case 'attached':
      return `this node attached to ${event.parent.id}`;
    case 'detached':
      return `this node detached from ${event.parent.id}: ${event.cause}`;
    case 'child-attached':
      return `${event.child.id} attached to this node`;
    case 'child-detached':
      return `${event.child.id} detached from this node: ${event.cause}`;
    case 'recovery-started':
      return 'this node is looking for peers';
    case 'recovery-ended':
      return event.outcome === 'recovered' ? 'this node found its peers' : 'this node stopped looking for peers';
  }
}

function memberText(kind: string, id: string, cause?: string): string {
  const why = cause === undefined ? '' : `: ${cause}`;
  const texts: Readonly<Record<string, string>> = {
    joined: `${id} joined${why}`,
    returned: `${id} is back${why}`,
    suspect: `${id} is not answering probes${why}`,
    cleared: `${id} is responding again${why}`,
    evicted: `${id} was marked dead${why}`,
    left: `${id} left${why}`,
    removed: `${id} was removed${why}`,
    moved: `${id} changed its address${why}`,
  };
  return texts[kind] ?? `${kind}: ${id}${why}`;
}

function healingText({ kind, manager, by, cause }: Extract<NodeEvent, { readonly manager: unknown }>): string {
  const place = `${manager.logical_id} in group ${manager.group}`;
  if (kind === 'healing-started') return `${by} is starting a manager for ${place}`;
  if (kind === 'healing-done') return `${place} has a manager again`;
  return `failed to start a manager for ${place}${cause === undefined ? '' : `: ${cause}`}`;
}
