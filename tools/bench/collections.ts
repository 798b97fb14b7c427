/** `npm run bench -- collections`: the CPU time and the disk bytes of an edit, by the size of its collection. */
import { tmpdir } from 'node:os';
import { setTimeout as delay } from 'node:timers/promises';
import { Redis } from 'ioredis';
import { runLoops } from '../load.ts';
import { decimal, integer, runTool, someOf, text } from '../options.ts';
import { diskBytesWritten, threadsCpuMs } from '../proc.ts';
import { alternate } from './sampling.ts';
import { type Comparison, type Group, type Measurement, measureGroups, type Settings } from './store/comparison.ts';
import { DataSet } from './store/data-set.ts';
import { KeyvalCluster, prepareRun } from './store/systems.ts';

const KILOBYTES = [1, 8, 60, 1000] as const;
const MEMBER_BYTES = 50;
/** The approximate size of a member with its length and its score or value. */
const ELEMENT_BYTES = 60;
const WARM_UP_ROUNDS = 3;
const STORED_EDIT_INTERVAL_MS = 10;
const REFERENCE = 'SETRANGE, 1 KB';

type Edit = () => Promise<unknown>;

/** Returns a function that picks the nodes in turn, so that most edits arrive at a backup. */
function connectAll(stack: AsyncDisposableStack, { endpoints }: KeyvalCluster): () => Redis {
  const clients = endpoints.map((address) => stack.adopt(new Redis(`redis://${address}/1`), (one) => one.disconnect()));
  let turn = 0;
  return () => clients[turn++ % clients.length] as Redis;
}

/** Creates a collection, and returns a function that gives a random member a new value or score. */
async function createCollection(nextClient: () => Redis, command: 'HSET' | 'ZADD', kilobytes: number): Promise<Edit> {
  const key = `${command}:${kilobytes}`;
  const length = Math.floor((1000 * kilobytes) / ELEMENT_BYTES);
  let version = 10_000_000;
  const pairAt = (index: number): string[] => {
    const pair = [`${index}`.padStart(MEMBER_BYTES, 'm'), `${version++}`];
    return command === 'HSET' ? pair : pair.reverse();
  };
  await nextClient().call(command, [key, ...Array.from({ length }, (_, index) => pairAt(index)).flat()]);
  return () => nextClient().call(command, [key, ...pairAt(Math.floor(Math.random() * length))]);
}

/**
 * Compares the CPU time of edits. It sends one at a time, because a batch would share the cost of the collection among
 * its edits.
 */
async function compareCpuTimes({ folder, port, rounds, roundMs }: Settings): Promise<Comparison[]> {
  await using stack = new AsyncDisposableStack();
  const cluster = stack.use(await KeyvalCluster.open({ nodes: 3, store: 'none', folder, port }));
  const nextClient = connectAll(stack, cluster);
  const microsOf = (edit: Edit) => async (): Promise<number> => {
    const cpuMs = threadsCpuMs(cluster.pids);
    const count = await runLoops({ loops: 1, durationMs: roundMs }, edit);
    return (1000 * (threadsCpuMs(cluster.pids) - cpuMs)) / count;
  };
  const cases: Record<string, () => Promise<number>> = {
    [REFERENCE]: microsOf(() => nextClient().setrange('string', 980, `${Math.random()}`)),
  };
  for (const command of ['HSET', 'ZADD'] as const)
    for (const kilobytes of KILOBYTES)
      cases[`${command}, ${kilobytes} KB`] = microsOf(await createCollection(nextClient, command, kilobytes));
  await alternate(WARM_UP_ROUNDS, cases);
  const { [REFERENCE]: reference = [], ...edits } = await alternate(rounds, cases);
  return Object.entries(edits).map(([name, micros]) => [`${name}: nodes' CPU µs`, micros, REFERENCE, reference]);
}

/** Edits one hash for the duration of all rounds, and counts the bytes until the stores have merged the changes. */
async function measureDiskBytes({ folder, port, rounds, roundMs }: Settings): Promise<Measurement[]> {
  const rows: Measurement[] = [];
  for (const store of ['behind', 'through'] as const) {
    await using stack = new AsyncDisposableStack();
    const cluster = stack.use(await KeyvalCluster.open({ nodes: 3, store, folder, port }));
    const nextClient = connectAll(stack, cluster);
    for (const kilobytes of KILOBYTES) {
      const edit = await createCollection(nextClient, 'HSET', kilobytes);
      await cluster.untilStored();
      const before = diskBytesWritten(cluster.pids);
      const limits = { loops: 1, durationMs: rounds * roundMs };
      const count = await runLoops(limits, () => Promise.all([edit(), delay(STORED_EDIT_INTERVAL_MS)]));
      await cluster.untilStored();
      const perNode = (diskBytesWritten(cluster.pids) - before) / cluster.pids.length;
      rows.push({ measure: `${store}, ${kilobytes} KB: disk bytes per edit and node`, figures: [perNode / count] });
    }
  }
  return rows;
}

const GROUPS: Readonly<Record<string, Group<Settings>>> = {
  cpu: { run: compareCpuTimes },
  disk: { run: measureDiskBytes },
};

await runTool(
  {
    name: 'bench -- collections',
    about: 'Measures the cost of an edit by the size of its Redis collection.',
    options: {
      groups: someOf('the measurements to run', Object.keys(GROUPS)),
      rounds: integer('the number of rounds', 7),
      seconds: decimal('the duration of a round', 0.5, 600),
      folder: text('where to create temporary files', tmpdir()),
      port: integer('the first port to try', 26_880, 1, 65_000),
    },
  },
  async ({ groups, rounds, seconds, folder: parentFolder, port }) => {
    const folder = prepareRun(parentFolder);
    const settings = { data: new DataSet(0, folder), folder, port, rounds, roundMs: seconds * 1000 };
    const title = 'Edits of collections on three nodes. With SQLite, there are at most 100 edits a second.';
    await measureGroups(GROUPS, groups, settings, title);
    return 0;
  },
);
