import { expect, onTestFinished, test } from 'vitest';
import { exchange } from '../../../scripts/live-wire-compat/http.js';
import { Recorder } from '../../../scripts/live-wire-compat/recorders/recorder.js';
import { SOPHOLETH } from '../../../scripts/live-wire-compat/wire/dialect.js';
import { loadRecordings, type Recording, SOPHOLETH_RECORDINGS } from '../../support/recordings.js';

/** The fake doesn't compare a peer's address with known addresses, because it keeps no table of peers. */
const NOT_FAKED = /rejected peer advertisement|origin \S+ is this node's own/;

async function openFake(id: string, secret: string): Promise<Recorder> {
  const fake = await Recorder.open({
    id,
    enclave: 'default',
    address: '127.0.0.1',
    dialect: SOPHOLETH,
    ...(secret !== '' && { secret }),
  });
  onTestFinished(() => fake.close());
  // The recorded addresses belong to nobody here.
  fake.conduct.pongs = false;
  fake.conduct.acknowledges = false;
  return fake;
}

function urlOf({ info }: Recorder): URL {
  return new URL(`http://${info.address}:${info.http_port}`);
}

async function statusFrom(fake: Recorder, { kind, request = '', reqHeaders = {}, response = '' }: Recording) {
  const isFull = response.includes('store capacity exceeded');
  fake.conduct.status = () => (isFull ? 500 : 200);
  const path = kind.slice('sent POST '.length);
  return (await exchange(urlOf(fake), { method: 'POST', path, headers: reqHeaders, body: request })).status;
}

test("the harness's fake Sopholeth peer answers the recorded requests as the real node did", async () => {
  const sink = await openFake('sink', '');
  const recorded: string[] = [];
  const faked: string[] = [];
  for (const name of SOPHOLETH_RECORDINGS) {
    const { secret, settings, records } = loadRecordings(name);
    const fake = await openFake(settings?.['NODE_ID'] ?? '', secret);
    for (const record of records) {
      const { kind, body = '', request = '', response = '', status } = record;
      if (kind.startsWith('recv POST') && body.includes('"PING"')) await fake.deliver(urlOf(sink), JSON.parse(body));
      if (!kind.startsWith('sent POST') || NOT_FAKED.test(response)) continue;
      const about = `${name}: ${request.slice(0, 200)}, answered with ${response.slice(0, 100)}`;
      recorded.push(`${status} ${about}`);
      faked.push(`${await statusFrom(fake, record)} ${about}`);
    }
    expect(fake.holds('no-room')).toBe(false);
  }
  expect(new Set(recorded.map((line) => line.slice(0, 3)))).toEqual(new Set(['200', '400', '403', '413', '500']));
  expect(faked).toEqual(recorded);
});
