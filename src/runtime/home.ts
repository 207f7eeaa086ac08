import { homedir } from 'node:os';
import { orElse } from '../basics/error.js';

/** Returns '' if the user has no home directory. A container may run with a user id that has no account. */
export function homeOfUser(): string {
  return orElse(homedir, '');
}
