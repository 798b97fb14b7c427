/**
 * The chaos scenario for `idempotent`. Like the sender of a webhook, it repeats each failed delivery. Every process gets
 * every ID three times: together with the other processes, right after that, and after all faults.
 */
import { type ChildProcess, fork } from 'node:child_process';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import type { Client } from '../../../src/index.ts';
import { type ProcessCluster, startBuiltCluster } from '../../cluster/cluster.ts';
import { STORE_KINDS, TestStore } from '../../cluster/store.ts';
import { flag, integer, oneOf, type Tool } from '../../options.ts';
import { until } from '../../until.ts';
import { measureCost } from '../idempotent/cost.ts';
import { judge } from '../idempotent/judge.ts';
import type { Reply } from '../idempotent/worker.ts';
import type { Outcome } from '../report.ts';

interface Options {
  readonly ids: number;
  readonly store: (typeof STORE_KINDS)[number];
  readonly cost: boolean;
  readonly port: number;
}

export const idempotentTool: Tool<Options> = {
  name: 'chaos -- idempotent',
  about:
    'Delivers each ID three times to each of three processes, through kills of processes and nodes, a full quota and a store outage.',
  options: {
    ids: integer('how many IDs to deliver', 10_000, 2000, 1_000_000),
    store: oneOf('the durable store', STORE_KINDS, 'sqlite'),
    cost: flag('instead, measure the CPU time of that many first calls and duplicates, without faults'),
    port: integer('the first port to try', 25_700, 1, 65_000),
  },
};

const PREFIX = 'jobs/';
const MIB = 1024 * 1024;
/** The number of IDs that are delivered concurrently. */
const SENDERS = 64;
/** This is longer than a request's timeout and than a lease. */
const FAULT_MS = 8000;
const PATIENCE = { timeoutMs: 180_000 } as const;

/** A worker process, which is replaced when it is killed. */
class Worker implements AsyncDisposable {
  readonly #args: readonly string[];
  readonly #pending: Map<string, (reply: Reply) => void> = new Map();
  #process: ChildProcess;

  constructor(args: readonly string[]) {
    this.#args = args;
    this.#process = this.#start();
  }

