// What a member knows about its own address, as a pure state machine. `MemberAddress` runs it.
//
// | state          | event               | next state                          |
// | -------------- | ------------------- | ----------------------------------- |
// | working        | left-interfaces     | gone                                |
// | gone           | found-on-interfaces | working                             |
// | working, gone  | check-failed        | failing                             |
// | failing        | check-failed        | failing, since the first failure    |
// | failing        | left-interfaces     | failing, with `isGone`              |
// | failing        | found-on-interfaces | failing, without `isGone`           |
// | gone, failing  | reached             | working                             |
//
// Say laptop L moves to another network. Its address leaves the interfaces, so it is `gone`. L asks its peers to dial
// its other addresses. If one works, L moves there and is `working` again. If a firewall blocks them all, L is `failing`.

/**
 * - `working`: nothing shows that the address is wrong. That is also so if no peer answers, as in a partition.
 * - `gone`: this machine no longer has the address.
 * - `failing`: peers ran a check, and couldn't dial this node at any address that it may use.
 */
export type AddressState = { readonly name: 'working' } | { readonly name: 'gone' } | Failing;

export interface Failing {
  readonly name: 'failing';
  /** The monotonic time at which the first failed check started. */
  readonly sinceMs: number;
  /** From the latest check. See `CheckResult`. */
  readonly works: string | undefined;
  readonly isGone: boolean;
}

export type AddressEvent =
  | { readonly kind: 'left-interfaces' }
  | { readonly kind: 'found-on-interfaces' }
  | { readonly kind: 'check-failed'; readonly askedMs: number; readonly works: string | undefined }
  /** A peer has reached this node at its address, with a PING or in a check. */
  | { readonly kind: 'reached' };

export const WORKING: AddressState = { name: 'working' };
const GONE: AddressState = { name: 'gone' };

export function nextAddressState(state: AddressState, event: AddressEvent): AddressState {
  switch (event.kind) {
    case 'left-interfaces':
      return state.name === 'failing' ? { ...state, isGone: true } : GONE;
    case 'found-on-interfaces':
      return state.name === 'failing' ? { ...state, isGone: false } : WORKING;
    case 'check-failed': {
      const sinceMs = state.name === 'failing' ? state.sinceMs : event.askedMs;
      return { name: 'failing', sinceMs, works: event.works, isGone: isAddressGone(state) };
    }
    case 'reached':
      return WORKING;
  }
}

export function isAddressGone(state: AddressState): boolean {
  return state.name === 'failing' ? state.isGone : state.name === 'gone';
}
