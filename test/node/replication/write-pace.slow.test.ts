/** A backup catches up with a partition that fills most of a node, while clients write as fast as they can (H7). */
import { scenario } from '../support/stored-cluster.ts';

const MIB = 1024 * 1024;
const LIMIT_BYTES = 16 * MIB;
const VALUE = 'x'.repeat(16_000);
const KEYS = 750;
const NETWORK = {
  quality: { delayMs: 0.2, jitterMs: 0, bytesPerMs: 30_000, tears: 0 },
  roomBytes: MIB,
  giveUpMs: 15_000,
};

for (const writes of ['puts', 'releases with values'])
  scenario(
    `H7: a backup that returns under many ${writes} catches up with one snapshot and delays no lock or ephemeral key`,
    { memoryBytesMax: LIMIT_BYTES, isObserved: false, network: NETWORK },
    async (t, c) => {
      const { world } = c.sim;
      world.noteBytes = () => undefined;
      const { client: locker } = c.sim.addClient({ timeoutMs: 20_000 });
      const [backup] = c.backups;
      Object.assign(c.primary.node?.context.memory.limits ?? {}, { buffers: LIMIT_BYTES / 4 });
      let written = 0;
      const writeWhile = async (isWanted: () => boolean): Promise<void> => {
        const write = async (): Promise<void> => {
          while (isWanted()) {
            const key = `key${(written++ * 7) % KEYS}`;
            if (writes === 'puts') await c.client.put(key, VALUE);
            else await (await c.client.lock(key, { fetch: false })).release({ value: VALUE });
          }
        };
        await Promise.all(Array.from({ length: 8 }, write));
      };
      const isBehind = (): boolean => c.map.partitions[0]?.isr.length !== 3;
      await writeWhile(() => written < KEYS);
      backup.process?.pause();
      await c.until(isBehind);
      await c.sleep(1000);
      await writeWhile(() => written < KEYS + 800);
      backup.process?.resume();
      const paces = c.primary.node?.context.primaries[0]?.paces ?? [];
      await c.until(() => paces.length > 0);
      const writing = writeWhile(() => paces.length > 0);
      let longestMs = 0;
      let peakBytes = 0;
      let wasPaced = false;
      while (isBehind()) {
        const startMs = world.nowMs;
        peakBytes = Math.max(peakBytes, backup.node?.context.memory.usedBytes ?? 0);
        wasPaced ||= paces.some((pace) => pace.isExceeded);
        await (await locker.lock('lock')).release();
        await (await locker.register('member', 'up')).close();
        longestMs = Math.max(longestMs, world.nowMs - startMs);
        await c.sleep(5);
      }
      await writing;
      t.true(wasPaced);
      t.true(peakBytes <= 1.25 * LIMIT_BYTES, `the backup used ${peakBytes} bytes (R21)`);
      t.true(longestMs < 100, `${longestMs} ms of simulated time`);
      t.deepEqual(c.logged('snapshot given up'), []);
      t.is(backup.node?.dataPlane.catchUp.receiver.installed, 1);
    },
  );

scenario(
  'H9: a backup that misses 8 MB of writes to a nearly full node catches up from the log',
  { memoryBytesMax: LIMIT_BYTES, isObserved: false, network: NETWORK },
  async (t, c) => {
    c.sim.world.noteBytes = () => undefined;
    const [backup] = c.backups;
    for (let key = 0; key < KEYS; key += 1) await c.client.put(`key${key}`, VALUE);
    backup.process?.pause();
    for (let key = 0; key < 500; key += 1) await c.client.put(`key${key}`, VALUE);
    await c.sleep(1000);
    t.is(c.map.partitions[0]?.isr.length, 2);
    backup.process?.resume();
    await c.until(() => c.map.partitions[0]?.isr.length === 3);
    await c.sleep(3000);
    t.is(backup.node?.dataPlane.catchUp.receiver.installed, 0);
    t.is(c.primary.node?.context.memory.reservedLogBytes, 0);
  },
);
