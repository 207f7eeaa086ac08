import { MAX_MOVES } from '../contract/http-api.js';

/**
 * Sends a request, and sends it on to wherever each reply points, at most `MAX_MOVES` times. Returns the last reply.
 *
 * @param targetOf returns where to go next, or `undefined` if the reply is final
 * @param discard frees a reply that nobody will read
 */
export async function followRedirects<Place, Reply>(
  first: Place,
  send: (place: Place) => Promise<Reply>,
  targetOf: (place: Place, reply: Reply) => Place | undefined,
  discard?: (reply: Reply) => Promise<void> | undefined,
): Promise<Reply> {
  let place = first;
  for (let moves = 0; ; moves++) {
    const reply = await send(place);
    const target = moves < MAX_MOVES ? targetOf(place, reply) : undefined;
    if (target === undefined) return reply;
    await discard?.(reply);
    place = target;
  }
}
