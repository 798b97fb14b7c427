/**
 * `npm run bench -- bulk`: measures how a large import affects the latency of small requests, with and without worker
 * threads. Each import runs against a new three-node cluster, and the order of the two variants alternates between
 * rounds.
 */

import { setTimeout as delay } from 'node:timers/promises';
import { Child } from '../../child.ts';
import { startBuiltCluster } from '../../cluster/cluster.ts';
import { digits, spreadOf, spreadText, table } from '../../figures.ts';
import { flag, integer, runTool } from '../../options.ts';
import type { ImportAnswer, ImportQuestion } from './importer.ts';
import type { SmallAnswer } from './small-requests.ts';

const IDLE_MS = 3000;
/** A warm-up import of this many rows lets V8 compile the code and the nodes start their worker threads. */
const WARM_UP_ROWS = 30_000;

interface Round {
  readonly threads: string;
  readonly imported: ImportAnswer;
  /** The latency of small gets and puts before the bulk import starts (`idle`) and while it runs (`during`). */
  readonly idle: SmallAnswer;
  readonly during: SmallAnswer;
  /** The CPU time of all nodes from their start until the end of the import. */
  readonly cpuSeconds: number;
}

await runTool(
  {
    name: 'bench -- bulk',
    about: 'Measures how a large import affects the latency of small requests, with and without worker threads.',
    options: {
      rows: integer('number of rows per import', 400_000, 1, 100_000_000),
      rounds: integer('number of rounds; each runs one import with worker threads and one without', 3),
      threads: integer('worker threads per node, in the runs that use them', 1, 1, 64),
      port: integer('the first port to try', 26_830, 1, 65_000),
      json: flag('print JSON instead of a table'),
    },
  },
  async ({ rows, rounds, threads, port, json }) => {
    const all: Round[] = [];
    for (let round = 1; round <= rounds; round += 1) {
      const both = round % 2 === 1 ? [threads, 0] : [0, threads];
      for (const some of both) {
        process.stderr.write(`round ${round} of ${rounds}, worker threads: ${some}\n`);
        all.push(await measure(some, rows, port));
      }
    }
    process.stdout.write(`${json ? JSON.stringify(all) : reportOf(all)}\n`);
    return 0;
  },
);

async function measure(threads: number, rows: number, port: number): Promise<Round> {
  await using cluster = await startBuiltCluster({
    port,
    args: ['--worker-threads', `${threads}`, '--log-level', 'warn'],
  });
  await using small = new Child(new URL('./small-requests.ts', import.meta.url));
  await using importer = new Child(new URL('./importer.ts', import.meta.url));
  const { endpoints } = cluster;
  const load = (question: ImportQuestion): Promise<ImportAnswer> => cluster.whileServing(importer.ask(question));
  await cluster.whileServing(small.ask({ endpoints }));
  await load({ endpoints, rows: Math.min(rows, WARM_UP_ROWS) });
  await small.ask('times');
  await delay(IDLE_MS);
  const idle = await small.ask<SmallAnswer>('times');
  const imported = await load({ endpoints, rows });
  const during = await small.ask<SmallAnswer>('times');
  await using client = await cluster.connect();
  const { nodes } = await client.status();
  const cpuSeconds = nodes.reduce((sum, node) => sum + (node.state === 'up' ? node.cpuMicros / 1e6 : 0), 0);
  return { threads: threads === 0 ? 'off' : 'on', imported, idle, during, cpuSeconds };
}

function reportOf(all: readonly Round[]): string {
  const latencies = ['idle', 'import'].flatMap((phase) => [`${phase} p50 ms`, 'p99', 'max']);
  const columns = ['worker threads', 'rows/s', 'failed', ...latencies, 'CPU s'];
  const rows = all.map(({ threads, imported, idle, during, cpuSeconds }) => [
    threads,
    digits(imported.perSecond),
    `${imported.failed + idle.failed + during.failed}`,
    ...[idle.p50, idle.p99, idle.max, during.p50, during.p99, during.max, cpuSeconds].map(digits),
  ]);
  const medians = ['on', 'off'].map((threads) => {
    const own = all.filter((one) => one.threads === threads);
    const rate = spreadText(spreadOf(own.map(({ imported }) => imported.perSecond)));
    const p99 = spreadText(spreadOf(own.map(({ during }) => during.p99)));
    return `worker threads ${threads}: ${rate} rows/s, p99 of small requests meanwhile ${p99} ms`;
  });
  return `${table(columns, rows)}\n\n${medians.join('\n')}`;
}
