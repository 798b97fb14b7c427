/** Applies RATE, which takes tokens from a bucket or blocks an ID of a rate limiter, at the entry's log time (C27). */
import { readU48 } from '../../base/bytes.ts';
import * as rate from '../../protocol/token-bucket.ts';
import { RecordStatus } from '../../replication/outcomes.ts';
import type { PartitionState } from '../partition-state.ts';
import { sumOf, writeSum } from './increment.ts';
import { KeyChange } from './key-listeners.ts';
import { deadlineOf } from './key-writes.ts';
import { BLOCKED_COUNT } from './window-counter.ts';

const U32_RANGE = 2 ** 32;

const bucket = new rate.TokenBucket();
const value: Uint8Array = new Uint8Array(rate.BUCKET_BYTES_MAX);

export function applyRate(state: PartitionState): void {
  const { entry, keys } = state;
  const { data, keyStart, keyEnd } = entry;
  const slot = keys.access(data, keyStart, keyEnd);
  const action = rate.rateActionOf(data, keyEnd);
  if (action === rate.RateAction.blockWindow) return blockWindow(state, slot);
  if (!loadBucket(state, slot)) return state.setOutcome(RecordStatus.notInteger, 0, 0);
  bucket.prepareWrite();
  if (action === rate.RateAction.blockBucket) bucket.block(entry.span);
  else {
    const cost = readU48(data, keyEnd + rate.RATE_COST);
    const waitMs = bucket.waitMs(cost);
    if (waitMs > 0) {
      if (bucket.fillsSooner) storeBucket(state);
      state.setOutcome(RecordStatus.refused, Math.floor(waitMs / U32_RANGE), waitMs | 0);
      return setRemaining(state);
    }
    bucket.take(cost);
  }
  storeBucket(state);
  state.applied();
  setRemaining(state);
}

function storeBucket({ entry, keys, keyListeners }: PartitionState): void {
  const { data, keyStart, keyEnd, epoch, operation, timeMs } = entry;
  keys.put(data, keyStart, keyEnd, value, 0, bucket.write(value), epoch, operation, timeMs + bucket.ttlMs);
  keyListeners.notify(KeyChange.written, data, keyStart, keyEnd);
}

/** Loads the entry's bucket from the key in `slot`. Returns false if the key holds something else. */
function loadBucket({ entry: { data, keyEnd, timeMs }, keys }: PartitionState, slot: number): boolean {
  const capacity = readU48(data, keyEnd + rate.RATE_CAPACITY);
  bucket.reset(capacity, readU48(data, keyEnd + rate.RATE_REFILL), readU48(data, keyEnd + rate.RATE_PERIOD));
  if (slot < 0) return true;
  const length = keys.valueLength(slot);
  if (length > rate.BUCKET_BYTES_MAX) return false;
  const start = keys.valueOffset(slot);
  return bucket.read(keys.valueChunk(slot), start, start + length, keys.deadlineMs(slot) - timeMs);
}

function setRemaining(state: PartitionState): void {
  const { remaining } = bucket;
  state.payloadHigh = Math.floor(remaining / U32_RANGE);
  state.payloadLow = remaining | 0;
}

/** Replaces the counter in `slot` with a block. A counter that already denies every call does not expire earlier. */
function blockWindow(state: PartitionState, slot: number): void {
  const { entry, keys } = state;
  const count = sumOf(keys, slot, 0n);
  if (count === null) return state.setOutcome(RecordStatus.notInteger, 0, 0);
  const isUsedUp = count >= readU48(entry.data, entry.keyEnd + rate.RATE_CAPACITY);
  const deadlineMs = Math.max(deadlineOf(entry), isUsedUp ? keys.deadlineMs(slot) : 0);
  writeSum(state, entry.keyStart, entry.keyEnd, BigInt(BLOCKED_COUNT), deadlineMs);
  state.applied();
}
