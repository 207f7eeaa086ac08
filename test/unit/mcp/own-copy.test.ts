import { expect, test, vi } from 'vitest';
import type { Contact } from '../../../src/mcp/contact.js';
import { OwnCopy } from '../../../src/mcp/own-copy.js';
import type { ToolContext } from '../../../src/mcp/tool.js';

test("an offline listing keeps to the token's scope, and leaves other prefixes to the node", async () => {
  const contact = { cannotList: true, storedKeys: () => ['ada/1', 'payroll'] } as unknown as Contact;
  const notes = { keys: vi.fn(() => []) };
  const copy = new OwnCopy(contact, { notes, scope: { keys: ['ada/'], queues: [] } } as unknown as ToolContext);
  expect([await copy.keys(''), copy.isIncomplete]).toEqual([['ada/1'], true]);
  expect([await copy.keys('pay'), copy.isIncomplete]).toEqual([[], false]);
  expect(notes.keys).toHaveBeenCalledOnce();
});

test('an offline watch lists the keys once, and then reports only new keys within its prefix and scope', async () => {
  const storedKeys = vi.fn(() => ['ada/in/1']);
  const stop = vi.fn();
  const ended = new AbortController();
  const observeKeys = vi.fn<Contact['observeKeys']>(() => stop);
  const context = { scope: { keys: ['ada/in/'], queues: [] } } as unknown as ToolContext;
  const watch = new OwnCopy({ storedKeys, observeKeys } as unknown as Contact, context).watch('ada/', ended);
  expect((await watch.next()).value).toEqual({ kind: 'written', key: 'ada/in/1' });
  const next = watch.next();
  for (const key of ['payroll', 'ada/out', 'ada/in/2']) observeKeys.mock.calls[0]?.[0](key);
  expect((await next).value).toEqual({ kind: 'written', key: 'ada/in/2' });
  const last = watch.next();
  ended.abort();
  expect([(await last).done, storedKeys.mock.calls.length, stop.mock.calls.length]).toEqual([true, 1, 1]);
});
