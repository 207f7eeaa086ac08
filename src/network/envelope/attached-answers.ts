// How an attached node answers a join request. Don't change these texts: joining nodes look for them.

/** With status 421, to its parent. */
export const ATTACHED_TO_YOU = 'Misdirected: this node is attached to you';
/** With status 403, to any other node. */
export const ATTACHED_ELSEWHERE = 'This node is attached to a parent and does not accept other nodes';
