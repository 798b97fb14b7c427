/**
 * Runs gets, puts and locks on a simulated client and three nodes. Messages and event-loop turns take no virtual time,
 * so no timer fires during a measurement, and heartbeats and other periodic work are not counted.
 */
import type { Client } from '../../src/client/client.ts';
import { defaultPartitionCount, defaultSettings } from '../../src/node/settings.ts';
import { SimCluster } from '../../src/testing/cluster/sim-cluster.ts';
import type { ClusterSettings } from '../../src/testing/cluster/swarm.ts';
import { SimEnd } from '../../src/testing/world/sim-connection.ts';
import { World } from '../../src/testing/world/world.ts';
import { type Counts, KINDS, type Report, zeroCounts } from './counts.ts';

export const REPEATS = 1024;
const VALUE = 'v'.repeat(64);
const LENGTH_BYTES = 4;

type Action = (client: Client, key: string) => Promise<unknown>;

const ACTIONS: Readonly<Record<string, Action>> = {
  put: (client, key) => client.put(key, VALUE),
  get: (client, key) => client.get(key),
  lock: async (client, key) => (await client.lock(`lock:${key}`)).release(),
};

const SETTINGS: ClusterSettings = {
  cluster: 'counts',
  nodes: 3,
  partitions: defaultPartitionCount(3),
  replicas: 3,
  secret: null,
  memoryBytesMax: 2 ** 30,
  connectionsMax: 1000,
  busyTurn: 4,
  timersLateMs: 0,
  diskStepMs: 0.05,
  isUpgraded: false,
  isCareful: false,
  expect: 0,
  clusterMap: defaultSettings,
  network: {
    quality: { delayMs: 0, jitterMs: 0, bytesPerMs: Number.POSITIVE_INFINITY, tears: 0 },
    roomBytes: 2 ** 20,
    giveUpMs: 5000,
  },
};

/**
 * Measures every workload. The instrumented code adds its calls and allocations to `tally`. `onWorkload` receives the
 * name of a workload when its measurement starts, and null when it ends.
 */
export async function measure(tally: Counts, onWorkload: (name: string | null) => void): Promise<Report> {
  countWrites(tally);
  const world = new World(1);
  const ignore = (): void => undefined;
  const cluster = new SimCluster(world, SETTINGS, { started: ignore, ended: ignore, nodeError: ignore });
  cluster.startAll();
  await world.run(30_000, () => cluster.serving);
  const { client, process: clientProcess } = cluster.addClient();
  for (const process of cluster.processes) process.timers.atTurnEnd = (run) => void world.schedule(process, 0, run);
  await world.run(2000);

  const report: Report = {};
  for (const [operation, action] of Object.entries(ACTIONS)) {
    for (const loops of [1, 64]) {
      const name = `${operation}, ${loops === 1 ? '1 loop' : `${loops} loops`}`;
      await repeat(action, loops, 1000); // This attaches the session and grows the buffers.
      onWorkload(name);
      for (const [side, counts] of Object.entries(await repeat(action, loops, 0))) {
        for (const kind of KINDS) counts[kind] = Number((counts[kind] / REPEATS).toFixed(3));
        report[`${name}, ${side}`] = counts;
      }
      onWorkload(null);
    }
  }
  return report;

  /** Returns the total counts of `REPEATS` actions. Throws unless they succeed within `forMs` of virtual time. */
  async function repeat(action: Action, loops: number, forMs: number): Promise<Report> {
    const totals = { client: zeroCounts(), nodes: zeroCounts() };
    Object.assign(tally, zeroCounts());
    world.afterStep = (process): void => {
      for (const kind of KINDS) totals[process === clientProcess ? 'client' : 'nodes'][kind] += tally[kind];
      Object.assign(tally, zeroCounts());
    };
    let done = 0;
    const loop = async (first: number): Promise<void> => {
      for (let index = first; index < REPEATS; index += loops) {
        await action(client, `key:${String(index).padStart(12, '0')}`);
        done += 1;
      }
    };
    world.schedule(clientProcess, 0, () => {
      for (let first = 0; first < loops; first += 1) void loop(first);
    });
    await world.run(forMs);
    // Backups apply entries in groups (R27), so part of their work would otherwise follow the measurement.
    for (const { node, process } of cluster.seats)
      for (const backup of node?.context.backups ?? [])
        world.schedule(process, 0, () => backup?.replica.applyDeferred());
    await world.run(0);
    if (world.breach !== null) throw new Error(world.breach.text);
    if (done < REPEATS) throw new Error(`only ${done} of ${REPEATS} operations ended in ${forMs} ms of virtual time`);
    return totals;
  }
}

/** Makes every simulated socket count its writes and their frames. These workloads never split a frame. */
function countWrites(tally: Counts): void {
  const { write } = SimEnd.prototype;
  SimEnd.prototype.write = function (this: SimEnd, bytes: Uint8Array): boolean {
    const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.length);
    tally.writes += 1;
    for (let at = 0; at < bytes.length; at += LENGTH_BYTES + view.getUint32(at)) tally.frames += 1;
    return write.call(this, bytes);
  };
}
