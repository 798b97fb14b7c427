/** The two clusters on which an application's story can run, behind one interface. */
import type { Client } from '../../../src/client/client.ts';
import type { testCluster } from '../../../src/testing/index.ts';
import type { Source } from '../story/source.ts';
import { settingsOf } from '../story/stage.ts';
import { drawStory } from '../story/story.ts';

export interface Stage {
  readonly nowMs: number;
  readonly memoryBytes: number;
  connect(): Promise<Client>;
  crash(client: Client): void;
  sleep(ms: number): Promise<void>;
  /** Cuts all clients off from the cluster for `ms`. */
  interrupt(ms: number): Promise<void>;
}

/** The smallest limit that a node accepts. Its reserves allow a few thousand watches. */
const LIMIT_BYTES = 16 * 2 ** 20;
const STORY_MS_MAX = 3_600_000;

/** Plays `script` on a simulated node. Rejects if the simulation breaks, or the script does not end. */
export async function onSimulator<T>(source: Source, seed: number, script: (stage: Stage) => Promise<T>): Promise<T> {
  const world = new source.World(seed, { trace: false });
  const single = { ...drawStory(0), layout: '-', partitions: 1, replicas: 1, store: null, roundTripMs: 0.5 };
  const settings = { ...settingsOf(single, source), memoryBytesMax: LIMIT_BYTES };
  const ignore = (): void => undefined;
  const cluster = new source.SimCluster(world, settings, { started: ignore, ended: ignore, nodeError: ignore });
  const sleep = (ms: number): Promise<void> => new Promise((resolve) => void world.schedule(null, ms, resolve));
  const changeLinks = (change: 'cut' | 'heal'): void => {
    for (const { host } of cluster.seats)
      for (const { process } of cluster.clients) {
        cluster.network[change](host, process.name);
        cluster.network[change](process.name, host);
      }
  };
  const stage: Stage = {
    get nowMs() {
      return world.nowMs;
    },
    get memoryBytes() {
      return cluster.seats[0]?.node?.context.memory.usedBytes ?? 0;
    },
    connect: async () => cluster.addClient().client,
    crash: (client) =>
      cluster.crashClient(
        cluster.clients.findIndex((one) => one.client === client),
        false,
      ),
    sleep,
    async interrupt(ms) {
      changeLinks('cut');
      await sleep(ms);
      changeLinks('heal');
    },
  };
  cluster.startAll();
  await world.run(STORY_MS_MAX, () => cluster.serving);
  let hasEnded = false;
  const result = script(stage).finally(() => (hasEnded = true));
  result.catch(ignore);
  if (await world.run(STORY_MS_MAX, () => hasEnded)) return result;
  throw new Error(world.breach?.text ?? 'a call of the story never returned');
}

/** Plays `script` on a test cluster. Its random numbers are fixed, so a `variant` skips some of them. */
export async function onTestClock<T>(
  start: typeof testCluster,
  variant: number,
  script: (stage: Stage) => Promise<T>,
): Promise<T> {
  const cluster = await start({ now: Date.UTC(2030, 0, 1) + 1234, callbackWaitMs: 0 });
  const { random } = (await cluster.client()).dispatcher.ports;
  for (let skipped = 0; skipped < 1009 * variant; skipped += 1) random.u32();
  return script({
    get nowMs() {
      return cluster.now;
    },
    memoryBytes: 0,
    connect: () => cluster.client(),
    crash: (client) => void cluster.crash(client),
    sleep: (ms) => cluster.advance(Math.ceil(ms)),
    interrupt: () => Promise.reject(new Error('the test clusters of earlier releases cannot have an outage')),
  });
}
