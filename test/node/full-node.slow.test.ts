/** A real node at its memory limit: exports of large values and HTTP locks still work (H9). */
import test, { type ExecutionContext } from 'ava';
import type { Client } from '../../src/index.ts';
import { connect } from '../helpers/connect.ts';
import { readyNode } from '../helpers/node.ts';

const MIB = 1024 * 1024;

/** Returns a node with `large` values of 3 MiB that rejects further writes, and the number of its keys. */
async function fullNode(t: ExecutionContext, maxMemoryBytes: number, large: number) {
  const node = await readyNode(t, { maxMemoryBytes, partitions: 1 });
  const kv = await connect(node.address);
  t.teardown(() => kv.close());
  let keys = 0;
  for (; keys < large; keys += 1) await kv.put(`${keys}`, 'x'.repeat(3 * MIB));
  for (const bytes of [30_000, 1000, 10]) {
    const fill = async (): Promise<never> => {
      for (; ; keys += 1) await kv.put(`${keys}`, 'x'.repeat(bytes));
    };
    await t.throwsAsync(fill, { code: 'KV_OUT_OF_MEMORY' });
  }
  return { node, kv, keys };
}

async function countExported(kv: Client): Promise<number> {
  let count = 0;
  for await (const { rows } of kv.export()) count += rows;
  return count;
}

test.serial('concurrent exports from a node at its memory limit all complete', async (t) => {
  const { kv, keys } = await fullNode(t, 8 * MIB, 2);
  t.deepEqual(await Promise.all([1, 2, 3, 4].map(() => countExported(kv))), [keys, keys, keys, keys]);
});

test.serial('an export still includes the keys that are deleted while it runs', async (t) => {
  const { kv, keys } = await fullNode(t, 2 * MIB, 0);
  let count = 0;
  for await (const { rows } of kv.export({ pageRows: 10 })) {
    if (count === 0) for (let key = 40; key < 60; key += 1) await kv.delete(`${key}`);
    count += rows;
  }
  t.is(count, keys);
});

test.serial('a node at its memory limit can grant and release locks over HTTP repeatedly', async (t) => {
  const { node } = await fullNode(t, 256 * 1024, 0);
  // The reserves hold fewer than 100 locks at a time.
  for (let round = 0; round < 150; round += 1) {
    const url = `http://${node.address}/lock/job-${round}`;
    const granted = await fetch(url, { method: 'POST' });
    t.is(granted.status, 200);
    const { session } = (await granted.json()) as { session: string };
    const released = await fetch(url, { method: 'DELETE', headers: { 'Lock-Session': session } });
    await released.arrayBuffer();
    t.true(released.ok);
  }
});
