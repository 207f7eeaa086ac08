import { expect, test } from 'vitest';
import { Refused } from '../../../src/client/errors.js';
import type { ToolContext } from '../../../src/mcp/tool.js';
import { TOOLS } from '../../../src/mcp/tools.js';

test('a note that the node has stored is unconfirmed if its repeat meets a lock', async () => {
  const put = async (_key: string, _data: string, { quorum }: { quorum?: boolean }) => {
    if (quorum === false) return { ttl: 60, quorum };
    throw new Refused('Nothing was changed: the key is a lock', 409, 'key_is_lock');
  };
  const context = { notes: { put }, acceptsUnconfirmed: () => false } as unknown as ToolContext;
  await expect(TOOLS['repram_store'].run({ key: 'k', data: 'x', ttl_seconds: 60 }, context)).rejects.toMatchObject({
    code: 'unconfirmed',
    message: expect.not.stringMatching(/nothing was changed/i),
  });
});
