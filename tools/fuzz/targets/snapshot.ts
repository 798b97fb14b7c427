/**
 * Fuzzes the sender and the receiver of a differential snapshot, which contains only the keys that a follower lacks
 * (S36). If the first input byte is even, the rest is loaded as a snapshot chunk (SNAP), with a valid checksum added.
 * Otherwise the rest is a follower's summary of its keys (SNPD), from which a primary builds a snapshot.
 */
import { crc32 } from 'node:zlib';
import { Arena } from '../../../src/base/arena.ts';
import { readU32 } from '../../../src/base/bytes.ts';
import type { Watermark } from '../../../src/durable/store-port.ts';
import { RowWriter } from '../../../src/durable/stored-rows.ts';
import { KeyvalError } from '../../../src/errors.ts';
import { BucketDigest } from '../../../src/keyspace/bucket-digest.ts';
import { contentDigest } from '../../../src/keyspace/content-digest.ts';
import { EPHEMERAL } from '../../../src/keyspace/key-table.ts';
import { WriteKind } from '../../../src/protocol/operations.ts';
import { EntryKind } from '../../../src/replication/entry-kind.ts';
import { ReplicationLog } from '../../../src/replication/replication-log.ts';
import { PartitionState } from '../../../src/state/partition-state.ts';
import type { BaseOffer } from '../../../src/state/snapshot/base-comparison.ts';
import { BaseCopy } from '../../../src/state/snapshot/base-copy.ts';
import { SLICE_HEAD_BYTES } from '../../../src/state/snapshot/layout.ts';
import { StateLoader } from '../../../src/state/snapshot/state-loader.ts';
import { StateSnapshot } from '../../../src/state/snapshot/state-snapshot.ts';
import { attach, permitsOf, write } from '../../../test/helpers/bodies.ts';
import { mustHold, STATELESS, type Target } from '../target.ts';
import { bytes, number } from '../world/frames.ts';

const HEAD = { partition: 0, epoch: 7, operation: 10, position: 10, timeMs: 1, epochs: [] };
/**
 * The keys in the follower's outdated copy. The primary has since removed `b`, changed `c`, and added `f` and the
 * ephemeral key `g`.
 */
const BASE_KEYS = { a: 'same', b: 'removed', c: 'old', d: 'same', e: '' };
const PRIMARY_KEYS = { a: 'same', c: 'new', d: 'same', e: '', f: 'added' };
const KEY_COUNT_BYTES = 4;

export function snapshotTarget(): Target {
  let arena = new Arena({ low: 1, high: 2 });
  const { keys, digest } = baseCopy(arena);
  const offer = { keys: keys.size, digest: digest as BucketDigest };
  const partsOf = (base: BaseOffer | null, state = primaryState(arena)): Uint8Array =>
    bytes(...slicesOf(state, base).map((slice) => slice.subarray(SLICE_HEAD_BYTES)));
  return {
    ...STATELESS,
    name: 'snapshot',
    inputsPerLife: 1000,
    seeds: [
      bytes(0, partsOf(offer)),
      bytes(0, partsOf(null)),
      bytes(0, partsOf(null, semaphoreState(arena))),
      bytes(1, number(4, offer.keys), offer.digest.encode()),
      bytes(1, number(4, offer.keys), new BucketDigest(16).encode()),
    ],
    reset: () => {
      arena = new Arena({ low: 1, high: 2 });
    },
    run: (input) => void ((input[0] ?? 0) % 2 === 0 ? receiveParts : receiveOffer)(arena, input.slice(1)),
  };
}

function receiveParts(arena: Arena, parts: Uint8Array): void {
  const checked = bytes(number(4, 0), parts);
  const state = load(arena, [bytes(number(4, crc32(checked)), checked)]);
  state?.discard();
}

function receiveOffer(arena: Arena, body: Uint8Array): void {
  const digest = BucketDigest.decode(body.subarray(KEY_COUNT_BYTES));
  if (digest === null) return;
  const primary = primaryState(arena);
  const state = load(arena, slicesOf(primary, { keys: readU32(body, 0), digest }));
  mustHold(
    state === null || contentDigest(state.keys) === contentDigest(primary.keys),
    "a follower either rejects a snapshot or ends up with the primary's keys",
  );
  state?.discard();
  primary.discard();
}

/**
 * Loads the chunks of a snapshot on a follower that has `BASE_KEYS`. Returns null if they are invalid or incomplete.
 */
function load(arena: Arena, slices: readonly Uint8Array[]): PartitionState | null {
  const loader = new StateLoader(arena, emptyState, () => baseCopy(arena));
  try {
    for (const slice of slices) loader.take(slice);
  } catch (error) {
    if (!(error instanceof KeyvalError)) throw error;
  }
  if (loader.done) return loader.state();
  loader.abandon();
  return null;
}

function slicesOf(state: PartitionState, offer: BaseOffer | null): Uint8Array[] {
  const snapshot = new StateSnapshot(state, HEAD, () => true, offer);
  while (snapshot.isPreparing) snapshot.prepare();
  const slices: Uint8Array[] = [];
  for (let slice = snapshot.next(4096); slice !== null; slice = snapshot.next(4096)) slices.push(slice);
  return slices;
}

function emptyState(arena: Arena): PartitionState {
  return new PartitionState(arena, () => new Uint8Array(0));
}

function primaryState(arena: Arena): PartitionState {
  const state = emptyState(arena);
  for (const [key, value] of Object.entries(PRIMARY_KEYS))
    state.keys.put(bytes(key), 0, key.length, bytes(value), 0, value.length, HEAD.epoch, 1, 0);
  state.keys.put(bytes('g'), 0, 1, bytes('up'), 0, 2, HEAD.epoch, 1, EPHEMERAL);
  for (const kind of [0, 1, 2, 3]) state.feeds.add(kind, bytes('a'), 0, 1, HEAD.epoch, 2);
  state.lockEntries.hasOnlyEarlyLocks = true;
  state.restoredAt(HEAD.epoch, HEAD.operation, HEAD.timeMs);
  return state;
}

/** Returns a state with a semaphore that has two holders and a waiter. */
function semaphoreState(arena: Arena): PartitionState {
  const state = emptyState(arena);
  const log = new ReplicationLog();
  const apply = (operation: number, kind: number, request: Uint8Array): void =>
    state.apply(log, log.append(HEAD.epoch, operation, kind, HEAD.timeMs, request, 4, request.length));
  apply(1, EntryKind.attach, attach({ partition: 0, session: new Uint8Array(16) }));
  const attachment = (BigInt(HEAD.epoch) << 32n) + 1n;
  for (const sequence of [1, 2, 3]) {
    const request = write({ attachment, sequence, key: 's', span: 1000, payload: permitsOf(sequence, 4) });
    apply(1 + sequence, WriteKind.acquire, request);
  }
  state.restoredAt(HEAD.epoch, HEAD.operation, HEAD.timeMs);
  return state;
}

function baseCopy(arena: Arena): BaseCopy {
  const rows = new RowWriter();
  for (const [key, value] of Object.entries(BASE_KEYS))
    rows.entry(bytes(key), 0, key.length, bytes(value), 0, value.length, HEAD.epoch, 1, 0);
  const base = new BaseCopy(arena, { keys: Object.keys(BASE_KEYS).length } as Watermark, true);
  base.add(rows.take());
  return base;
}
