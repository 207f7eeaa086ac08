import { pathToFileURL } from 'node:url';
import type { connect } from '../../../src/client/index.js';

export interface Release {
  readonly name: string;
  /** The path of its executable. */
  readonly program: string;
  /** From its JavaScript client. */
  readonly connect: typeof connect;
}

/** @param program the path of the release's `dist/node/cli/main.js` */
export async function loadRelease(name: string, program: string): Promise<Release> {
  const client: Pick<Release, 'connect'> = await import(new URL('../../client/index.js', pathToFileURL(program)).href);
  return { name, program, connect: client.connect };
}
