import { expect, test } from 'vitest';
import { namedAddresses } from '../../../../src/network/http/forwarding.js';

test.each([
  [{}, []],
  [{ 'x-forwarded-for': '192.0.2.1, unknown,,10.0.0.1:80 10.0.0.2' }, ['10.0.0.2', '10.0.0.1', '192.0.2.1']],
  [{ 'x-forwarded-for': '"2001:db8::1", 2001:db8:1:2:3:4:5:6:51234' }, ['2001:db8:1:2:3:4:5:6', '2001:db8::1']],
  [{ 'x-real-ip': '192.0.2.1', 'x-forwarded-for': '10.0.0.1' }, ['10.0.0.1', '192.0.2.1']],
  [{ forwarded: 'For="[2001:db8::1]:443";proto=https;by=10.0.0.1, for=_hidden' }, ['10.0.0.1', '2001:db8::1']],
  [{ forwarded: 'for="192.0.2.1:_port";host=192.0.2.2' }, ['192.0.2.1']],
  [{ forwarded: 'for="unclosed, for=192.0.2.1' }, ['192.0.2.1']],
  [{ forwarded: 'for=unknown', 'x-real-ip': 'unix:', 'x-forwarded-for': '' }, []],
])('the headers %j name %j', (headers, addresses) => {
  expect(namedAddresses(headers)).toEqual(addresses);
});
