/**
 * Runs one cluster through a period of full disks. Each node has its state directory, its default store and its log on a
 * small disk of its own. A failed check throws, because each step depends on the previous one.
 */
import assert from 'node:assert/strict';
import { readdirSync, rmSync, symlinkSync } from 'node:fs';
import { mkdtempDisposable } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout } from 'node:timers/promises';
import { upNodes } from '../../../src/client/admin/health.ts';
import type { Client } from '../../../src/index.ts';
import { ProcessCluster } from '../../cluster/cluster.ts';
import type { ClusterNode } from '../../cluster/cluster-node.ts';
import { type StoreSetup, TestStore } from '../../cluster/store.ts';
import { startLoops } from '../../load.ts';
import { until } from '../../until.ts';
import { DEADLINE_MS } from '../client.ts';
import { defaultStoreArgs, untilStored, valueFor } from '../durability/filling.ts';
import { exhaustStoreFiles, SmallDisk } from './small-disk.ts';

export const FAULTS = ['failover', 'restart', 'no-reserve'] as const;
const LOCKS = 32;
const LOOPS = 4;
const PAUSE_MS = 80;
const TIMEOUT_MS = 120_000;
/** The time that the nodes get to start, or to stall, while their disks are full. */
const SETTLE_MS = 10_000;
const FULL_DISK_ERROR = { message: /disk is full\); free some space/ };

export interface TrialOptions {
  readonly mode: StoreSetup['mode'];
  readonly fault: (typeof FAULTS)[number];
  readonly seconds: number;
  readonly leaseMs: number;
  readonly addresses: readonly string[];
  readonly entry: string;
}

/** Returns a summary of the run. @throws Error with the ends of the logs if a check fails */
export async function runTrial(options: TrialOptions): Promise<string> {
  const { mode, addresses, entry } = options;
  await using folder = await mkdtempDisposable(join(tmpdir(), 'keyval-full-disk-'));
  using mounts = new DisposableStack();
  await using store = await TestStore.prepare({ store: 'sqlite', mode });
  const settings = { addresses, entry, folder: folder.path, hasState: true, args: defaultStoreArgs(mode) };
  await using cluster = new ProcessCluster(settings);
  const disks = cluster.nodes.map((node) => mounts.use(new SmallDisk(node)));
  for (const [index, { path }] of disks.entries()) symlinkSync(join(path, 'log'), cluster.node(index).logFile);
  await cluster.start();
  try {
    return await fillAndFree(cluster, store, disks, options);
  } catch (cause) {
    throw new Error([`${mode}: ${cause}`, ...cluster.nodes.map((node) => node.logTail())].join('\n\n'), { cause });
  }
}

