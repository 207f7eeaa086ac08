// Finds the Python that the client's tests use.
import { spawnSync } from 'node:child_process';

/** Set PYTHON to test another version. */
export const PYTHON = process.env.PYTHON ?? 'python3';

export const NO_PYTHON =
  `The Python client was not tested: "${PYTHON}" is missing or older than 3.9. ` +
  'Install Python, or set PYTHON to its path.';

/**
 * @param {string} code
 * @returns {boolean}
 */
export function pythonSucceeds(code) {
  return spawnSync(PYTHON, ['-c', code], { stdio: 'ignore' }).status === 0;
}

/** @returns {boolean} */
export function isPythonUsable() {
  return pythonSucceeds('import sys; sys.exit(sys.version_info < (3, 9))');
}
