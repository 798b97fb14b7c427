/** A real node that is closed while its SQLite file is locked. The rules themselves are tested in node/durable/. */
import { copyFileSync, mkdirSync, mkdtempSync, readdirSync, rmSync, statSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { DatabaseSync } from 'node:sqlite';
import test, { type ExecutionContext } from 'ava';
import type { NodeOptions } from '../../src/index.ts';
import { startedNode } from '../helpers/node.ts';

const LARGE = 'v'.repeat(3_000_000);

/** Closes a node during an outage. Returns the options that start it again, its cluster id and its rescue file. */
async function closeDuringOutage(t: ExecutionContext, hasData: boolean) {
  t.timeout(240_000);
  const folder = mkdtempSync(join(tmpdir(), 'keyval-'));
  t.teardown(() => rmSync(folder, { recursive: true }));
  const file = join(folder, 'keys.db');
  const data = hasData ? join(folder, 'state') : null;
  const options: NodeOptions = {
    store: `sqlite:${file}`,
    storeMode: 'behind',
    partitions: 2,
    ...(data !== null && { data }),
  };
  const node = await startedNode(t, options);
  await node.ready();
  using database = new DatabaseSync(file, { timeout: 60_000 });
  {
    await using kv = await node.client({ timeoutMs: 60_000 });
    for (const key of ['deleted', 'overwritten']) await kv.put(key, 'old');
    const countRows = () => database.prepare('SELECT count(*) AS rows FROM keyval_keys').get()?.rows;
    while (countRows() !== 2) await new Promise((resolve) => setTimeout(resolve, 50));
    database.exec('BEGIN IMMEDIATE');
    await kv.delete('deleted');
    await kv.put('overwritten', LARGE);
  }
  await node.close();
  const rescueFolder = data ?? folder;
  const name = readdirSync(rescueFolder).find((one) => one.endsWith('.rescue')) ?? 'none';
  const rescueFile = join(rescueFolder, name);
  t.is(node.closeError?.code, 'KV_STORE');
  t.true(node.closeError?.message.includes(rescueFile));
  t.is(statSync(rescueFile).mode & 0o777, 0o600);
  const cluster = String(database.prepare('SELECT cluster FROM keyval_store').get()?.cluster);
  return { folder, options, cluster, name, rescueFile };
}

async function mustHaveRescuedWrites(t: ExecutionContext, options: NodeOptions): Promise<void> {
  const node = await startedNode(t, options);
  await node.ready();
  {
    await using kv = await node.client({ timeoutMs: 60_000 });
    t.true((await kv.get('overwritten')) === LARGE);
    t.falsy(await kv.get('deleted'));
  }
  await node.close();
  t.is(node.closeError, null);
}

test('a node that stops during a database outage saves its unstored writes to a file and recovers them on restart', async (t) => {
  const { options, rescueFile } = await closeDuringOutage(t, true);
  await mustHaveRescuedWrites(t, options);
  // The store has the writes now.
  rmSync(rescueFile, { force: true });
  await mustHaveRescuedWrites(t, options);
});

test('if a node without a state directory stops during a database outage, it saves its pending writes to a file beside the database', async (t) => {
  const { options, cluster } = await closeDuringOutage(t, false);
  await mustHaveRescuedWrites(t, { ...options, storeAdopt: cluster });
});

test('pending writes that a node saved to a file during a database outage are recovered even if the file is copied to a new state directory', async (t) => {
  const { folder, options, cluster, name, rescueFile } = await closeDuringOutage(t, true);
  const data = join(folder, 'new-state');
  mkdirSync(data);
  copyFileSync(rescueFile, join(data, name));
  await mustHaveRescuedWrites(t, { ...options, data, storeAdopt: cluster });
});
