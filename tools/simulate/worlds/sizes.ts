/**
 * Draws the sizes of values, keys, transactions, batches and queues on both sides of the source's thresholds. Clients
 * use them concurrently in one partition, while a replica may fail, and check the exact results.
 */
import assert from 'node:assert/strict';
import { BLOCK_BYTES_MAX } from '../../../src/base/arena.ts';
import { COPY_WORDS_BYTES_MAX } from '../../../src/base/bytes.ts';
import { INLINE_KEY_BYTES_MAX } from '../../../src/base/key-index.ts';
import type { Client } from '../../../src/client/client.ts';
import { SHORT_TEXT_MAX } from '../../../src/client/input/codecs.ts';
import { KeyvalError } from '../../../src/errors.ts';
import { PREFIX_BYTES_MAX } from '../../../src/keyspace/changed-prefixes.ts';
import { NODE_ENTRIES_MAX } from '../../../src/keyspace/order-nodes.ts';
import { LOSS_KEY_BYTES_MAX } from '../../../src/lock/losses.ts';
import { UNCOUNTED_MAX } from '../../../src/lock/wanted-modes.ts';
import { UPLOADS_PER_CONNECTION_MAX } from '../../../src/node/connection/client-uploads.ts';
import { LARGE_REPLIES_MAX, QUEUE_PAUSE_BYTES } from '../../../src/node/connection/connection.ts';
import { CONGESTED_ENTRIES } from '../../../src/node/partition/admission.ts';
import { EXPIRIES_IN_FLIGHT_MAX } from '../../../src/node/partition/key-expiry.ts';
import { GROUP_BYTES, GROUP_ENTRIES } from '../../../src/node/partition/partition-replica.ts';
import { SINGLE_ENTRY_LOCKS_MAX } from '../../../src/node/partition/session-ends.ts';
import { IN_FLIGHT_BYTES_MAX } from '../../../src/node/replication/replicator.ts';
import { POLL_REPLY_BYTES } from '../../../src/node/watch/poll-replies.ts';
import * as atomic from '../../../src/protocol/atomic-codec.ts';
import * as limits from '../../../src/protocol/limits.ts';
import { BATCH_BYTES_MAX, CHUNK_BYTES_MAX } from '../../../src/state/feeds/feed.ts';
import { CHANGED_KEYS_PART_MAX, LIST_PART_MAX } from '../../../src/state/snapshot/layout.ts';
import type { LoadSettings } from '../../../src/testing/cluster/swarm.ts';
import type { SideClient } from '../combined/side-client.ts';
import type { Workload } from '../scenario/workload.ts';
import { commitBulk, readBulk } from './bulk-transactions.ts';
import { type Draws, times } from './draws.ts';
import { around, LoadPhase, TIMEOUT_MS, textOf } from './load-phase.ts';

const MEDIUM_BYTES = around(
  limits.LOGGED_VALUE_BYTES_MAX,
  BLOCK_BYTES_MAX,
  limits.INLINE_VALUE_BYTES_MAX,
  2 * limits.FRAGMENT_BYTES,
);

/** The values of each dimension. Expensive ones are rare. */
const SIZES = {
  'value-bytes': [
    ...times(8, [
      0,
      ...around(COPY_WORDS_BYTES_MAX, SHORT_TEXT_MAX, GROUP_BYTES),
      ...MEDIUM_BYTES,
      ...around(limits.SCAN_PAGE_BYTES_MAX, QUEUE_PAUSE_BYTES),
    ]),
    ...around(limits.CLIENT_FRAME_LENGTH_MAX, IN_FLIGHT_BYTES_MAX),
    limits.VALUE_BYTES_MAX,
    limits.VALUE_BYTES_MAX + 1,
  ],
  'concurrent-values': [1, ...around(UPLOADS_PER_CONNECTION_MAX, LARGE_REPLIES_MAX)],
  'key-bytes': around(
    COPY_WORDS_BYTES_MAX,
    PREFIX_BYTES_MAX,
    LOSS_KEY_BYTES_MAX,
    INLINE_KEY_BYTES_MAX,
    BLOCK_BYTES_MAX,
    limits.KEY_BYTES_MAX,
  ),
  'transaction-writes': [
    ...times(6, [1, 2, ...around(atomic.ATOMIC_OPERATIONS_MAX)]),
    ...around(CHANGED_KEYS_PART_MAX, atomic.ATOMIC_LIMITS.operations, atomic.BULK_LIMITS.operations),
  ],
  'transaction-bytes': [
    ...times(2, [0, ...around(limits.LOGGED_REPLY_BYTES_MAX, atomic.ATOMIC_VALUE_BYTES_MAX)]),
    ...around(atomic.ATOMIC_BYTES_MAX, atomic.ATOMIC_LIMITS.bytes, atomic.BULK_LIMITS.bytes),
    limits.CLIENT_FRAME_LENGTH_MAX,
  ],
  'batch-operations': [
    ...times(6, around(GROUP_ENTRIES, NODE_ENTRIES_MAX)),
    ...around(limits.BATCH_FRAMES_MAX, EXPIRIES_IN_FLIGHT_MAX),
  ],
  'pipelined-writes': [...times(8, around(GROUP_ENTRIES, CONGESTED_ENTRIES)), ...around(limits.UNANSWERED_WRITES_MAX)],
  'lock-waiters': [...times(4, [2, ...around(LIST_PART_MAX, UNCOUNTED_MAX)]), ...around(CONGESTED_ENTRIES)],
  'held-locks': [...times(6, around(SINGLE_ENTRY_LOCKS_MAX)), ...around(CONGESTED_ENTRIES)],
  'watch-backlog-bytes': [
    ...times(
      4,
      [CHUNK_BYTES_MAX, POLL_REPLY_BYTES].flatMap((bytes) => [bytes / 2, 2 * bytes]),
    ),
    BATCH_BYTES_MAX / 2,
  ],
} as const;

