/** Hashes the state of a partition's replica, so that the simulator can compare replicas cheaply. */
import { pushAll } from '../../base/arrays.ts';
import { absorb, finish } from '../../base/mix.ts';
import { kindOfId } from '../../state/feeds/range-map.ts';
import type { PartitionState } from '../../state/partition-state.ts';

/**
 * Returns a hash of a replica's keys, locks, records of lost locks, sessions and feeds. The hash does not depend on the
 * order in which they are stored.
 */
export function digestOf(state: PartitionState): number {
  const held = keysDigest(state) + Math.imul(locksDigest(state), 3) + Math.imul(sessionsDigest(state), 7);
  const ephemeral = state.keys.ephemeralCount === 0 ? 0 : selectedKeysDigest(state, true);
  return (held + Math.imul(lossesDigest(state), 11) + Math.imul(ephemeral, 13) + Math.imul(feedsDigest(state), 17)) | 0;
}

/** Only the range and the head of a feed are replicated state (C10). */
function feedsDigest({ feeds }: PartitionState): number {
  let sum = feeds.size;
  for (let id = 0; id < feeds.capacity; id += 1) {
    const feed = feeds.at(id);
    if (feed !== null)
      sum = (sum + hashOf(feeds.rangeOf(feed), [kindOfId(id), feed.owner, feed.headEpoch, feed.headOperation])) | 0;
  }
  return sum;
}

function lossesDigest({ losses }: PartitionState): number {
  let sum = losses.added;
  for (const { key, cause, atMs, epoch, operation, sinceMs } of losses.from(0))
    sum = (sum + hashOf(key, [cause, atMs % 2 ** 32, epoch, operation, sinceMs % 2 ** 32])) | 0;
  return sum;
}

/** Returns a hash of the persistent keys, which are the ones that a store must have (C21). */
export function keysDigest(state: PartitionState): number {
  return selectedKeysDigest(state, false);
}

/** The buffer into which each key and its value are copied for hashing. */
const scratch: Uint8Array = new Uint8Array(1024 * 1024);

function selectedKeysDigest({ keys }: PartitionState, isEphemeral: boolean): number {
  let sum = isEphemeral ? keys.ephemeralCount : keys.persistentSize;
  for (let slot = keys.next(0); slot >= 0; slot = keys.next(slot + 1)) {
    if (keys.isEphemeral(slot) !== isEphemeral) continue;
    const length = keys.keyLength(slot) + keys.valueLength(slot);
    const bytes = length <= scratch.length ? scratch.subarray(0, length) : new Uint8Array(length);
    keys.copyKey(slot, bytes, 0);
    keys.copyValue(slot, bytes, keys.keyLength(slot));
    const words = [keys.keyLength(slot), keys.epoch(slot), keys.operation(slot), keys.deadlineMs(slot) % 2 ** 32];
    sum = (sum + hashOf(bytes, words)) | 0;
  }
  return sum;
}

function locksDigest({ locks }: PartitionState): number {
  let sum = locks.size;
  for (let slot = locks.next(0); slot >= 0; slot = locks.next(slot + 1)) {
    const bytes = new Uint8Array(locks.keyLength(slot));
    locks.copyKey(slot, bytes, 0);
    const words: number[] = [];
    for (let held = locks.firstGranted(slot); held >= 0; held = locks.grantedAfter(held)) {
      const { mode = -1, sequence = -1 } = locks.conversionOf(held) ?? {};
      pushAll(words, [...wordsOf(locks.requests, held), mode, sequence, locks.previousGrantOf(held)?.operation ?? -1]);
      if (locks.requests.permits(held) > 0) pushAll(words, slotsOf(locks, held));
    }
    for (let held = locks.firstConverting(slot); held >= 0; held = locks.convertingAfter(held))
      words.push(locks.requests.attachment(held), locks.requests.sequence(held));
    for (let waiter = locks.firstWaiter(slot); waiter >= 0; waiter = locks.waiterAfter(waiter))
      pushAll(words, wordsOf(locks.requests, waiter));
    sum = (sum + hashOf(bytes, words)) | 0;
  }
  return sum;
}

/** Returns the slots of a semaphore that a granted request for permits holds (C24). */
export function slotsOf({ permits }: PartitionState['locks'], request: number): number[] {
  const slots: number[] = [];
  for (let slot = permits.nextSlot(request, 0); slot >= 0; slot = permits.nextSlot(request, slot + 1)) slots.push(slot);
  return slots;
}

function wordsOf(requests: PartitionState['locks']['requests'], request: number): number[] {
  return [
    requests.attachment(request),
    requests.sequence(request),
    requests.tokenEpoch(request),
    requests.tokenOperation(request),
    requests.mode(request),
    requests.flow(request),
    requests.permits(request),
    requests.permitLimit(request),
    requests.delayMs(request),
    requests.untilMs(request) % 2 ** 32,
    requests.label(request).length,
  ];
}

function sessionsDigest({ attachments }: PartitionState): number {
  let sum = attachments.size;
  for (const { slot, epoch, operation } of attachments)
    sum = (sum + hashOf(EMPTY, [slot, epoch, operation, attachments.outcomes.lowestUnanswered(slot)])) | 0;
  return sum;
}

/** The size up to which data is hashed in full. For longer data, only one in every `SAMPLE_STEP` bytes is hashed. */
const FULL_HASH_BYTES_MAX = 4096;
const SAMPLE_STEP = 61;

const EMPTY: Uint8Array = new Uint8Array(0);

export function hashOf(bytes: Uint8Array, words: readonly number[]): number {
  let hash = bytes.length;
  const step = bytes.length > FULL_HASH_BYTES_MAX ? SAMPLE_STEP : 1;
  for (let at = 0, end = bytes.length; at < end; at += step) hash = (Math.imul(hash, 31) + (bytes[at] as number)) | 0;
  for (const word of words) hash = absorb(hash, word | 0);
  return finish(hash);
}
