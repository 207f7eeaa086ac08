// Helpers for building and updating the DOM. They insert text, never HTML, and escape what could disguise a text.
import { printable } from '../basics/text.js';

const SVG = 'http://www.w3.org/2000/svg';

type Attributes = Readonly<Record<string, string | number>>;

/** Escapes control characters and the characters that reorder text, but keeps line breaks and tabs. */
export function visible(text: string): string {
  return text.replace(/[^\t\n\r]+/g, printable);
}

export function byId<T extends HTMLElement>(id: string): T {
  const element = document.getElementById(id);
  if (element === null) throw new TypeError(`element #${id} not found`);
  return element as T;
}

export function html(tag: string, className = '', ...children: readonly (Node | string)[]): HTMLElement {
  const element = document.createElement(tag);
  if (className !== '') element.className = className;
  element.append(...children.map((child) => (typeof child === 'string' ? visible(child) : child)));
  return element;
}

export function button(text: string, onClick: () => void): HTMLButtonElement {
  const element = html('button', '', text) as HTMLButtonElement;
  element.type = 'button';
  element.addEventListener('click', onClick);
  return element;
}

export function svg<K extends keyof SVGElementTagNameMap>(
  tag: K,
  attributes: Attributes = {},
): SVGElementTagNameMap[K] {
  const element = document.createElementNS(SVG, tag);
  set(element, attributes);
  return element;
}

/** Sets only the attributes that changed, to avoid needless repaints and screen reader announcements. */
export function set(element: Element, attributes: Attributes): void {
  for (const [name, value] of Object.entries(attributes)) {
    const text = typeof value === 'number' ? String(Math.round(value * 10) / 10) : visible(value);
    if (element.getAttribute(name) !== text) element.setAttribute(name, text);
  }
}

export function setText(element: Element, text: string): void {
  const shown = visible(text);
  if (element.textContent !== shown) element.textContent = shown;
}

/** Sets the texts of the elements in order. */
export function setTexts(elements: Iterable<Element>, texts: readonly string[]): void {
  for (const [at, element] of [...elements].entries()) setText(element, texts[at] ?? '');
}

/**
 * Keeps a parent's children in sync with a list. Each item keeps its element across updates, so moves can be animated.
 */
export class Keyed<E extends Element> {
  readonly #parent: Element;
  readonly #create: (key: string) => E;
  /** One element per item in the current list. */
  readonly #elements = new Map<string, E>();

  constructor(parent: Element, create: (key: string) => E) {
    this.#parent = parent;
    this.#create = create;
    parent.replaceChildren();
  }

  show<T>(items: readonly T[], keyOf: (item: T) => string, update: (element: E, item: T) => void): void {
    const wanted = new Set(items.map(keyOf));
    for (const [key, element] of this.#elements) {
      if (wanted.has(key)) continue;
      element.remove();
      this.#elements.delete(key);
    }
    let next = this.#parent.firstElementChild;
    for (const item of items) {
      const key = keyOf(item);
      const element = this.#elements.get(key) ?? this.#create(key);
      this.#elements.set(key, element);
      if (element === next) next = next.nextElementSibling;
      else this.#parent.insertBefore(element, next);
      update(element, item);
    }
  }
}
