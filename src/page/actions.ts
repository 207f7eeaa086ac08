import { printable } from '../basics/text.js';
import { failureText } from './changes.js';
import { button, byId, html, Keyed, set, setText } from './dom.js';
import { refreshAll } from './poll.js';

/** Something that the user can do. */
export interface Action {
  readonly verb: string;
  /** Such as `key "a"`. */
  readonly subject: string;
  /** Shown when the page asks for confirmation. Without it, the page doesn't ask. */
  readonly warning?: string;
  /** Shown while the action runs. */
  readonly pending?: string;
  /** Returns the outcome. */
  run(): Promise<string>;
}

const running = new Set<string>();

/**
 * Runs the action, unless it is already running. Each action gets its own line, so outcomes can't be mixed up.
 *
 * @returns false if the action didn't run, or threw
 */
export async function perform({ verb, subject, warning, pending = 'No answer yet…', run }: Action): Promise<boolean> {
  const title = `${verb} ${printable(subject)}`;
  if (running.has(title) || (warning !== undefined && !confirm(`${title}?\n\n${printable(warning)}`))) return false;
  running.add(title);
  const text = html('span', '', `${title}: ${pending}`);
  const line = html('li', 'pending', text);
  for (const ended of document.querySelectorAll('#outcomes li:not(.pending)')) ended.remove();
  byId('outcomes').append(line);
  try {
    setText(text, `${title}: ${await run()}`);
    line.className = '';
  } catch (error) {
    setText(text, `${title}: ${printable(failureText(error))}`);
    line.className = 'failed';
  }
  line.append(button('Close', () => line.remove()));
  running.delete(title);
  refreshAll();
  return line.className !== 'failed';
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
