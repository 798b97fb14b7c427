/**
 * Tests that with `--concurrency 1` the last line for a key wins, both in batches and when the
 * cluster rejects them.
 */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import test from 'ava';
import type { ChunkOutcome } from '../../../src/cli/bulk/chunk-loader.ts';
import { OrderedLoader } from '../../../src/cli/bulk/ordered-loader.ts';
import type { BytesClient } from '../../../src/cli/shared/connection.ts';
import { connect } from '../../helpers/connect.ts';
import { readyNode } from '../../helpers/node.ts';
import { folderFor } from '../../helpers/notes.ts';
import { PASSWORD, usersText } from '../../helpers/users.ts';

const row = (key: string, value: string): string => JSON.stringify({ key, value });

function load(client: BytesClient, lines: readonly string[]): Promise<ChunkOutcome> {
  const text = Buffer.from(lines.map((line) => `${line}\n`).join(''));
  const loader = new OrderedLoader(client, {
    timeoutMs: 20_000,
    retryForMs: 0,
    signal: new AbortController().signal,
  });
  return loader.load({ text, firstLine: 11, lines: lines.length, end: text.length, long: false });
}

test('if an import has several lines for one key, the last one wins, even across batches', async (t) => {
  await using client = await connect((await readyNode(t, { partitions: 1 })).address, { codec: 'buffer' });
  const before = await client.put('marker', Buffer.alloc(0));
  const lines = Array.from({ length: 600 }, (_, at) => row(`k${at % 3}`, `${at}`));
  const outcome = await load(client, [...lines, row('k0', 'v'.repeat(100_000)), 'wrong', row('k0', 'last')]);
  t.is(outcome.rows, 602);
  t.like(outcome.failures, [{ line: 612, code: 'KV_BAD_REQUEST' }]);
  const values = await client.getMany(['k0', 'k1', 'k2']);
  t.deepEqual(
    values.map((value) => Buffer.from(value ?? []).toString()),
    ['last', '598', '599'],
  );
  t.is(await client.put('marker', Buffer.alloc(0)), before + 6n);
});

test('if the user may not write one key of an import batch, the error names that key and the row before it is still stored', async (t) => {
  const users = join(folderFor(t), 'users.json');
  writeFileSync(users, usersText([{ name: 'ada', write: ['a'], read: ['a'] }]), { mode: 0o600 });
  const { address } = await readyNode(t, { users, secret: 's', partitions: 1 });
  await using client = await connect(address, { codec: 'buffer', user: 'ada', password: PASSWORD });
  await t.throwsAsync(load(client, [row('a', '1'), row('b', '2')]), { code: 'KV_FORBIDDEN', message: /for 'b'/ });
  t.not(await client.get('a'), null);
});
