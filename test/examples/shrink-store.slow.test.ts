/** Follows the manual's procedure for shrinking a SQLite store. */
import { execFileSync } from 'node:child_process';
import { existsSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { STORE_MODES, TestStore } from '../../tools/cluster/store.ts';
import { reservePort } from '../../tools/reserve-port.ts';
import { until } from '../../tools/until.ts';
import { connect } from '../helpers/connect.ts';
import { codeBlocks } from '../helpers/manual.ts';
import { needs } from '../helpers/needs.ts';
import { clusterFor } from '../helpers/process-cluster.ts';
import { keyval } from '../helpers/processes.ts';

const COMMAND = codeBlocks('docs/operations/store.md').find(({ code }) => code.includes('VACUUM'))?.code ?? '';
const WAIT_MS = 60_000;
const KEYS = 10_000;
/** The test writes 12 MB and retains 2 MB. The average row is small, because large rows bypass the change log. */
const KEPT_BYTES_MAX = 4_000_000;
const textOf = (index: number): string => `${index}`.padEnd(index % 100 === 0 ? 20_000 : 1000, 'v');
const keyOf = (index: number): string => `${index % 100 === 0 ? 'keep' : 'junk'}/${index}`;

for (const mode of STORE_MODES) {
  needs('sqlite3').serial(`the manual's steps shrink a store in ${mode} mode, and lose no key`, async (t) => {
    const store = await TestStore.prepare({ store: 'sqlite', mode, mergeBySize: true });
    const address = `127.0.0.1:${await reservePort()}`;
    const cluster = clusterFor(t, {
      addresses: [address],
      hasState: true,
      ownArgs: store.argsOf,
      args: ['--partitions', '4'],
    });
    await cluster.start();
    const node = cluster.node(0);
    const file = join(node.directory, 'keys.db');
    const listKeys = async (): Promise<unknown[]> => {
      await using kv = await connect(address);
      return await Array.fromAsync(kv.range({ prefix: '' }));
    };
    {
      await using kv = await connect(address);
      // The first batches of a partition can bypass the log.
      const fillsLog = async (): Promise<boolean> => {
        await Promise.all(Array.from({ length: KEYS }, (_, index) => kv.put(keyOf(index), textOf(index))));
        return store.hasChangeLog(cluster);
      };
      await until(fillsLog, { goal: 'the store has a log', timeoutMs: WAIT_MS });
      await kv.deletePrefix('junk/');
    }
    const expected = await listKeys();
    t.is(expected.length, KEYS / 100);
    const vacuumAndStart = async (): Promise<number> => {
      const { ino, uid, gid, mode: permissions } = statSync(file);
      execFileSync('sh', ['-c', COMMAND.replace('/var/lib/keyval/state/keys.db', '"$0"'), file]);
      const after = statSync(file);
      t.like(after, { ino, uid, gid, mode: permissions });
      await node.start();
      t.deepEqual(await listKeys(), expected);
      return after.size;
    };

    // Only `through` promises that a killed node has stored its last writes.
    await (mode === 'through' ? node.kill() : node.stop(WAIT_MS));
    t.is(existsSync(`${file}.journal`), mode === 'through');
    t.true(store.hasChangeLog(cluster));
    const unmergedBytes = await vacuumAndStart();

    t.like(await keyval(t, address, ['cluster', 'settings', 'store-merge=immediate']), { code: 0 });
    await until(() => !store.hasChangeLog(cluster), { goal: 'the log is merged', timeoutMs: WAIT_MS });
    await node.stop(WAIT_MS);
    const bytes = await vacuumAndStart();
    t.true(bytes < KEPT_BYTES_MAX, `${unmergedBytes} bytes became ${bytes}`);
  });
}