/** Fewer values are written concurrently if they would exceed this size. */
const CONCURRENT_BYTES_MAX = 3 * QUEUE_PAUSE_BYTES;
const BACKLOG_EVENTS = 64;
/** The time that a serial step may spend on a store and on late timers. */
const SERIAL_STEP_MS = 100;
const TTL_MS = 1000;
/** The fault strikes within this many round trips, while the first requests of each check are in flight. */
const FAULT_WITHIN_ROUND_TRIPS = 14;

/** Returns the workload with a drawn size of its large values, which it writes during all faults. */
export function withDrawnSizes(load: LoadSettings, draws: Draws): LoadSettings {
  const largeBytes = draws.pick('workload-value-bytes', [
    ...MEDIUM_BYTES,
    ...MEDIUM_BYTES.map(() => 'default' as const),
  ]);
  return largeBytes === 'default' ? load : { ...load, largeBytes };
}

/** Runs the checks if the seed draws them. Call it when the faults have ended and the workload is idle. */
export async function mustHandleSizes(load: Workload, draws: Draws): Promise<void> {
  if (draws.pick('sizes', [true, false])) await new SizesPhase(load, draws, 'sizes').run();
}

function listOf<T>(length: number, make: (index: number) => T): T[] {
  return Array.from({ length }, (_, index) => make(index));
}

/** Like `Promise.all`, but leaves no request in flight when it rejects. */
async function all<T>(requests: readonly Promise<T>[]): Promise<T[]> {
  await Promise.allSettled(requests);
  return Promise.all(requests);
}

/** Compares two lists, and reports only the start of the first difference, because the items can be huge. */
function assertSame(what: string, actual: readonly unknown[], expected: readonly unknown[]): void {
  assert.equal(actual.length, expected.length, `${what}: expected ${expected.length} items, got ${actual.length}`);
  const at = expected.findIndex((item, index) => item !== actual[index]);
  const show = (item: unknown): string => `'${String(item).slice(0, 40)}' of length ${String(item).length}`;
  assert.ok(at < 0, `${what}: expected ${show(expected[at])} as item ${at}, got ${show(actual[at])}`);
}

async function scanKeys(client: Client, prefix: string): Promise<string[]> {
  return (await Array.fromAsync(client.scan({ prefix }), ({ key }) => key)).sort();
}

/**
 * Returns true if a transaction has exceeded a limit. After an attempt without a reply, the code is KV_AMBIGUOUS (R24).
 */
function isRejectedForSize(error: unknown): boolean {
  if (!(error instanceof KeyvalError)) return false;
  if (error.code === 'KV_AMBIGUOUS') return error.message.includes('but the limit is');
  return error.code === 'KV_TOO_LARGE';
}

class SizesPhase extends LoadPhase {
  protected async check(): Promise<void> {
    const [side, other] = [this.addClient(true), this.addClient()];
    const { client } = side;
    const prefix = side.keyIn(this.partition, 'sized');
    const checks: Record<string, (key: string) => Promise<void>> = {
      values: (key) => this.#checkValues(client, key),
      keys: (key) => this.#checkKeys(client, key),
      batch: (key) => this.#checkBatch(side, key),
      pipeline: (key) => this.#checkPipeline(client, key),
      waiters: (key) => this.#checkWaiters(side, other, key),
      locks: (key) => this.#checkHeldLocks(client, key),
      transaction: (key) => this.#checkTransaction(client, key),
      watch: (key) => this.#checkWatch(client, other.client, key),
    };
    // A huge value is checked alone, because the observers would hash it again and again during the other checks.
    const count = this.#draw('value-bytes') > CONCURRENT_BYTES_MAX ? 1 : undefined;
    const running = Object.entries(checks)
      .slice(0, count)
      .map(([name, check]) => check(`${prefix}_${name}`).catch((error: unknown) => this.onError(name, error)));
    await this.#injectFault();
    await this.mustFinish('a check', Promise.all(running));
    await this.mustFinish(
      'deleting the keys',
      scanKeys(client, prefix).then((keys) => client.deleteMany(keys)),
    );
  }

