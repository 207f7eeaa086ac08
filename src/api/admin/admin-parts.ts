import type { Core } from '../parts/core.js';
import type { RootRelay } from './root-relay.js';

/** What the admin routes share. */
export interface AdminParts {
  readonly core: Core;
  readonly relay: RootRelay;
  /** How long a migration's target may be down. */
  readonly abortAfterMs: number;
}
