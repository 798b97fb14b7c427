/**
 * `npm run bench -- queue`: measures the CPU time that a real node spends on a long queue of lock waiters, at two queue
 * lengths.
 */

import { type Client, connect } from '../../src/index.ts';
import { startBuiltCluster } from '../cluster/cluster.ts';
import { currentMachine, digits, exceeds, machineText, table } from '../figures.ts';
import { integer, runTool } from '../options.ts';
import { until } from '../until.ts';

const CLIENTS = 10;
const BATCH = 1000;
const RATIO_MAX = 15;
const WAIT_MS = 2000;
const KEY = '{queue}hot';
const ignore = (): void => undefined;

await runTool(
  {
    name: 'bench -- queue',
    about: "Measures a node's CPU time for N and for 10 × N waiters of one lock.",
    options: {
      waits: integer('N, the number of waiters in the smaller run', 10_000, CLIENTS, 13_000),
      port: integer('the first port to try', 25_750, 1, 65_000),
    },
    notes: `The exit code is 1 if ten times the waiters take more than ${RATIO_MAX} times the CPU time.`,
  },
  async ({ waits, port }) => {
    await using cluster = await startBuiltCluster({ port, nodes: 1, args: ['--deadlock-period', '0'] });
    const run = (count: number): Promise<Map<string, number>> =>
      cluster.whileServing(measure(cluster.endpoints, count));
    await run(waits); // This run warms up the node.
    const [small, large] = [await run(waits), await run(10 * waits)];
    const rows = [...small].map(([phase, ms]) => ({ phase, ms, largeMs: large.get(phase) as number }));
    const cells = rows.map(({ phase, ms, largeMs }) => [phase, ...[ms, largeMs, largeMs / ms].map(digits)]);
    const columns = ['operation', `CPU ms for ${waits}`, `CPU ms for ${10 * waits}`, 'ratio'];
    process.stdout.write(`${table(columns, cells)}\n${machineText(currentMachine())}\n`);
    return rows.some(({ ms, largeMs }) => exceeds(largeMs / ms, RATIO_MAX)) ? 1 : 0;
  },
);

/** Runs each kind of lock operation with `count` waiters, and returns the node's CPU milliseconds for each kind. */
async function measure(endpoints: readonly string[], count: number): Promise<Map<string, number>> {
  const open = (): Promise<Client> => connect(endpoints, { leaseMs: 60_000, timeoutMs: 60_000, renewal: 'main' });
  await using stack = new AsyncDisposableStack();
  const holder = stack.use(await open());
  const clients = (await Promise.all(Array.from({ length: CLIENTS }, open))).map((client) => stack.use(client));
  const nodeStatus = async (): Promise<{ waiters: number; cpuMicros: number }> => {
    const [node] = (await holder.status()).nodes;
    if (node?.state !== 'up') throw new Error('the node does not reply');
    return node;
  };
  const untilWaiting = (waiters: number): Promise<void> =>
    until(async () => (await nodeStatus()).waiters === waiters, { timeoutMs: 120_000, intervalMs: 20 });
  /**
   * Calls `act` once for each lock waiter of the benchmark, in batches. After each batch, it awaits the callback
   * `after`, passing it the number of `act` calls so far.
   */
  const forAll = async (act: (client: Client, index: number) => unknown, after: (done: number) => unknown) => {
    for (let from = 0; from < count; from += BATCH) {
      const length = Math.min(BATCH, count - from);
      await Promise.all(Array.from({ length }, (_, at) => act(clients[(from + at) % CLIENTS] as Client, from + at)));
      await after(from + length);
    }
  };
  const costs: Map<string, number> = new Map();
  const timed = async (name: string, work: () => Promise<unknown>): Promise<void> => {
    const before = await nodeStatus();
    await work();
    costs.set(name, ((await nodeStatus()).cpuMicros - before.cpuMicros) / 1000);
  };

  const held = await holder.lock(KEY);
  const aborts = Array.from({ length: count }, () => new AbortController());
  await timed('enqueue', () =>
    forAll(
      (client, index) => void client.lock(KEY, { signal: (aborts[index] as AbortController).signal }).catch(ignore),
      untilWaiting,
    ),
  );
  await timed('cancel, last first', () =>
    forAll(
      () => aborts.pop()?.abort(),
      (done) => untilWaiting(count - done),
    ),
  );
  await timed('enqueue and time out', async () => {
    const waits: Promise<unknown>[] = [];
    await forAll((client) => waits.push(client.lock(KEY, { waitMs: WAIT_MS }).catch(ignore)), nodeStatus);
    await Promise.all(waits);
  });
  await forAll((client) => void client.lock(KEY).then((lock) => lock.on('wanted', ignore).release()), untilWaiting);
  await timed('hand over to listening holders', () => held.release().then(() => untilWaiting(0)));
  await holder.lock(KEY);
  await forAll((client, index) => client.lock(`{queue}${index}`), ignore);
  await forAll((client) => void client.lock(KEY).catch(ignore), untilWaiting);
  await timed('end sessions that hold and wait', async () => {
    // The clients close one at a time. `close()` waits only 1 s for the node to end the session, which might not be
    // enough if all clients closed together.
    for (const client of clients) await client.close();
    await untilWaiting(0);
  });
  return costs;
}
