/**
 * Fuzzes a replica with replication log entries, one per input frame. Applying an entry that `isEntry` accepts must not
 * throw. An ephemeral key must never outlive the exclusive lock under which it was written (C19).
 */
import { Arena } from '../../../src/base/arena.ts';
import { FRAME_LENGTH_MAX } from '../../../src/protocol/limits.ts';
import { APND } from '../../../src/protocol/opcode.ts';
import { WriteKind } from '../../../src/protocol/operations.ts';
import { EntryKind } from '../../../src/replication/entry-kind.ts';
import { ReplicationLog } from '../../../src/replication/replication-log.ts';
import { isEntry } from '../../../src/state/entry-check.ts';
import { PartitionState } from '../../../src/state/partition-state.ts';
import * as bodies from '../../../test/helpers/bodies.ts';
import { mustHold, type Target } from '../target.ts';
import { bytes, frame, number, readStream } from '../world/frames.ts';
import { SESSION } from './requests.ts';

const EPOCH = 1;
const TIME_MS = 1000;
/**
 * The ID that identifies the fuzzer's client session in its writes. Before a session can write to a partition, it
 * registers through a log entry, whose revision becomes this ID. Here that is the first entry of the log.
 */
const ATTACHMENT: bigint = (BigInt(EPOCH) << 32n) + 1n;
const TOKEN: bigint = ATTACHMENT + 1n;
const ATTACH: Uint8Array = frame(
  APND,
  0,
  EntryKind.attach,
  bodies.attach({ partition: 0, session: SESSION }).subarray(4),
);

export function entriesTarget(): Target {
  let arena = new Arena({ low: 1, high: 2 });
  return {
    name: 'entries',
    framesFrom: 0,
    inputBytesMax: 2048,
    inputsPerLife: 1000,
    seeds: [...seeds(), ...semaphoreSeeds(), rateSeed(), reservationSeed()],
    words: [number(8, ATTACHMENT), number(8, TOKEN)],
    reset: () => {
      arena = new Arena({ low: 1, high: 2 });
    },
    run: (input) => void run(arena, input),
  };
}

function request(kind: number, sequence: number, parts: Partial<bodies.WriteParts>): Uint8Array {
  return frame(APND, 0, kind, bodies.write({ attachment: ATTACHMENT, key: 'e', sequence, ...parts }).subarray(4));
}

/** Returns a seed input that reserves in a window and a bucket, and then refunds one and charges the other. */
function reservationSeed(): Uint8Array {
  const entries = [0, 0, 1, 1].map((action, index) => {
    const [isBucket, key] = index % 2 === 0 ? [0, 'n'] : [1, 'e'];
    const payload = bodies.reservationOf(action, { isBucket, cost: [2, 2, 0, 9][index] }, [key, `${key}w`, `${key}r`]);
    return request(WriteKind.reservation, index + 1, { key, payload });
  });
  return bytes(ATTACH, ...entries);
}

/**
 * Returns a seed input with rate limiter log entries. They take tokens from a token bucket, block the bucket for a
 * time, take tokens again, and block a second limiter that counts per window.
 */
function rateSeed(): Uint8Array {
  return bytes(
    ATTACH,
    ...[0, 1, 0, 2].map((action, index) =>
      request(WriteKind.rate, index + 1, {
        key: action === 2 ? 'n' : 'e',
        span: action,
        payload: bodies.rateOf(action),
      }),
    ),
  );
}

/**
 * Returns seed inputs with log entries in which two requests wait for a semaphore, and its holder then loses or
 * releases permits.
 */
function semaphoreSeeds(): Uint8Array[] {
  const start = bytes(
    ATTACH,
    ...[3, 1, 2].map((permits, index) =>
      request(WriteKind.acquire, index + 1, {
        span: 1000,
        payload: bodies.permitsOf(permits, 3 + index, { delayMs: 10, mixesLimits: true }),
      }),
    ),
  );
  return [
    request(WriteKind.release, 4, { revision: TOKEN, flags: bodies.NAMES_GRANT, payload: number(4, 1) }),
    request(WriteKind.acquire, 4, { payload: bodies.lockOf(0x45) }),
    request(WriteKind.acquire, 4, { revision: TOKEN, payload: bodies.conversionOf(5, 1) }),
    frame(APND, 0, EntryKind.detach, number(8, ATTACHMENT), 1),
    frame(APND, 0, EntryKind.evictKey, number(8, 0), number(2, 1), 'e', number(8, 50)),
  ].map((end) => bytes(start, end, frame(APND, 0, EntryKind.endDelay, number(8, 0), number(2, 1), 'e')));
}

