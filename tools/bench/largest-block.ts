/** Measures the longest pause of three node processes while they commit the largest Redis blocks. */
import assert from 'node:assert/strict';
import { mkdtempDisposableSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { Redis } from 'ioredis';
import { startBuiltCluster } from '../cluster/cluster.ts';
import { currentMachine, machineText, table } from '../figures.ts';
import { loadBetween, probeArguments } from './loop-probe.ts';

/** The time for the backups to apply a block, and for the probes to record it. */
const SETTLE_MS = 300;

/** Sends each block to each node. @throws AssertionError if a block fails, a lock is lost or a node is suspected */
export async function measureLargestBlocks(port: number): Promise<void> {
  const keys = Array.from({ length: 10_000 }, (_, index) => `${index}`.padStart(100, 'k'));
  const sets = (count: number, bytes: number): string[][] =>
    keys.slice(0, count).map((key) => ['set', key, 'v'.repeat(bytes)]);
  const blocks = {
    'SET 10,000 × 420 bytes': sets(keys.length, 420),
    'DEL 10,000 keys': keys.map((key) => ['del', key]),
    'SET 200 × 20 KiB': sets(200, 20 * 1024),
    'SET 4 × 1 MiB': sets(4, 1024 * 1024),
  };
  using probes = mkdtempDisposableSync(join(tmpdir(), 'keyval-probes-'));
  await using cluster = await startBuiltCluster({ port, execArgv: probeArguments(probes.path) });
  await using kv = await cluster.connect();
  await using stack = new AsyncDisposableStack();
  const locks = await Promise.all(keys.slice(0, 100).map((key) => kv.lock(key)));
  const rows: string[][] = [];
  for (const address of cluster.endpoints) {
    const redis = stack.adopt(new Redis(`redis://${address}/1`), (one) => one.disconnect());
    for (const [name, commands] of Object.entries(blocks)) {
      const startMs = Date.now();
      // A watched block is never split.
      await redis.watch('unchanged');
      const replies = await redis.multi(commands).exec();
      const tookMs = Date.now() - startMs;
      assert.deepEqual(
        replies,
        commands.map(([command]) => [null, command === 'set' ? 'OK' : 1]),
      );
      await delay(SETTLE_MS);
      const { stallMs, stallCpuMs } = loadBetween(probes.path, startMs, Date.now());
      rows.push([name, address, ...[tookMs, stallMs, stallCpuMs].map((ms) => ms.toFixed(0))]);
    }
  }
  console.log(table(['block', 'sent to', 'duration, ms', 'longest pause, ms', 'in CPU time, ms'], rows));
  assert.deepEqual(
    ['member down', 'member slow', 'member set aside'].flatMap((event) => cluster.logged(event)),
    [],
  );
  assert.ok(!locks.some(({ signal }) => signal.aborted), 'a lock was lost');
  await Promise.all(locks.map((lock) => lock.release()));
  console.log(`No node was marked down or set aside, and no lock was lost.\n${machineText(currentMachine())}`);
}
