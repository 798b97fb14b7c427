/** Simulated clusters whose arenas fill up before they reach --max-memory (H9). */
import { memoryProblems, type UpNode } from '../../src/client/admin/health.ts';
import type { KeyvalError } from '../../src/errors.ts';
import { metricsText } from '../../src/node/admin/metrics-text.ts';
import { nodeStatus } from '../../src/node/admin/status.ts';
import { cacheWith, evictedKeys, flood, HOUR_MS, keysOf, MIB } from './eviction/support.ts';
import { nodeOf } from './support/coordination.ts';
import { LOCAL_BEHIND, type Setup, type StoredCluster, scenario } from './support/stored-cluster.ts';

const ARENA_BYTES = 32 * MIB;
const VALUE = 'v'.repeat(16_000);
/** The number of keys with `VALUE` that would use every chunk. */
const KEYS_MAX = ARENA_BYTES / 16_384;
const ARENA_FULL = {
  code: 'KV_OUT_OF_MEMORY',
  message: /has reached its fixed capacity for keys and small values; delete keys or add nodes/,
} as const;

function withSmallArenas(setup: Setup = {}): Setup {
  const prepare = (c: StoredCluster): void => {
    for (const seat of c.seats) seat.arenaBytes = ARENA_BYTES;
  };
  return { isObserved: false, prepare, ...setup };
}

/** Writes up to `count` keys in concurrent loops, each of which ends at its first rejection. Returns those written. */
async function fill(c: StoredCluster, count = 2 * KEYS_MAX, loops = 16): Promise<string[]> {
  const written: string[] = [];
  let next = 0;
  const loop = async (): Promise<void> => {
    while (next < count) {
      const key = `key/${next++}`;
      await c.client.put(key, VALUE);
      written.push(key);
    }
  };
  const onRejected = (error: KeyvalError): void => {
    if (error.code !== 'KV_OUT_OF_MEMORY') throw error;
  };
  await Promise.all(Array.from({ length: loops }, () => loop().catch(onRejected)));
  await c.sleep(500);
  return written;
}

for (const memoryBytesMax of [0, 256 * MIB])
  scenario(
    `with --max-memory ${memoryBytesMax}, a burst fills the arena, locks still work, and deletes make it writable again`,
    withSmallArenas({ memoryBytesMax, partitions: 4 }),
    async (t, c) => {
      const keys = await fill(c, 2 * KEYS_MAX, 1024);
      t.true(keys.length > 0.75 * KEYS_MAX);
      await t.throwsAsync(c.client.put('more', VALUE), ARENA_FULL);
      await t.throwsAsync(c.client.put('large', 'v'.repeat(MIB)), ARENA_FULL);
      const node = nodeOf(c.primary);
      const [problem] = memoryProblems(nodeStatus(node) as unknown as UpNode);
      t.regex(problem?.text ?? '', /uses (99|10\d) % of its fixed capacity for keys and small values and is full/);
      t.regex(c.obstacle, ARENA_FULL.message);
      t.regex(metricsText(node), /^keyval_memory_full 1$/m);
      t.regex(metricsText(node), /^keyval_memory_arena_ratio (0\.99|1)/m);

      const { client } = c.sim.addClient({ timeoutMs: 20_000 });
      await (await client.lock('job')).release();
      // Scattered deletes empty no chunk.
      await Promise.all(keys.filter((_, index) => index % 8 === 0).map((key) => client.delete(key)));
      await c.sleep(500);
      await t.notThrowsAsync(client.put('more', VALUE));
      t.is(node.memoryReport.state, 'high');
    },
  );

scenario('large values do not count against the arena', withSmallArenas({ nodes: 1, replicas: 1 }), async (t, c) => {
  await flood(c, 1.5 * ARENA_BYTES, { valueBytes: MIB, loops: 1 });
  t.is(nodeOf(c.primary).memoryReport.state, 'ok');
});

