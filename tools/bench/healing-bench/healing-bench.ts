/**
 * `npm run bench -- healing`: measures how long it takes to move or rebuild replicas after a membership change, and how
 * that affects concurrent requests.
 */

import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import type { Client } from '../../../src/index.ts';
import { loopbackAddresses } from '../../cluster/addresses.ts';
import { ProcessCluster } from '../../cluster/cluster.ts';
import { machineFacts, machineText } from '../../figures.ts';
import { runLoops } from '../../load.ts';
import { type LoadOptions, loadTool } from '../../loadgen/options.ts';
import { plainRequests } from '../../loadgen/requests.ts';
import { connectTo } from '../../loadgen/thread.ts';
import { beginCounters, compareCounters, takeCounters } from '../../loadgen/verification.ts';
import { bytes, decimal, flag, oneOf, parseOptions, runTool, whole } from '../../options.ts';
import { lose, move, REPLACE_AFTER_MS, type Stage } from './changes.ts';
import { PhasedLoad } from './phased-load.ts';

const MIB = 1024 * 1024;
const RUN = 'healing';
const MACHINES = 6;
/** The number of requests in flight while the stored keys are written or verified. */
const CONCURRENCY = 256;

const cases = { move: { founders: 3, change: move }, loss: { founders: 5, change: lose } } as const;

const tool = {
  name: 'bench -- healing',
  about:
    'Measures how long re-replication takes when members join, leave or fail under load, and how it affects requests.',
  options: {
    case: oneOf(
      'whether to move the cluster to other machines (3 → 5 → 3 members) or kill one of five members',
      ['move', 'loss'] as const,
      'move',
    ),
    size: bytes('total size of the stored values, such as 100M or 1G', 100 * MIB, 16_384 * MIB),
    valueBytes: bytes('size of each stored value', 1024, MIB),
    rate: whole('operations per second, generated as by `npm run loadgen -- --verify`', 5000),
    seconds: decimal('duration of the warm-up, and of the measurements before and after the change', 4, 600),
    port: whole('port of the nodes, which listen on 127.0.0.11 and up', 27_460, 1024, 65_535),
    logs: flag('keep the node logs even if nothing failed'),
  },
  notes: 'Exit codes: 0 success; 1 a request failed, or an update or a key was lost; 2 invalid options.',
};

function forEachKey(count: number, visit: (key: string) => Promise<unknown>): Promise<unknown> {
  return runLoops({ loops: CONCURRENCY, count }, (index) => visit(`stored:${index}`));
}

async function countWrong(client: Client, keys: number, valueBytes: number): Promise<number> {
  let wrong = 0;
  await forEachKey(keys, async (key) => {
    if ((await client.get(key)) !== key.padEnd(valueBytes)) wrong += 1;
  });
  return wrong;
}

/** Applies the change under load and prints the results. Returns true if no request failed and no update was lost. */
async function measure(stage: Stage, change: (stage: Stage) => Promise<void>, calmMs: number): Promise<boolean> {
  const { client, load } = stage;
  await beginCounters(plainRequests(client), RUN);
  const running = load.run();
  try {
    await delay(calmMs);
    await load.phase('before', () => delay(calmMs));
    await change(stage);
    await load.phase('after', () => delay(calmMs));
  } finally {
    load.stop();
    console.log(`\n${load.table}\n`);
  }
  const { counts, increments } = await running;
  const { lost, surplus, unread } = compareCounters(await takeCounters(plainRequests(client), RUN), [increments]);
  const { operations, errors } = load.progress();
  console.log(`operations: ${operations.toLocaleString('en')}; failed: ${errors}`);
  for (const { count, code, message } of counts.errors) console.log(`  ${count} × ${code}, first: ${message}`);
  console.log(`lost updates: ${lost}; that nobody made: ${surplus}; counters not read: ${unread}`);
  return errors + lost + surplus + unread === 0;
}

await runTool(tool, async ({ case: name, size, valueBytes, rate, seconds, port, logs }) => {
  const { founders, change } = cases[name];
  const spares = loopbackAddresses(MACHINES, port, 11);
  const addresses = spares.splice(0, founders);
  const folder = await mkdtemp(join(tmpdir(), 'keyval-healing-'));
  console.log(`${machineText(machineFacts())}\nlogs: ${folder}`);
  let hasHeld = false;
  await using cleanUp = new AsyncDisposableStack();
  cleanUp.defer(() => (hasHeld && !logs ? rm(folder, { recursive: true }) : undefined));
  const args = ['--replace-after', `${REPLACE_AFTER_MS}`];
  await using cluster = await ProcessCluster.start({ addresses, folder, args, hasState: true });
  const endpoints = addresses.join(',');
  const loadArgs = ['--endpoints', endpoints, '--rate', `${rate}`, '--loops', '256', '--verify'];
  const { values: options } = (await parseOptions(loadTool, loadArgs)) as { values: LoadOptions };
  await using client = await connectTo(options, 'operator');
  const keys = Math.ceil(size / valueBytes);
  await forEachKey(keys, (key) => client.put(key, key.padEnd(valueBytes)));
  const task = { thread: 0, options, originNs: process.hrtime.bigint(), run: RUN, skipLock: false };
  const load = new PhasedLoad(task, await connectTo(options, 'load'));
  const isFlawless = await measure({ cluster, spares, client, load }, change, seconds * 1000);
  const wrong = await countWrong(client, keys, valueBytes);
  const { complaints } = cluster;
  console.log([`stored keys: ${keys.toLocaleString('en')}; missing or wrong: ${wrong}`, ...complaints].join('\n'));
  hasHeld = isFlawless && wrong + complaints.length === 0;
  return hasHeld ? 0 : 1;
});