  #start(): ChildProcess {
    const child = fork(new URL('../idempotent/worker.ts', import.meta.url), this.#args);
    return child.on('message', (reply: Reply) => this.#pending.get(reply.id)?.(reply));
  }

  deliver(id: string): Promise<Reply> {
    const { promise, resolve } = Promise.withResolvers<Reply>();
    this.#pending.set(id, resolve);
    this.#process.send(id, () => undefined);
    return promise.finally(() => this.#pending.delete(id));
  }

  async restart(): Promise<void> {
    await this[Symbol.asyncDispose]();
    this.#process = this.#start();
    for (const [id, resolve] of this.#pending) resolve({ id, code: 'the process was killed' });
  }

  async [Symbol.asyncDispose](): Promise<void> {
    if (this.#process.kill('SIGKILL')) await once(this.#process, 'exit');
  }
}

function planFaults(
  cluster: ProcessCluster,
  store: TestStore,
  kv: Client,
  workers: readonly Worker[],
): [string, () => Promise<unknown>][] {
  const killProcess = (index: number) => async () => workers[index % workers.length]?.restart();
  const killPrimary = async (): Promise<void> => {
    const { primary } = await kv.locate(`${PREFIX}0/.keep`, PATIENCE);
    const node = cluster.node(cluster.endpoints.indexOf(primary ?? ''));
    await node.kill();
    await sleep(FAULT_MS);
    await node.start();
  };
  const killNodes = (): Promise<void> =>
    cluster
      .kill()
      .then(() => sleep(FAULT_MS))
      .then(() => cluster.start());
  const fillQuota = async (): Promise<void> => {
    await kv.admin(PATIENCE).setPolicy(PREFIX, { quotaBytes: MIB }, { force: true });
    await sleep(FAULT_MS);
    await kv.admin(PATIENCE).setPolicy(PREFIX, { quotaBytes: 'off' });
  };
  const stopStore = async (): Promise<void> => {
    const end = await store.startOutage(cluster);
    await sleep(FAULT_MS);
    await end();
  };
  return [0, 1].flatMap((round): [string, () => Promise<unknown>][] => [
    ['kill a process', killProcess(2 * round)],
    ['kill a primary', killPrimary],
    ['fill the quota', fillQuota],
    ['kill a process', killProcess(2 * round + 1)],
    ['stop the store', stopStore],
    ['kill all nodes', killNodes],
  ]);
}

export async function runIdempotent({ ids, store: kind, cost, port }: Options): Promise<Outcome> {
  const title = `${ids} IDs, --store ${kind}`;
  await using store = await TestStore.prepare({ store: kind, mode: 'through' });
  const settings = { port, hasState: true, ownArgs: store.argsOf, args: cost ? [] : ['--max-lease', '5s'] };
  await using cluster = await startBuiltCluster(settings);
  await using kv = await cluster.connect();
  if (cost)
    return {
      title,
      text: await measureCost(
        kv,
        cluster.nodes.map(({ pid }) => pid),
        ids,
      ),
      failures: [],
    };

  await kv.put(`${PREFIX}ballast`, 'x'.repeat(2 * MIB), PATIENCE); // Any quota of 1 MiB is then full.
  const journal = join(cluster.folder, 'journal');
  await using started = new AsyncDisposableStack();
  const workers = [0, 1, 2].map(() => started.use(new Worker([cluster.endpoints.join(), PREFIX, journal])));
  const results = new Map<string, (string | null)[]>(Array.from({ length: ids }, (_, id) => [`${id}`, []]));
  const errors: string[] = [];
  const deliver = async (worker: Worker, id: string): Promise<unknown> => {
    for (const untilMs = performance.now() + PATIENCE.timeoutMs; performance.now() < untilMs; await sleep(500)) {
      const reply = await worker.deliver(id);
      if ('token' in reply) return results.get(id)?.push(reply.token);
      if (reply.code === 'KV_NO_RESULT') return results.get(id)?.push(null);
      errors.push(reply.code);
    }
    throw new Error(`no delivery of the ID ${id} has succeeded; the last error was ${errors.at(-1)}`);
  };
  const faults = planFaults(cluster, store, kv, workers);
  const stride = Math.floor(ids / (faults.length + 2));
  let [next, limit] = [0, 0];
  const send = (times: number): Promise<unknown> => {
    const loop = async (): Promise<void> => {
      while (next < ids) {
        const id = next++;
        while (id >= limit) await sleep(50, undefined, { ref: false });
        // The first process to get an ID usually runs its work, so they take turns.
        const order = [...workers.slice(id % workers.length), ...workers.slice(0, id % workers.length)];
        for (let time = 0; time < times; time += 1) await Promise.all(order.map((one) => deliver(one, `${id}`)));
      }
    };
    return Promise.all(Array.from({ length: SENDERS }, loop));
  };
  // Each fault starts in the middle of a share of the IDs, so that it meets running work.
  const injectFaults = async (): Promise<void> => {
    for (const [name, inject] of faults) {
      limit += stride;
      await until(() => next >= limit - stride / 2 + SENDERS / 2, PATIENCE);
      console.log(`${next} IDs: ${name}`);
      await inject();
    }
    limit = ids;
  };
  await Promise.all([send(2), injectFaults()]);
  next = 0;
  await send(1);

  const events = readFileSync(journal, 'utf8')
    .trimEnd()
    .split('\n')
    .map((line) => JSON.parse(line));
  const list = judge({ events, results });
  for (const code of errors) list.count(`failed deliveries: ${code}`);
  return { title, text: list.text, failures: [...list.failures, ...cluster.complaints] };
}
