const CHECK_MS = 500;

/**
 * Our parent's pid. Read at startup, because the parent may exit while we install and build, which can take a minute.
 */
const PARENT = process.ppid;

/**
 * Calls `fn` once when the parent process has exited. This is needed because npm runs scripts through a shell. When npm
 * forwards a signal, the shell exits without passing it on to us.
 */
export function whenOrphaned(fn) {
  const timer = setInterval(() => {
    if (process.ppid === PARENT && isThere(PARENT)) return;
    clearInterval(timer);
    fn();
  }, CHECK_MS);
  timer.unref();
}

/** On Windows an orphan's ppid doesn't change, so we also check that the parent still exists. */
function isThere(pid) {
  try {
    return process.kill(pid, 0);
  } catch (error) {
    return error.code === 'EPERM';
  }
}
