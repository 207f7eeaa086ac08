import type { CliIo } from '../io.js';

const PERIOD_MS = 500;
const ERASE_LINE = '\r\u001b[K';

/** While `work` runs, keeps `text` up to date on the terminal's last line. Prints nothing to a pipe. */
export async function withStatusLine<T>({ stderr }: CliIo, text: () => string, work: () => Promise<T>): Promise<T> {
  if (!stderr.isTty) return work();
  let isShown = false;
  const timer = setInterval(() => {
    isShown = true;
    void stderr.write(ERASE_LINE + text());
  }, PERIOD_MS);
  try {
    return await work();
  } finally {
    clearInterval(timer);
    if (isShown) await stderr.write(ERASE_LINE);
  }
}
