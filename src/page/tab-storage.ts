// What the page remembers across a reload, until the tab closes. `sessionStorage` throws if the browser blocks site data.
import { orElse } from '../basics/error.js';

const VIEW_NAMES = ['key', 'key-prefix', 'lock-prefix', 'queue', 'queue-prefix'] as const;

type ViewName = (typeof VIEW_NAMES)[number];
type Name = ViewName | 'token';

/** Returns an empty text if nothing is stored. */
export function recall(name: Name): string {
  return orElse(() => sessionStorage.getItem(`repram-${name}`), null) ?? '';
}

export function remember(name: Name, text: string): void {
  orElse(() => sessionStorage.setItem(`repram-${name}`, text), undefined);
}

/** Reloads the page, so that nothing that the token could read stays in it. */
export function reloadWithoutData(): void {
  for (const name of VIEW_NAMES) remember(name, '');
  location.reload();
}

/** Restores the field's text, and remembers its changes. */
export function rememberField(name: ViewName, field: HTMLInputElement): HTMLInputElement {
  field.value = recall(name);
  field.addEventListener('input', () => remember(name, field.value));
  return field;
}