  #draw(dimension: keyof typeof SIZES): number {
    return this.draws.pick(dimension, SIZES[dimension]);
  }

  /** Draws a number of steps that run one after another and take two round trips each, so that all end in time. */
  #drawSerial(dimension: keyof typeof SIZES): number {
    const stepMs = 2 * this.cluster.roundTripMs + SERIAL_STEP_MS;
    return this.draws.pick(
      dimension,
      SIZES[dimension].filter((count) => count * stepMs < TIMEOUT_MS),
    );
  }

  async #injectFault(): Promise<void> {
    const role = this.draws.pick('sizes-fault-of', ['none', 'primary', 'backup']);
    if (role === 'none') return;
    await this.world.run(
      this.world.random('sizes fault').float() * FAULT_WITHIN_ROUND_TRIPS * this.cluster.roundTripMs,
    );
    const seat = this.replicas[role === 'primary' ? 0 : 1];
    if (seat !== undefined) await this.interrupt(seat, this.draws.pick('sizes-fault', ['pause', 'restart']));
  }

  /** Checks that values are read back intact, also by a scan and by a read between two pipelined writes (R30). */
  async #checkValues(client: Client, key: string): Promise<void> {
    const bytes = this.#draw('value-bytes');
    if (bytes > limits.VALUE_BYTES_MAX)
      return assert.rejects(client.put(key, textOf(0, bytes)), { code: 'KV_TOO_LARGE' });
    const count = Math.min(this.#draw('concurrent-values'), Math.ceil(CONCURRENT_BYTES_MAX / bytes));
    const keys = listOf(count, (index) => `${key}${index}`);
    const values = listOf(count, (index) => textOf(index, bytes));
    await all(values.map((value, index) => client.put(`${key}${index}`, value)));
    assertSame('the values', await client.getMany(keys), values);
    assertSame('the scanned keys', await scanKeys(client, key), keys.toSorted());
    if (bytes > CONCURRENT_BYTES_MAX) return;
    const value = textOf(count, bytes);
    const [, between, , last] = await all<unknown>([
      client.put(key, value),
      client.get(key),
      client.put(key, 'last'),
      client.get(key),
    ]);
    assertSame('the pipelined reads', [between, last], [value, 'last']);
  }

  /** Checks that keys that differ only in their last byte have their own values and locks. */
  async #checkKeys(client: Client, prefix: string): Promise<void> {
    const bytes = this.#draw('key-bytes');
    const keyOf = (index: number): string => `${prefix.padEnd(bytes - 1, 'k')}${index}`;
    if (bytes > limits.KEY_BYTES_MAX) return assert.rejects(client.put(keyOf(0), ''), { code: 'KV_BAD_KEY' });
    const valueBytes = Math.min(this.#draw('value-bytes'), 2 * limits.FRAGMENT_BYTES);
    const keys = listOf(2, keyOf);
    const values = listOf(2, (index) => textOf(index, valueBytes));
    await client.lock(keys, { waitMs: TIMEOUT_MS }, () =>
      all(values.map((value, index) => client.put(keyOf(index), value))),
    );
    assertSame('the values', await client.getMany(keys), values);
    assertSame('the scanned keys', await scanKeys(client, prefix), keys);
    assertSame('the range', await Array.fromAsync(client.range({ prefix }), ({ key }) => key), keys);
  }

  /** Checks that a transaction is applied completely if it is within the limits, and otherwise not at all. */
  async #checkTransaction(client: Client, prefix: string): Promise<void> {
    const keys = listOf(this.#draw('transaction-writes'), (index) => `${prefix}${index}`);
    const headBytes = atomic.OPERATION_HEAD_BYTES + atomic.TTL_BYTES;
    const emptyBytes = keys.reduce((sum, key) => sum + headBytes + key.length, atomic.ATOMIC_COUNT_BYTES);
    const bytes = Math.max(emptyBytes, this.#draw('transaction-bytes'));
    const values = keys.map((_, index) => textOf(index, Math.floor((bytes - emptyBytes + index) / keys.length)));
    const limit = atomic.BULK_LIMITS;
    const fits =
      keys.length <= limit.operations &&
      bytes <= limit.bytes &&
      values.every(({ length }) => length <= limit.valueBytes);
    try {
      await commitBulk(
        client,
        values.map((value, index) => ({ put: `${prefix}${index}`, value })),
      );
    } catch (error) {
      if (fits || !isRejectedForSize(error)) throw error;
      return assertSame('the keys of a rejected transaction', await scanKeys(client, prefix), []);
    }
    assert.ok(fits, `a transaction of ${keys.length} writes and ${bytes} bytes was accepted`);
    assertSame('the values', await readBulk(client, keys), values);
    await commitBulk(
      client,
      keys.flatMap((key) => [{ check: key, exists: true }, { delete: key }]),
    );
    assertSame('the keys after their deletion', await scanKeys(client, prefix), []);
  }

  /** Checks that every write of a batch is applied, and its keys expire together. */
  async #checkBatch(side: SideClient, prefix: string): Promise<void> {
    const { client } = side;
    const keys = listOf(this.#draw('batch-operations'), (index) => `${prefix}${index}`);
    for (const result of await client.batch(keys.map((put) => ({ put, value: put }))))
      if (!result.ok) throw result.error;
    assertSame('the values', await client.getMany(keys), keys);
    assertSame('the scanned keys', await scanKeys(client, prefix), keys.toSorted());
    await all(keys.map((key) => client.put(key, '', { ttlMs: TTL_MS })));
    await side.sleep(2 * TTL_MS);
    assertSame('the keys after their TTL', await scanKeys(client, prefix), []);
  }

  /** Checks that pipelined increments of one key are applied once each, and in order (R22, R29). */
  async #checkPipeline(client: Client, key: string): Promise<void> {
    const count = this.#draw('pipelined-writes');
    assertSame(
      'the sums',
      await all(listOf(count, () => client.incr(key))),
      listOf(count, (index) => BigInt(index + 1)),
    );
  }

  /** Checks that every waiter gets the lock, alone and with a higher token. */
  async #checkWaiters(side: SideClient, other: SideClient, key: string): Promise<void> {
    let isHeld = false;
    let lastToken = 0n;
    const hold = async ({ token }: { readonly token: bigint }): Promise<void> => {
      assert.ok(!isHeld, 'the lock has two holders');
      assert.ok(token > lastToken, `token ${token} was granted after ${lastToken}`);
      [isHeld, lastToken] = [true, token];
      await side.sleep(1);
      isHeld = false;
    };
    await all(
      listOf(this.#drawSerial('lock-waiters'), (index) =>
        (index % 2 === 0 ? side : other).client.lock(key, { waitMs: 2 * TIMEOUT_MS }, hold),
      ),
    );
  }

  /** Checks that the end of a session frees all of its locks. */
  async #checkHeldLocks(client: Client, prefix: string): Promise<void> {
    const keys = listOf(this.#draw('held-locks'), (index) => `${prefix}${index}`);
    const holder = this.addClient();
    const options = { waitMs: TIMEOUT_MS };
    const held = await all(keys.map((key) => holder.client.lock(key, options)));
    holder.crash(false);
    const tokens = await all(keys.map((key) => client.lock(key, options, ({ token }) => token)));
    assert.ok(
      held.every(({ token }, index) => token < (tokens[index] as bigint)),
      'a token has not increased',
    );
  }

  /** Checks that a watcher that resumes behind a backlog receives each change once, or a reset and all keys. */
  async #checkWatch(writer: Client, reader: Client, prefix: string): Promise<void> {
    const bytes = this.#draw('watch-backlog-bytes') / BACKLOG_EVENTS;
    const seen = new Map<string, unknown>();
    const readUntilSynced = async (after?: string): Promise<string> => {
      for await (const update of reader.watch({ prefix, after })) {
        if (update.type === 'synced') return update.cursor;
        if (update.type === 'reset') seen.clear();
        for (const event of update.type === 'changes' ? update.events : []) {
          assert.ok(event.type === 'put' && !seen.has(event.key), `unexpected ${event.type} of ${event.key}`);
          seen.set(event.key, event.value);
        }
      }
      assert.fail('the watch has ended');
    };
    const cursor = await readUntilSynced();
    const values = listOf(BACKLOG_EVENTS, (index) => textOf(index, bytes));
    await all(values.map((value, index) => writer.put(`${prefix}${index}`, value)));
    await readUntilSynced(cursor);
    assertSame(
      'the watched values',
      listOf(seen.size, (index) => seen.get(`${prefix}${index}`)),
      values,
    );
  }
}