async function fillAndFree(
  cluster: ProcessCluster,
  store: TestStore,
  disks: readonly SmallDisk[],
  { mode, fault, seconds, leaseMs }: TrialOptions,
): Promise<string> {
  // Filling the disks blocks this thread, which must not make the client give up its locks.
  await using kv = await cluster.connect({
    timeoutMs: 30_000,
    connectTimeoutMs: 30_000,
    hangBudgetMs: 60_000,
    leaseMs,
  });
  const locks = await Promise.all(Array.from({ length: LOCKS }, (_, index) => kv.lock(`held/${index}`)));
  const anyLost = AbortSignal.any(locks.map(({ signal }) => signal));
  anyLost.onabort = () => console.log(`${new Date().toISOString()} ${mode}: ${anyLost.reason}`);
  await using writes = startWrites(kv);
  await waitFor('writes succeed', () => writes.acknowledged.length > 20);

  if (fault === 'no-reserve') cluster.nodes.forEach(deleteReserve);
  for (const disk of disks) disk.fill();
  const before = writes.acknowledged.length;
  const reported = waitFor('every node reports its full disk and its failing store', () =>
    allReport(cluster, kv, true),
  );
  await exhaustStoreFiles(kv, reported);
  await cluster.whileServing(setTimeout(seconds * 500));
  if (mode === 'through')
    await assert.rejects(kv.put('rejected', 'value', { timeoutMs: DEADLINE_MS }), FULL_DISK_ERROR);
  if (fault === 'restart') {
    await cluster.stop(TIMEOUT_MS);
    cluster.launch();
    await cluster.whileServing(setTimeout(SETTLE_MS));
  } else await failOver(cluster, kv, fault === 'failover');
  await cluster.whileServing(setTimeout(seconds * 500));
  const whileFull = writes.acknowledged.length - before;

  for (const disk of disks) disk.free();
  await waitFor('every node reports free space and a working store', () => allReport(cluster, kv, false));
  await waitFor('every node is ready', () => cluster.nodes.every((node) => node.process.isReady));
  const resumedAt = writes.acknowledged.length;
  await waitFor('writes succeed again', () => writes.acknowledged.length > resumedAt + 20);
  await writes[Symbol.asyncDispose]();
  const lostLocks = locks.filter(({ signal }) => signal.aborted).length;
  if (fault === 'failover') {
    assert.equal(lostLocks, 0, `locks were lost: ${anyLost.reason}`);
    await Promise.all(locks.map((lock) => lock.release()));
    if (mode === 'behind') assert.equal(writes.failed.length, 0, `writes failed: ${writes.failed[0]}`);
  }
  await untilStored(kv);
  // Plain SQL reads only the rows that have been merged.
  await kv.admin().changeSettings({ storeMergeMs: 0 });
  await waitFor('every SQLite file has every acknowledged write', async () =>
    (await store.rows(cluster))
      .map((rows) => new Set(rows))
      .every((rows) => writes.acknowledged.every((row) => rows.has(row))),
  );
  assert.deepEqual(
    cluster.nodes.flatMap(({ complaints }) => complaints),
    [],
  );
  return `${mode}: every SQLite file has all ${writes.acknowledged.length} acknowledged writes (${whileFull} on full disks); ${writes.failed.length} writes failed; ${lostLocks} of ${LOCKS} locks were lost; no node exited by itself`;
}

/** Writes new keys until it is disposed of, and records the acknowledged ones as `key|value`. */
function startWrites(kv: Client): AsyncDisposable & { acknowledged: string[]; failed: unknown[] } {
  const acknowledged: string[] = [];
  const failed: unknown[] = [];
  const load = startLoops(LOOPS, async (index) => {
    await kv.put(`key/${index}`, valueFor(index)).then(
      () => acknowledged.push(`key/${index}|${valueFor(index)}`),
      (error) => failed.push(error),
    );
    await setTimeout(PAUSE_MS);
  });
  return { acknowledged, failed, [Symbol.asyncDispose]: async () => void (await load.stop()) };
}

/** Kills the commander and restarts it on its full disk. With a reserve, new locks must be granted in between. */
async function failOver(cluster: ProcessCluster, kv: Client, hasReserve: boolean): Promise<void> {
  const isCommander = await Promise.all(
    cluster.endpoints.map(async (address) =>
      /^keyval_is_commander 1/m.test(await (await fetch(`http://${address}/metrics`)).text()),
    ),
  );
  const victim = cluster.node(Math.max(0, isCommander.indexOf(true)));
  await victim.kill();
  if (hasReserve) {
    for (let index = 0; index < LOCKS; index += 1)
      await (await kv.lock(`new/${index}`, { timeoutMs: TIMEOUT_MS })).release();
  } else await setTimeout(SETTLE_MS);
  victim.launch();
  if (!hasReserve) return;
  const hasRejoined = async (): Promise<boolean> =>
    upNodes(await kv.status()).some(
      ({ pid, partitions }) => pid === victim.pid && partitions.primary + partitions.backup > 0,
    );
  await cluster.whileServing(waitFor('the restarted node has rejoined', hasRejoined));
}

function deleteReserve({ directory }: ClusterNode): void {
  for (const name of readdirSync(directory)) if (name.startsWith('lock-reserve')) rmSync(join(directory, name));
}

async function allReport(cluster: ProcessCluster, kv: Client, isFull: boolean): Promise<boolean> {
  const matching = upNodes(await cluster.whileServing(kv.status())).filter(
    ({ disks, store }) => disks?.every(({ isLow }) => isLow === isFull) && (store?.failure !== null) === isFull,
  );
  return matching.length === cluster.nodes.length;
}

async function waitFor(goal: string, condition: () => boolean | Promise<boolean>): Promise<void> {
  await until(condition, { goal, timeoutMs: TIMEOUT_MS, intervalMs: 250 });
}
