import { existsSync } from 'node:fs';
import { writeFile } from 'node:fs/promises';
import { variableText } from '../config/variables.js';
import { parseNodeUrl } from '../contract/http-api.js';
import { ownUrl } from '../node/own-url.js';
import { platformCode } from '../runtime/platform-code.js';
import { quoted, readTextFile, tryRead } from '../runtime/text.js';
import { usageError } from './errors.js';
import { type CliIo, say } from './io.js';

/**
 * Names a file in which `start` leaves the node's URL for `healthy`. A container's health check shares the node's
 * variables, but doesn't see its flags or the port that the system chose.
 */
const VARIABLE = 'REPRAM_URL_FILE';

/** Returns an `io` whose node writes the URL file once it listens. The node keeps running if that fails. */
export function writingUrlFile(io: CliIo): CliIo {
  const path = variableText(io.env, VARIABLE);
  if (!path) return io;
  const startNode: CliIo['startNode'] = async (config) => {
    const node = await io.startNode(config);
    await writeFile(path, `${ownUrl(config, node.port)}\n`).catch((error: unknown) => {
      const problem = `cannot write ${VARIABLE} ${quoted(path)}: ${platformCode(error)}`;
      void say(io, `warning: ${problem}; the health check may not find this node`);
    });
    return node;
  };
  // Spreading `io` would open stdin.
  return Object.assign(Object.create(io) as CliIo, { startNode });
}

/** Returns the URL that a node has left, or `undefined` if the variable or the file is missing. */
export function readUrlFile({ env }: CliIo): string | undefined {
  const path = variableText(env, VARIABLE);
  if (!path || !existsSync(path)) return undefined;
  const place = `${VARIABLE} ${quoted(path)}`;
  const text = tryRead(path, readTextFile, place);
  if (!text.ok) throw usageError(text.detail);
  const url = parseNodeUrl(text.value.trim());
  if (url === undefined) throw usageError(`${place} contains no URL; only the node should write it`);
  return url.origin;
}