scenario(
  'locks are rejected before they exhaust the arena of a node without a memory limit',
  withSmallArenas({ nodes: 1, replicas: 1 }),
  async (t, c) => {
    const lockAll = async (): Promise<void> => {
      for (let index = 0; index <= KEYS_MAX; index += 1) await c.client.lock(`${index}${VALUE}`, { waitMs: 0 });
    };
    await t.throwsAsync(lockAll(), ARENA_FULL);
  },
);

scenario('a primary rejects writes when only the arena of a backup is full', { isObserved: false }, async (t, c) => {
  const [backup] = c.backups;
  await c.stop([backup]);
  backup.arenaBytes = ARENA_BYTES;
  await c.start();
  await c.until(() => c.map.partitions[0]?.isr.length === 3);
  await c.sleep(5000);
  t.not(c.primary, backup);
  // The primary learns of a full backup from a heartbeat, and this arena has only 4 MiB of reserves.
  const writeAll = async (): Promise<void> => {
    for (let index = 0; index <= KEYS_MAX; index += 1) await Promise.all([c.client.put(`${index}`, VALUE), c.sleep(2)]);
  };
  await t.throwsAsync(writeAll(), ARENA_FULL);
  t.true(nodeOf(backup).context.memory.full);
  t.false(nodeOf(c.primary).context.memory.full);
});

scenario(
  'a restarted node receives a snapshot that fills its arena, and rejects one that exceeds it',
  withSmallArenas(),
  async (t, c) => {
    const keys = await fill(c);
    const [backup] = c.backups;
    await c.stop([backup]);
    await c.start();
    await c.until(() => nodeOf(backup).context.replicas[0]?.state.keys.size === keys.length);
    await c.stop([backup]);
    backup.arenaBytes = ARENA_BYTES / 2;
    c.boot();
    await c.until(() => backup.node?.memoryReport.copyObstacles().length === 1);
    t.regex(nodeOf(backup).memoryReport.copyObstacles().join(), ARENA_FULL.message);
  },
);

scenario(
  'a node loads a store that fills its arena, and reports one that exceeds it',
  withSmallArenas({ nodes: 1, replicas: 1, store: LOCAL_BEHIND }),
  async (t, c) => {
    const keys = await fill(c);
    await c.stored();
    await c.killAndStart();
    t.is(nodeOf(c.primary).context.replicas[0]?.state.keys.size, keys.length);
    c.kill();
    for (const seat of c.seats) seat.arenaBytes = ARENA_BYTES / 2;
    c.boot();
    await c.until(() => c.sim.world.trace.lines.slice(-50).some((line) => line.includes('does not fit into')));
    t.regex(c.sim.world.trace.lines.findLast((line) => line.includes('does not fit into')) ?? '', ARENA_FULL.message);
  },
);

for (const [eviction, memoryBytesMax] of [
  ['lru', 0],
  ['ttl', 256 * MIB],
] as const)
  scenario(
    `with eviction=${eviction} and --max-memory ${memoryBytesMax}, a cache evicts from its arena while the values change size`,
    withSmallArenas({ ...cacheWith(eviction), memoryBytesMax, nodes: 1, replicas: 1 }),
    async (t, c) => {
      // Keys without a TTL remain in every chunk of the first size, so only compaction can free those chunks.
      for (let index = 0; index < KEYS_MAX; index += 1)
        await c.client.put(`first/${index}`, VALUE, index % 8 === 0 ? {} : { ttlMs: HOUR_MS });
      await flood(c, ARENA_BYTES, { valueBytes: 30_000 });
      t.true(evictedKeys(c) > 0);
      t.true((await keysOf(c, 'cache/')).length > 400);
      t.is(nodeOf(c.primary).memoryReport.state, 'ok');
    },
  );

scenario(
  'a cache rejects writes when keys without a TTL have filled its arena',
  withSmallArenas({ ...cacheWith('lru'), memoryBytesMax: 0, nodes: 1, replicas: 1 }),
  async (t, c) => {
    await fill(c);
    await t.throwsAsync(c.client.put('more', VALUE), ARENA_FULL);
  },
);
