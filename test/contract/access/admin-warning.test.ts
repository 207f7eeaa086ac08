import { expect, test } from 'vitest';
import { RecordingLog } from '../../support/ports.js';
import { startTestNode } from '../support/test-node.js';

test.each([
  // `npm start` recognises the warning by its first words.
  [undefined, [expect.stringMatching(/^no admin token:.*set REPRAM_ADMIN_TOKEN/)]],
  ['0123456789abcdef', []],
])('a node warns at startup only if it has no admin token (token: %s)', async (adminToken, warnings) => {
  const log = new RecordingLog();
  const node = await startTestNode({ adminToken }, log);
  const logged = log.messages('warn');
  await node.stop();
  expect(logged).toEqual(warnings);
});
