import { printable } from '../basics/text.js';
import { Refusal, reasonOf } from './call.js';
import { button, byId, html, Keyed, set, setText } from './dom.js';
import { refreshAll } from './poll.js';

export const ACTION_MS = 30_000;

/** A change that the user can make. */
export interface Action {
  readonly verb: string;
  /** Such as `key "a"`. */
  readonly subject: string;
  /** Shown when the page asks for confirmation. Without it, the page doesn't ask. */
  readonly warning?: string;
  /** Returns the outcome, or throws as `ask` does. */
  run(signal: AbortSignal): Promise<string>;
}

const running = new Set<string>();

/** Runs the action, unless it is already running. Each action gets its own line, so outcomes can't be mixed up. */
export async function perform({ verb, subject, warning, run }: Action): Promise<void> {
  const title = `${verb} ${printable(subject)}`;
  if (running.has(title) || (warning !== undefined && !confirm(`${title}?\n\n${printable(warning)}`))) return;
  running.add(title);
  const text = html('span', '', `${title}: No answer yet…`);
  const line = html('li', 'pending', text);
  for (const ended of document.querySelectorAll('#outcomes li:not(.pending)')) ended.remove();
  byId('outcomes').append(line);
  try {
    setText(text, `${title}: ${await run(AbortSignal.timeout(ACTION_MS))}`);
    line.className = '';
  } catch (error) {
    const verdict = error instanceof Refusal ? 'Refused.' : 'It may or may not have taken effect.';
    setText(text, `${title}: ${verdict} ${reasonOf(error)}`);
    line.className = 'failed';
  }
  line.append(button('Close', () => line.remove()));
  running.delete(title);
  refreshAll();
}

/** Returns a function that shows a button for each action. A button keeps the focus across updates. */
export function actionButtons(parent: HTMLElement): (actions: readonly Action[]) => void {
  const buttons = new Keyed(parent, (verb) => html('button', '', verb));
  return (actions) =>
    buttons.show(
      actions,
      ({ verb }) => verb,
      (element, action) => {
        set(element, { 'aria-label': `${action.verb} ${action.subject}` });
        element.onclick = () => void perform(action);
      },
    );
}
