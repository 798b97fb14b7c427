/**
 * Stalls every sync of real nodes. A kill retains the page cache, so the tests that kill nodes would not notice a write
 * that is acknowledged before its sync.
 */
import { mkdtempSync, readdirSync, readFileSync, readlinkSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { ExecutionContext } from 'ava';
import type { Client } from '../../../src/index.ts';
import { attempt } from '../../../src/io/process/proc-files.ts';
import { defaultStoreArgs, untilStored } from '../../../tools/chaos/durability/filling.ts';
import { freeAddresses } from '../../../tools/cluster/addresses.ts';
import { buildEntry } from '../../../tools/cluster/checkout.ts';
import type { ClusterNode } from '../../../tools/cluster/cluster-node.ts';
import { compile } from '../../../tools/hosts/system.ts';
import { inBatches } from '../../../tools/load.ts';
import { until } from '../../../tools/until.ts';
import { needs } from '../../helpers/needs.ts';
import { clusterFor } from '../../helpers/process-cluster.ts';

const test = needs('cc', 'user-namespaces').serial;
const PATIENT = { timeoutMs: 60_000 };
/** Longer than the nodes need to notice a stalled disk and to react to it. */
const STALL = { timeoutMs: 8000 };
const WRITES = 96;

/** Starts nodes on simulated disks (tools/hosts/disk.c), which share one setting for the duration of a sync. */
async function start(t: ExecutionContext, nodes: number, mode: 'through' | 'behind') {
  t.timeout(240_000);
  const folder = mkdtempSync(join(tmpdir(), 'keyval-syncs-'));
  t.teardown(() => rmSync(folder, { recursive: true }));
  const setting = join(folder, 'setting');
  writeFileSync(setting, Float64Array.of(0));
  const wrapper = ['unshare', '--map-root-user', compile('disk', folder), setting];
  const cluster = clusterFor(t, {
    addresses: await freeAddresses(nodes, 25_960),
    entry: await buildEntry(),
    args: defaultStoreArgs(mode),
    hasState: true,
    isNew: false,
    wrapperOf: () => wrapper,
  });
  await cluster.start();
  const kv = await cluster.connect({ ...PATIENT, connectTimeoutMs: PATIENT.timeoutMs });
  t.teardown(() => kv.close());
  await inBatches(WRITES, WRITES, (index) => kv.put(`key/${index}`, '0'));
  await untilStored(kv);
  return { cluster, kv, setSyncTime: (ms: number) => writeFileSync(setting, Float64Array.of(ms), { flag: 'r+' }) };
}

/** Sends puts, increments and deletes concurrently, and returns how many were acknowledged. */
async function countAcknowledged(kv: Client, options: { timeoutMs: number }): Promise<number> {
  const writes = Array.from({ length: WRITES }, (_, index) => {
    const key = `key/${index}`;
    return [() => kv.put(key, '1', options), () => kv.incr(key, 1, options), () => kv.delete(key, options)][
      index % 3
    ]?.();
  });
  return (await Promise.allSettled(writes)).filter(({ status }) => status === 'fulfilled').length;
}

/** Returns true if a thread is blocked in a system call on the journal's descriptor for appending. */
function isBlockedInJournal({ pid }: ClusterNode): boolean {
  return readdirSync(`/proc/${pid}/task`).some((thread) =>
    attempt(() => {
      const descriptor = Number(readFileSync(`/proc/${pid}/task/${thread}/syscall`, 'utf8').split(' ')[1]);
      const isWriteOnly = /^flags:\s+\d+1$/m.test(readFileSync(`/proc/${pid}/fdinfo/${descriptor}`, 'utf8'));
      return isWriteOnly && readlinkSync(`/proc/${pid}/fd/${descriptor}`).endsWith('keys.db.journal');
    }),
  );
}

for (const nodes of [3, 1]) {
  test(`with default options, a cluster of ${nodes} acknowledges no write while all syncs are stalled`, async (t) => {
    const { cluster, kv, setSyncTime } = await start(t, nodes, 'through');
    setSyncTime(Infinity);
    t.is(await countAcknowledged(kv, STALL), 0);
    await until(() => cluster.nodes.every(isBlockedInJournal), { goal: 'the stall has reached every journal' });
    setSyncTime(0);
    t.is(await countAcknowledged(kv, PATIENT), WRITES);
  });
}

test('with --store-mode behind, writes are acknowledged while all syncs are stalled', async (t) => {
  const { kv, setSyncTime } = await start(t, 3, 'behind');
  setSyncTime(Infinity);
  t.is(await countAcknowledged(kv, PATIENT), WRITES);
});
