/**
 * `npm run bench -- hot`: measures how fast several processes can read one hot key while it is being written. It
 * compares reads from the primary, from cached copies on other nodes, and from the client's near cache.
 *
 * Two further clients write the key and read it in `lease` mode, and their history must be linearizable. Use the
 * cluster benchmark to estimate what one client achieves. The rates here are higher because eight clients keep all
 * cores busy, more reads share each system call, and one key stays in the CPU cache.
 */

import { setTimeout as sleep } from 'node:timers/promises';
import type { Client } from '../../src/client.ts';
import { judgeHistory } from '../../src/testing/checkers/index.ts';
import { Child } from '../child.ts';
import { startBuiltCluster } from '../cluster/cluster.ts';
import { currentMachine, digits, machineText, percentile, rounded, table } from '../figures.ts';
import { runLoops } from '../load.ts';
import { decimal, integer, runTool } from '../options.ts';
import type { Counted, Reading } from './hot-reader.ts';

const WAYS: Readonly<Record<string, Reading['options'] | null>> = {
  'no readers': null,
  'without copies': { reads: 'lease' },
  'copies on nodes': { reads: 'cached' },
  'near cache': { nearCache: true },
};
const COLUMNS = [
  '',
  'reads/s',
  'reads/s at the primary',
  'oldest, ms',
  'put p50, ms',
  'put p99, ms',
  'lease reads and puts',
];
const VALUE_BYTES = 100;
const WRITE_PAUSE_MS = 20;
const READ_PAUSE_MS = 2;

/** Two clients that record a history of the hot key for a consistency check: one writes it, and the other reads it. */
class Witnesses {
  readonly history: string[] = [];
  readonly putsMs: number[] = [];
  readonly #writer: Client;
  readonly #reader: Client;
  readonly #key: string;
  #lastId = 0;

  constructor(writer: Client, reader: Client, key: string) {
    this.#writer = writer;
    this.#reader = reader;
    this.#key = key;
  }

  async run(seconds: number): Promise<void> {
    const repeat = (step: () => Promise<unknown>, pauseMs: number): Promise<number> =>
      runLoops({ loops: 1, durationMs: seconds * 1000 }, () => step().then(() => sleep(pauseMs)));
    this.putsMs.length = 0;
    await Promise.all([repeat(() => this.put(), WRITE_PAUSE_MS), repeat(() => this.#get(), READ_PAUSE_MS)]);
  }

  async put(): Promise<void> {
    const v = `${this.#lastId}`.padEnd(VALUE_BYTES, '.');
    this.putsMs.push(
      await this.#record('put', { v }, async () => ({ ver: `${await this.#writer.put(this.#key, v)}` })),
    );
  }

  #get(): Promise<number> {
    return this.#record('get', {}, async () => ({ v: await this.#reader.get(this.#key, { reads: 'lease' }) }));
  }

  /** Runs `call`, records its request and reply for the consistency check, and returns its duration in milliseconds. */
  async #record(f: string, a: object, call: () => Promise<object>): Promise<number> {
    this.#lastId += 1;
    const id = this.#lastId;
    const fromMs = performance.now();
    const o = await call();
    const untilMs = performance.now();
    this.history.push(
      JSON.stringify({ t: 'call', id, p: f, ts: Math.floor(fromMs * 1e6), f, k: this.#key, a }),
      JSON.stringify({ t: 'ret', id, ts: Math.ceil(untilMs * 1e6), r: 'ok', o }),
    );
    return untilMs - fromMs;
  }
}

/**
 * Returns the number of reads that primaries have served so far: all reads that the nodes received, minus those served
 * from a node's cached copy of a hot key.
 */
async function readsAtPrimaries(endpoints: readonly string[]): Promise<number> {
  const texts = await Promise.all(endpoints.map(async (node) => (await fetch(`http://${node}/metrics`)).text()));
  const sum = (series: string): number =>
    texts.reduce((total, text) => total + Number.parseFloat(text.split(`\n${series} `)[1] ?? ''), 0);
  return sum('keyval_requests_total{kind="read"}') - sum('keyval_copy_reads_total');
}

await runTool(
  {
    name: 'bench -- hot',
    about:
      'Measures the read throughput of one hot key: from the primary only, from cached copies on the nodes, and from client near caches. Concurrent writes and lease reads of the key are checked for linearizability.',
    options: {
      clients: integer('number of reader processes', 8),
      loops: integer('concurrent reads per process', 64),
      nodes: integer('number of nodes', 3),
      seconds: decimal('measurement time per read mode', 10),
      warmUp: decimal('warm-up time in seconds, during which the caches fill', 6),
      port: integer('the first port to try', 28_100, 1, 65_000),
    },
    notes: 'The exit code is 1 if a history is not linearizable.',
  },
  async ({ clients, loops, nodes, seconds, warmUp, port }) => {
    console.log(machineText(currentMachine()));
    await using cluster = await startBuiltCluster({ port, nodes });
    const { endpoints } = cluster;
    await using writer = await cluster.connect({ timeoutMs: 30_000 });
    await using reader = await cluster.connect({ timeoutMs: 30_000 });
    await using stack = new AsyncDisposableStack();
    const children = Array.from({ length: clients }, () =>
      stack.use(new Child(new URL('./hot-reader.ts', import.meta.url))),
    );
    const rows: string[][] = [];
    let isLinearizable = true;
    for (const [key, options] of Object.entries(WAYS)) {
      const askAll = (question: unknown): Promise<Counted[]> =>
        cluster.whileServing(
          Promise.all(options === null ? [] : children.map((child) => child.ask<Counted>(question))),
        );
      const witnesses = new Witnesses(writer, reader, key);
      await witnesses.put();
      await askAll({ endpoints, options, key, loops });
      await witnesses.run(warmUp);
      await askAll('count');
      const [before, fromMs] = [await readsAtPrimaries(endpoints), performance.now()];
      await witnesses.run(seconds);
      const atPrimary = (((await readsAtPrimaries(endpoints)) - before) * 1000) / (performance.now() - fromMs);
      const counts = await askAll('stop');
      const { verdict } = judgeHistory(witnesses.history);
      isLinearizable &&= verdict === 'linearizable';
      const reads = counts.reduce((sum, { readsPerSecond }) => sum + readsPerSecond, 0);
      rows.push([
        key,
        ...[reads, atPrimary, Math.max(0, ...counts.map(({ oldestMs }) => oldestMs))].map(rounded),
        ...[50, 99].map((percent) => digits(percentile(witnesses.putsMs, percent))),
        `${witnesses.history.length / 2}: ${verdict}`,
      ]);
    }
    console.log(table(COLUMNS, rows));
    return isLinearizable ? 0 : 1;
  },
);
