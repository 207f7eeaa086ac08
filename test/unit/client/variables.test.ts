import { expect, onTestFinished, test, vi } from 'vitest';
import { connect } from '../../../src/client/index.js';
import { answerWith, asked, useScriptedFetch } from './scripted-fetch.js';

useScriptedFetch();

test.each([
  ['"http://a:1"', 'a:1'],
  [" 'a:1,b:2'\r", 'a:1'],
  ['""', 'localhost:8080'],
])('variables may keep the quotes of an env file: %j', async (url, host) => {
  vi.stubEnv('REPRAM_URL', url).stubEnv('REPRAM_CLIENT_TOKEN', '"token"');
  onTestFinished(() => void vi.unstubAllEnvs());
  answerWith(() => new Response('x'));
  const repram = connect();
  await repram.get('k');
  expect(asked.at(-1)).toMatchObject({ host, headers: { authorization: 'Bearer token' } });
  await repram.close();
});
