/**
 * Checks that a rejected request has no effect, before or after the rejection. The linearizability checker notices such
 * an effect only if a client happens to read it, whereas this check sees every value that a replica stores.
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
  /**
   * The most recently rejected lock requests. A client never requests the same lock twice, so it is a bug if one of
   * these clients ever holds the lock that it was denied.
   */
  #locks: { readonly key: Uint8Array; readonly client: string }[] = [];

  started(node: Node): void {
    onNewState(node, (state) => this.#watch(state));
  }

  #watch(state: PartitionState): void {
    const put = state.keys.put.bind(state.keys);
    state.keys.put = (key, keyStart, keyEnd, value, start, end, ...rest): number => {
      this.#onStored(key.subarray(keyStart, keyEnd), value.subarray(start, end));
      return put(key, keyStart, keyEnd, value, start, end, ...rest);
    };
    const putLarge = state.keys.putLarge.bind(state.keys);
    state.keys.putLarge = (key, keyStart, keyEnd, value, ...rest): number => {
      this.#onStored(key.subarray(keyStart, keyEnd), value);
      return putLarge(key, keyStart, keyEnd, value, ...rest);
    };
    const apply = state.apply.bind(state);
    state.apply = (log, position): void => {
      apply(log, position);
      if (state.locks.size > 0) this.#checkLocks(state);
    };
  }

  #onStored(key: Uint8Array, value: Uint8Array): void {
    if (key.length <= KEY_BYTES_MAX)
      this.#note(this.#stored, decoder.decode(key), decoder.decode(value.subarray(0, VALUE_PREFIX)));
  }

  /** Records that a client was told that its write of `value` had no effect. Fails the run if a replica applied it. */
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
