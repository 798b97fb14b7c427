/**
 * Checks that a rejected request has no effect, before or after the rejection. The history checker notices such an effect only if a
 * client happens to read it; this one sees every value that a replica stores.
 */

import type { Node } from '../../../src/node/node.ts';
import type { PartitionState } from '../../../src/state/partition-state.ts';
import { onNewState } from '../../../src/testing/observers/newest-state.ts';
import { RunPart } from '../scenario/run-part.ts';

const RULE = 'a rejected write took effect';
/** The workload's values are unique within this many leading characters. */
const VALUE_PREFIX = 24;
const KEY_BYTES_MAX = 64;
const decoder = new TextDecoder();
const encoder = new TextEncoder();

export class RejectionWatch extends RunPart {
  readonly #stored: Set<string> = new Set();
  readonly #rejected: Set<string> = new Set();
  /** The most recent rejected lock requests. A client never requests a key twice, so any grant of one is a bug. */
  #locks: { readonly key: Uint8Array; readonly client: string }[] = [];

  started(node: Node): void {
    onNewState(node, (state) => this.#watch(state));
  }

  #watch(state: PartitionState): void {
    const put = state.keys.put.bind(state.keys);
    state.keys.put = (key, keyStart, keyEnd, value, start, end, ...rest): number => {
      if (keyEnd - keyStart <= KEY_BYTES_MAX) {
        const prefix = decoder.decode(value.subarray(start, Math.min(end, start + VALUE_PREFIX)));
        this.#note(this.#stored, decoder.decode(key.subarray(keyStart, keyEnd)), prefix);
      }
      return put(key, keyStart, keyEnd, value, start, end, ...rest);
    };
    const apply = state.apply.bind(state);
    state.apply = (log, position): void => {
      apply(log, position);
      if (state.locks.size > 0) this.#checkLocks(state);
    };
  }

  /** Records that a client's write of `value` was rejected with the outcome `not-done`. */
  writeRejected(key: string, value: string): void {
    this.counters.count('rejectionsWatched');
    this.#note(this.#rejected, key, value.slice(0, VALUE_PREFIX));
  }

  /** Records that a client's lock request was rejected because the lock was busy. */
  lockRejected(key: string, client: string): void {
    this.counters.count('rejectionsWatched');
    this.#locks = [...this.#locks.slice(-20), { key: encoder.encode(key), client }];
  }

  #note(writes: Set<string>, key: string, value: string): void {
    const write = `'${value}' to '${key}'`;
    writes.add(write);
    if (this.#stored.has(write) && this.#rejected.has(write))
      this.world.fail(RULE, `the write of ${write} was reported as not done, but a replica applied it`);
  }

  #checkLocks({ locks, attachments }: PartitionState): void {
    for (const { key, client } of this.#locks) {
      const slot = locks.find(key, 0, key.length);
      const held = slot < 0 ? -1 : locks.firstGranted(slot);
      if (held >= 0 && attachments.atSlot(locks.requests.attachment(held))?.name === client)
        this.world.fail(RULE, `${client} was told that '${decoder.decode(key)}' is busy, but holds the lock`);
    }
  }
}
