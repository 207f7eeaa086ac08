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
