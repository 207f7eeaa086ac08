import { BEARER_TOKEN } from '../contract/http-api.js';
import { forgetToken, hasToken, useToken } from './call.js';
import { byId, set, setText } from './dom.js';

/** Asks for a token. */
export class TokenForm {
  readonly #form = byId('token-form');
  readonly #field = byId<HTMLInputElement>('token');

  constructor(onToken: () => void) {
    const forget = byId('forget');
    forget.hidden = !hasToken();
    forget.addEventListener('click', forgetToken);
    this.#field.addEventListener('input', () => this.#check());
    this.#form.addEventListener('submit', (event) => {
      event.preventDefault();
      useToken(this.#field.value.trim());
      this.#field.value = '';
      this.#field.focus();
      forget.hidden = false;
      onToken();
    });
  }

  show(isShown: boolean): void {
    const appears = isShown && this.#form.hidden;
    this.#form.hidden = !isShown;
    if (appears) this.#field.focus();
  }

  /** The field hides its text, so the user can't see what they have pasted. */
  #check(): void {
    const fault = faultIn(this.#field.value);
    this.#field.setCustomValidity(fault);
    set(this.#field, { 'aria-invalid': String(fault !== '') });
    setText(byId('token-fault'), fault);
  }
}

function faultIn(text: string): string {
  if (text === '' || BEARER_TOKEN.test(text.trim())) return '';
  if (/(^|[\s:"'])Bearer\s/i.test(text)) return 'Leave out "Bearer". Enter only the token that follows it.';
  return 'A token has only letters, digits and - . _ ~ + /, and may end in =.';
}