/**
 * Returns seed inputs with log entries that write a watched ephemeral key, which exists only while its lock is held.
 * Each input then gives up that lock in a different way.
 */
function seeds(): Uint8Array[] {
  const operations = bodies.operationsPayload([
    [1, 'e', number(8, 0)],
    [6, 'e', bytes('up')],
    [9, 'e', bytes('message')],
    [5, 'p', bytes(number(6, 50), 'v')],
    [7, 'd'],
    [8, 'n', bytes(number(6, 0), number(8, 1), number(8, -5), number(8, 5))],
  ]);
  const start = bytes(
    ATTACH,
    request(WriteKind.acquire, 1, { payload: bodies.lockOf(0x85, { delayMs: 10 }) }),
    frame(APND, 0, EntryKind.feed, 1, 1),
    frame(APND, 0, EntryKind.feed, 1, 0, 'e'),
    frame(APND, 0, EntryKind.feed, 1, 2, 'e'),
    frame(APND, 0, EntryKind.feed, 1, 3),
    request(WriteKind.atomic, 2, { flags: bodies.FENCED, payload: bytes(operations, bodies.fence(TOKEN)) }),
    frame(APND, 0, EntryKind.saveVersion, 1, 3, number(6, 50), number(6, TIME_MS), 'p'),
    request(WriteKind.put, 3, { payload: 'v' }),
  );
  return [
    request(WriteKind.release, 4, { revision: TOKEN, flags: bodies.STORE, payload: 'v' }),
    request(WriteKind.acquire, 4, { revision: TOKEN, payload: bodies.conversionOf(3, 0) }),
    frame(APND, 0, EntryKind.cancel, number(8, ATTACHMENT), number(4, 1), 1),
    frame(APND, 0, EntryKind.detach, number(8, ATTACHMENT), 1),
  ].map((end) => bytes(start, end, frame(APND, 0, EntryKind.feed, 2, 1)));
}

function run(arena: Arena, input: Uint8Array): void {
  const state = new PartitionState(arena, () => new Uint8Array(0));
  const log = new ReplicationLog();
  let operation = 0;
  for (const { body } of readStream(input, FRAME_LENGTH_MAX).frames) {
    const kind = body[0] ?? 0;
    const entry = bytes(kind, number(6, TIME_MS), body.subarray(1));
    // Skip what a replica never appends to its log: invalid entries, and messages that only advance the commit index.
    if (kind === EntryKind.commitOnly || !isEntry(entry, 0, entry.length)) continue;
    operation += 1;
    state.apply(log, log.append(EPOCH, operation, kind, TIME_MS, body, 1, body.length));
    checkEphemeralKeys(state);
    checkPermits(state);
  }
  state.discard();
}

function checkPermits({ locks }: PartitionState): void {
  for (const lock of locks.permits.locks) {
    let held = 0;
    for (let holder = locks.firstGranted(lock); holder >= 0; holder = locks.grantedAfter(holder))
      held += locks.requests.permits(holder);
    mustHold(held <= locks.permits.limitOf(lock), 'a semaphore grants no more permits than its highest limit');
  }
}

function checkEphemeralKeys({ keys, locks }: PartitionState): void {
  for (let slot = keys.next(0); slot >= 0; slot = keys.next(slot + 1)) {
    if (!keys.isEphemeral(slot)) continue;
    const start = keys.keyOffset(slot);
    const lock = locks.find(keys.keyChunk(slot), start, start + keys.keyLength(slot));
    mustHold(lock >= 0 && locks.isHeldExclusively(lock), 'an ephemeral key has an exclusive lock');
  }
}
