import type { ReadOptions } from '../types.js';

const ANY_COPY = Symbol('any copy');

/** Makes a read use one node's own copy. Unlike a local call, it follows the client to a learned address. */
export function fromAnyCopy<Options extends ReadOptions>(options: Options): Options {
  return options.quorum ? options : { ...options, quorum: false, [ANY_COPY]: true };
}

export function takesAnyCopy(options: ReadOptions): boolean {
  return ANY_COPY in options;
}
