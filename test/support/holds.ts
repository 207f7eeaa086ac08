import { type Condition, IF_ABSENT } from '../../src/wire/conditional-change.js';

/** Creates a key that is held for its whole TTL, as with `hold=true`. */
export const HELD_IF_ABSENT: Condition = { ...IF_ABSENT, isLongHeld: true };
