// Tests three real node processes, one of which blocks its main thread for less or more than the tolerated time.
import { type ChildProcess, spawn } from 'node:child_process';
import { EventEmitter, once } from 'node:events';
import { createInterface } from 'node:readline';
import { setTimeout as sleep } from 'node:timers/promises';
import { fileURLToPath } from 'node:url';
import test, { type ExecutionContext } from 'ava';
import type { Client, PartitionFacts } from '../../src/index.ts';
import { connect } from '../helpers/connect.ts';
import type { StallableOptions } from '../helpers/stallable-node.ts';

const PORT = 28_300;
const STALLED = 2;
/** Few partitions keep the bootstrap short. On a busy machine, nodes miss heartbeats while they bootstrap. */
const PARTITIONS = 16;
const LOOK_MS = 20;
const script = fileURLToPath(new URL('../helpers/stallable-node.ts', import.meta.url));

/** The fields of a log line. */
type Fields = Readonly<Record<string, string>>;

/** A node process and the lines that it has logged. */
class StallableNode {
  readonly #logged: Fields[] = [];
  readonly #news: EventEmitter = new EventEmitter();
  readonly #child: ChildProcess;

  constructor(options: StallableOptions) {
    this.#child = spawn(process.execPath, [script, JSON.stringify(options)], {
      stdio: ['ignore', 'pipe', 'inherit', 'ipc'],
    });
    const lines = createInterface({ input: this.#child.stdout as NodeJS.ReadableStream });
    lines.on('line', (line) => {
      this.#logged.push(JSON.parse(line) as Fields);
      this.#news.emit('news');
    });
  }

  hasLogged(fields: Fields): boolean {
    return this.#logged.some((line) => Object.entries(fields).every(([name, value]) => line[name] === value));
  }

  /** Resolves when the node has logged a line with these fields. */
  async logs(fields: Fields): Promise<void> {
    while (!this.hasLogged(fields)) await once(this.#news, 'news');
  }

  async says(what: string): Promise<void> {
    for (;;) {
      const [said] = await once(this.#child, 'message');
      if (said === what) return;
    }
  }

  /** Blocks the node's main thread, and resolves when it runs again. */
  block(forMs: number): Promise<void> {
    const awake = this.says('awake');
    this.#child.send(forMs);
    return awake;
  }

  /** Discards the lines logged so far. */
  forget(): void {
    this.#logged.length = 0;
  }

  kill(): void {
    this.#child.kill('SIGKILL');
  }
}

/** There are enough keys for every partition to have some. */
const keys: readonly string[] = Array.from({ length: PARTITIONS * 8 }, (_, index) => `key:${index}`);

/** Writes every key. All in-sync replicas must acknowledge each write. */
async function writeAll(kv: Client): Promise<void> {
  await Promise.all(keys.map((key) => kv.put(key, 'value')));
}

interface StallableCluster {
  readonly addresses: readonly string[];
  readonly stalled: StallableNode;
  readonly others: readonly StallableNode[];
  readonly kv: Client;
}

async function serving(t: ExecutionContext, port: number): Promise<StallableCluster> {
  const addresses = [1, 2, 3].map((host) => `127.0.0.${host}:${port}`);
  const nodes = addresses.map((listen) => new StallableNode({ listen, peers: addresses, partitions: PARTITIONS }));
  t.teardown(() => {
    for (const node of nodes) node.kill();
  });
  await Promise.all(nodes.map((node) => node.says('ready')));
  const kv = await connect(addresses);
  t.teardown(() => kv.close());
  const cluster = { addresses, stalled: nodes[STALLED] as StallableNode, others: nodes.slice(0, STALLED), kv };
  while (!(await isHeard(cluster)) || !(await isCalm(cluster))) await sleep(LOOK_MS);
  for (const node of nodes) node.forget();
  return cluster;
}

/** A peer has a control link, a bulk link and a link that reports stalls. It may serve before the last one is up. */
const LINKS = 3;

async function isHeard({ addresses, kv }: StallableCluster): Promise<boolean> {
  const nodes = await kv.connections();
  return nodes.every(({ endpoint, connections }) => {
    const links = connections.filter(({ name }) => name === addresses[STALLED]);
    return endpoint === addresses[STALLED] || links.length >= LINKS;
  });
}

/** Returns whether all replicas are in sync and all primaries are the preferred ones. A slow start can disturb both. */
async function isCalm(cluster: StallableCluster): Promise<boolean> {
  const partitions = await partitionsOf(cluster);
  return partitions.every(({ inSync, target, primary }) => inSync.length === target.length && primary === target[0]);
}

function partitionsOf({ kv }: StallableCluster): Promise<PartitionFacts[]> {
  return kv.admin().partitions();
}

/** Polls the first node for the state of the partitions until `end` resolves, and returns every result. */
async function partitionsUntil(end: Promise<void>, cluster: StallableCluster): Promise<PartitionFacts[]> {
  const seen: PartitionFacts[] = [];
  let isOver = false;
  const over = end.then(() => {
    isOver = true;
  });
  while (!isOver) {
    seen.push(...(await partitionsOf(cluster)));
    await sleep(LOOK_MS);
  }
  await over;
  return seen;
}

function numbersOf(partitions: readonly PartitionFacts[]): number[] {
  return [...new Set(partitions.map(({ partition }) => partition))];
}

const RULE = 'with a 2 s stall tolerance';

test.serial(`${RULE}, a node whose main thread blocks for 1.2 s is not marked down`, async (t) => {
  const cluster = await serving(t, PORT);
  const { addresses, stalled, others, kv } = cluster;
  const address = addresses[STALLED] as string;
  const before = await partitionsOf(cluster);
  t.true(before.some(({ primary }) => primary === address));
  // Other members may also be slow on a busy machine, so the assertions concern only the stalled one.
  const meanwhile = await partitionsUntil(stalled.block(1200), cluster);
  await writeAll(kv); // The stalled node acknowledges writes again.
  const after = await partitionsOf(cluster);
  const seen = [...meanwhile, ...after];
  const without = seen.filter(({ inSync }) => !inSync.includes(address));
  t.deepEqual(numbersOf(without), [], 'no primary removed the stalled node from an in-sync set');
  const taken = seen.filter(({ partition, epoch }) => {
    const then = before[partition];
    return then?.primary === address && then.epoch !== epoch;
  });
  t.deepEqual(numbersOf(taken), [], 'no partition of the stalled node failed over');
  for (const node of others) t.false(node.hasLogged({ msg: 'member down', address }));
});

test.serial(`${RULE}, a node whose main thread blocks for 4 s is marked down`, async (t) => {
  const cluster = await serving(t, PORT + 1);
  const { addresses, stalled, others, kv } = cluster;
  const before = await partitionsOf(cluster);
  const address = addresses[STALLED] as string;
  const awake = stalled.block(4000).then(() => 'awake');
  const down = others.map((node) => node.logs({ msg: 'member down', address }).then(() => 'down'));
  t.is(await Promise.race([awake, ...down]), 'down');
  await writeAll(kv);
  const after = await partitionsOf(cluster);
  for (const { partition, primary, epoch } of before) {
    if (primary === address)
      t.true((after[partition]?.epoch as number) > epoch, `partition ${partition} was taken over`);
  }
});
