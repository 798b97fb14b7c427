/**
 * Measures the longest step of one large partition's key table and log, in CPU time of the thread, which includes its
 * garbage collection pauses. A step is a batch of operations, like the one that a node handles in an event-loop turn.
 */
import { Arena } from '../../src/base/arena.ts';
import { PrefixMatcher } from '../../src/base/prefix-matcher.ts';
import { ChangeTracker } from '../../src/keyspace/change-tracker.ts';
import { KeyRange } from '../../src/keyspace/key-range.ts';
import { KeyTable } from '../../src/keyspace/key-table.ts';
import { PrefixUsage } from '../../src/keyspace/prefix-usage.ts';
import { SnapshotState, TableSnapshot } from '../../src/keyspace/table-snapshot.ts';
import { UseOrder } from '../../src/node/eviction/use-order.ts';
import { RECOUNT_SLOTS_PER_TURN } from '../../src/node/policies/quota-usage.ts';
import { ReplicationLog } from '../../src/replication/replication-log.ts';
import { integer, runTool, someOf } from '../options.ts';
import { measureLargestBlocks } from './largest-block.ts';

const BATCH = 256;
const HOUR_MS = 3_600_000;
const LOG_BYTES = 128 * 1024 * 1024;
const VALUE = new Uint8Array(32);
const UNCHANGED = new KeyRange().setPrefix(Buffer.from('other'), 0, 5);
const key = Buffer.from('{shop}/key/0000');

/** Calls `step` until it returns false, and prints the longest and the total CPU time. */
function measure(phase: string, step: () => boolean): void {
  let longestMs = 0;
  let totalMs = 0;
  for (let hasMore = true; hasMore;) {
    const before = process.threadCpuUsage();
    hasMore = step();
    const { user, system } = process.threadCpuUsage(before);
    longestMs = Math.max(longestMs, (user + system) / 1000);
    totalMs += (user + system) / 1000;
  }
  process.stdout.write(`${phase.padEnd(14)} ${longestMs.toFixed(0).padStart(5)} ms of ${totalMs.toFixed(0)} ms\n`);
}

/** Measures `operate` for the first `count` keys. Each step also looks for expired keys, as a primary does. */
function measureKeys(phase: string, table: KeyTable, count: number, operate: (index: number) => void): void {
  let index = 0;
  measure(phase, () => {
    for (const end = Math.min(count, index + BATCH); index < end; index++) {
      key.writeInt32BE(Math.imul(index, 0x9e3779b1), key.length - 4);
      operate(index);
    }
    table.dueSlot(0);
    return index < count;
  });
}

function measureOnce(phase: string, step: () => void): void {
  measure(phase, () => {
    step();
    return false;
  });
}

/** Measures the change notes of a write-through store that lags by `count` writes, and then by as many removals. */
function measureNotes(table: KeyTable, count: number, put: () => void): void {
  const notes = new ChangeTracker(0, true);
  table.notes = notes;
  for (const [name, change] of [
    ['writes', put],
    ['removals', () => table.remove(table.find(key, 0, key.length))],
  ] as const) {
    const stored = notes.position;
    measureKeys(`note ${name}`, table, count, () => {
      notes.position += 1;
      change();
    });
    for (const settled of [count, 32_000, 8000].map((unsettled) => Math.max(stored, notes.position - unsettled))) {
      measureOnce('  summarize', () => notes.restartedAt(notes.position).inherit(notes.summarize(settled, table)));
      measureOnce('  check range', () => notes.isRangeChangedAfter(settled, UNCHANGED, table));
    }
    let batch: TableSnapshot;
    measureOnce('  start batch', () => {
      batch = new TableSnapshot(table, 1, 1, () => true, notes.selectAfter(stored));
      notes.removalsAfter(stored);
    });
    measure('  read batch', () => batch.page({ entry: () => true }) === SnapshotState.open);
    let ticks = 0;
    measure('  forget half', () => {
      notes.forget(stored + Math.ceil(count / 2));
      // A node repeats the call on every tick, and each call frees a part of the records.
      return ++ticks < count / BATCH;
    });
    measureOnce('  forget all', () => notes.forget(notes.position));
  }
  table.notes = null;
}

function measureTable(keys: number): void {
  const arena = new Arena();
  const table = new KeyTable(arena);
  const put = (deadlineMs: number): number => table.put(key, 0, key.length, VALUE, 0, VALUE.length, 1, 1, deadlineMs);
  const scattered = (index: number): number => (index * 7919 + 1) % HOUR_MS;
  measureKeys('fill', table, keys, (index) => put(HOUR_MS + scattered(index)));
  measureKeys('overwrite TTLs', table, keys, (index) => put(2 * HOUR_MS + scattered(index)));
  const order = new UseOrder(table, { nowMs: 0 });
  table.uses = order;
  measure('order by use', () => order.build(BATCH) === BATCH);
  const totals = { used: new Float64Array(1), evictable: new Float64Array(1) };
  const usage = new PrefixUsage(table, new PrefixMatcher(['{shop}/']), totals);
  measure('count a quota', () => usage.build(RECOUNT_SLOTS_PER_TURN) === RECOUNT_SLOTS_PER_TURN);
  let snapshot: TableSnapshot | undefined;
  measure('snapshot', () => {
    snapshot ??= new TableSnapshot(table, 1, 1, () => true);
    return snapshot.page({ entry: () => true }) === SnapshotState.open;
  });
  measureKeys('delete', table, keys / 2, () => table.remove(table.find(key, 0, key.length)));
  const due = new Int32Array(BATCH);
  measure('expire', () => {
    for (const slot of due.subarray(0, table.dueSlots(3 * HOUR_MS, due))) table.remove(slot);
    return table.size > 0;
  });
  measureKeys('refill', table, keys, (index) => put(HOUR_MS + index));
  measureNotes(table, Math.ceil(keys / 3), () => put(HOUR_MS));
  measure('clear', () => {
    if (table.size > 0) table.clear();
    return arena.sweep();
  });
}

function measureLog(): void {
  const log = new ReplicationLog();
  measure('grow the log', () => {
    for (let count = 0; count < BATCH; count++) log.append(1, log.next, 1, 0, VALUE, 0, VALUE.length);
    return log.occupiedBytes < LOG_BYTES;
  });
  measureOnce('drop the log', () => log.dropBefore(log.next));
}

await runTool(
  {
    name: 'bench -- longest-step',
    about:
      'Measures the longest step of a partition whose keys all have TTLs, and of nodes that commit the largest Redis blocks.',
    options: {
      groups: someOf('the measurements to run', ['table', 'log', 'blocks']),
      keys: integer('the number of keys', 10_000_000),
      port: integer('the first port to try', 26_940, 1, 65_000),
    },
  },
  async ({ groups, keys, port }) => {
    if (groups.includes('table')) measureTable(keys);
    if (groups.includes('log')) measureLog();
    if (groups.includes('blocks')) await measureLargestBlocks(port);
    return 0;
  },
);
