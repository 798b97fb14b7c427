/** A backup catches up while clients keep writing large values (H7). */
import type { ExecutionContext } from 'ava';
import { Uploads } from '../../../src/node/connection/uploads.ts';
import { WINDOW } from '../../../src/node/replication/catch-up-uploads.ts';
import type { Seat } from '../../../src/testing/cluster/sim-cluster.ts';
import { textOf } from '../../../tools/simulate/worlds/load-phase.ts';
import { nodeOf } from '../support/coordination.ts';
import { type Setup, type StoredCluster, scenario } from '../support/stored-cluster.ts';

const MIB = 1024 * 1024;
const LARGE = 70_000;

function links(delayMs: number, bytesPerMs = 125_000, roomBytes = 4 * MIB): Setup {
  return { network: { quality: { delayMs, jitterMs: 0.1, bytesPerMs, tears: 0 }, roomBytes, giveUpMs: 15_000 } };
}

/** Clients that each overwrite one key, with the given sizes in turn, and at most once in `everyMs`. */
class Writers {
  /** The most that a node has held in values without an entry. */
  uploadedBytesMax = 0;
  writes = 0;
  readonly #c: StoredCluster;
  readonly #loops: Promise<string>[];
  #isRunning = true;

  constructor(c: StoredCluster, clients: number, sizes: readonly number[], everyMs: number) {
    this.#c = c;
    this.#loops = Array.from({ length: clients }, async (_, id) => {
      const { client } = c.sim.addClient({ timeoutMs: 20_000, failFast: false });
      await c.sleep((id * everyMs) / clients);
      let value = '';
      while (this.#isRunning) {
        this.writes += 1;
        value = textOf(this.writes, sizes[this.writes % sizes.length] as number);
        await Promise.all([client.put(`key ${id}`, value), c.sleep(everyMs)]);
        this.uploadedBytesMax = Math.max(this.uploadedBytesMax, uploadedBytes(c));
      }
      return value;
    });
  }

  /** Stops the clients, and checks their last values and that no upload remains. */
  async finish(t: ExecutionContext): Promise<void> {
    this.#isRunning = false;
    for (const [id, value] of (await Promise.all(this.#loops)).entries())
      t.true((await this.#c.client.get(`key ${id}`)) === value);
    await this.#c.sleep(40_000);
    t.is(uploadedBytes(this.#c), 0);
    t.deepEqual(this.#c.logged('protocol error'), []);
  }
}

function uploadedBytes({ seats }: StoredCluster): number {
  return Math.max(...seats.flatMap(({ node }) => node?.context.peers.map(({ uploads }) => uploads.bytes) ?? []));
}

function slotOf(c: StoredCluster, { address }: Seat): number {
  return c.map.members.findIndex((member) => member?.address === address);
}

function isInSync(c: StoredCluster, seat: Seat): boolean {
  return c.map.partitions[0]?.isr.includes(slotOf(c, seat)) === true;
}

function plainBackup(c: StoredCluster): Seat {
  return c.backups.find((seat) => !nodeOf(seat).context.control.isLeader) as Seat;
}

/** Pauses a backup until it has missed the writes of `missedMs`. */
async function leaveBehind(c: StoredCluster, missedMs = 1000): Promise<Seat> {
  const backup = plainBackup(c);
  await c.sleep(300);
  backup.process?.pause();
  await c.until(() => !isInSync(c, backup));
  await c.sleep(missedMs);
  backup.process?.resume();
  return backup;
}

async function rejoins(c: StoredCluster, backup: Seat, withinMs: number): Promise<boolean> {
  const dueMs = c.sim.world.nowMs + withinMs;
  await c.until(() => isInSync(c, backup) || c.sim.world.nowMs > dueMs);
  return isInSync(c, backup);
}

for (const [what, clients, sizes, everyMs] of [
  ['values of 70 kB', 8, [LARGE], 120],
  ['small and large values', 8, [LARGE, 10, 2 * LARGE], 120],
  ['values of 3 MiB', 2, [3 * MIB], 500],
] as const) {
  scenario(`H7: a paused backup rejoins from the log while ${what} keep arriving`, links(10), async (t, c) => {
    const writers = new Writers(c, clients, sizes, everyMs);
    const { catchUp } = nodeOf(c.primary).dataPlane;
    const { sent } = catchUp;
    t.true(await rejoins(c, await leaveBehind(c), 1500));
    t.is(catchUp.sent, sent);
    const largest = Math.max(...sizes);
    t.true(writers.uploadedBytesMax <= Math.min(WINDOW.values * largest, WINDOW.bytes) + clients * largest);
    await writers.finish(t);
  });
}

scenario(
  'H7: a restarted backup rejoins after its snapshot while large values keep arriving',
  links(10),
  async (t, c) => {
    for (let key = 0; key < 8; key += 1) await c.client.put(`old ${key}`, textOf(key, MIB));
    const backup = plainBackup(c);
    c.kill([backup]);
    await c.until(() => !isInSync(c, backup));
    const writers = new Writers(c, 8, [LARGE], 120);
    c.boot([backup]);
    t.true(await rejoins(c, backup, 4000));
    await writers.finish(t);
  },
);

scenario(
  'H7: a backup rejoins and stays in sync although large writes fill the links',
  links(2, 1000, 65_536),
  async (t, c) => {
    const writers = new Writers(c, 12, [200_000], 0);
    const backup = await leaveBehind(c, 5000);
    t.true(await rejoins(c, backup, 25_000));
    const { version } = c.map.partitions[0] ?? {};
    await c.sleep(10_000);
    t.is(c.map.partitions[0]?.version, version);
    await writers.finish(t);
  },
);

scenario(
  'H7: large writes continue if the backup that they are paced for stops',
  links(2, 1000, 65_536),
  async (t, c) => {
    const writers = new Writers(c, 2, [LARGE], 0);
    const backup = await leaveBehind(c, 5000);
    await c.sleep(2500);
    t.false(isInSync(c, backup));
    backup.process?.pause();
    const { writes } = writers;
    await c.sleep(3000);
    t.true(writers.writes > writes + 10);
    backup.process?.resume();
    await writers.finish(t);
  },
);

scenario(
  'H7: a nearly full backup receives only a share of its memory limit in advance',
  { ...links(10), memoryBytesMax: 16 * MIB },
  async (t, c) => {
    for (let key = 0; key < 10; key += 1) await c.client.put(`old ${key}`, textOf(key, MIB));
    const writers = new Writers(c, 4, [LARGE], 120);
    const backup = await leaveBehind(c);
    let mostBytes = 0;
    await c.until(() => {
      mostBytes = Math.max(mostBytes, uploadedBytes(c));
      return isInSync(c, backup);
    });
    t.true(mostBytes > 8 * LARGE && mostBytes <= 16 * MIB * WINDOW.share + 5 * LARGE, `${mostBytes} bytes`);
    await writers.finish(t);
  },
);

scenario('H7: a backup rejoins if the primary crashes while it sends values in advance', links(10), async (t, c) => {
  const writers = new Writers(c, 8, [LARGE], 120);
  const backup = await leaveBehind(c);
  await c.until(() => uploadedBytes(c) > 10 * LARGE);
  c.kill([c.primary]);
  t.true(await rejoins(c, backup, 5000));
  await writers.finish(t);
});

scenario('H7: a backup that rejects some of the uploads still rejoins', links(10), async (t, c) => {
  for (const peer of nodeOf(plainBackup(c)).context.peers) {
    let count = 0;
    Object.assign(peer, { uploads: new Uploads(64, () => ++count % 20 !== 0) });
  }
  const writers = new Writers(c, 4, [3 * LARGE], 150);
  t.true(await rejoins(c, await leaveBehind(c), 5000));
  await writers.finish(t);
});

scenario(
  'H7: a distant backup that is set aside keeps up with large values and delays none',
  links(1),
  async (t, c) => {
    const backup = plainBackup(c);
    for (const { host } of c.seats.filter((seat) => seat !== backup))
      for (const link of [c.sim.network.link(host, backup.host), c.sim.network.link(backup.host, host)])
        link.impairments = [{ roundTripMs: 200 }];
    await c.until(() => c.map.members[slotOf(c, backup)]?.aside !== undefined && !isInSync(c, backup));
    const writers = new Writers(c, 1, [LARGE], 40);
    await c.sleep(4000);
    t.true(writers.writes >= 99, `${writers.writes} writes`);
    t.true(nodeOf(c.primary).context.memory.retained.bytes < 20 * LARGE);
    await writers.finish(t);
  },
);

scenario('backups accept 100 concurrent large values at the first attempt', links(10), async (t, c) => {
  const { largeWrites } = nodeOf(c.primary).dataPlane;
  const uploaded = largeWrites.uploaded.bind(largeWrites);
  const errors: unknown[] = [];
  largeWrites.uploaded = (peer, upload, error) => {
    errors.push(error);
    uploaded(peer, upload, error);
  };
  const clients = Array.from({ length: 25 }, () => c.sim.addClient().client);
  await Promise.all(clients.map((client) => client.put('first', 'x')));
  await Promise.all(clients.flatMap((client) => [0, 1, 2, 3].map((id) => client.put(`${id}`, textOf(id, 4 * LARGE)))));
  t.deepEqual(errors, Array(200).fill(null));
});

scenario(
  'R19: small writes are not delayed by a large one that was in flight when a backup joined',
  links(2, 1000, 65_536),
  async (t, c) => {
    const backup = await leaveBehind(c);
    backup.process?.pause();
    const large = c.sim.addClient({ timeoutMs: 30_000 }).client.put('large', textOf(0, 3 * MIB));
    await c.until(() => nodeOf(c.primary).dataPlane.largeWrites.bytes > 0);
    backup.process?.resume();
    t.true(await rejoins(c, backup, 2500));
    while (await c.waits(large)) t.false(await c.waits(c.client.put('small', 'x')));
    t.true(isInSync(c, backup));
  },
);
