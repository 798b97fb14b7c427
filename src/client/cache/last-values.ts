/**
 * The values that `cached` serves during an outage if a call has `fallbackMs`. A value is discarded when a write of
 * this client to its key ends, even in failure, and when a read or a watch finds the key changed.
 */
import type { Clock } from '../../base/ports.ts';
import { LOAD } from '../../protocol/opcode.ts';
import { type Key, keyText } from '../input/key-buffer.ts';
import { type KeyRequest, writesOf } from '../requests/key-writes.ts';
import { LruMap } from './lru-map.ts';

const KEYS_MAX = 10_000;
const BYTES_MAX: number = 32 * 1024 * 1024;
/** The size of the largest value that is retained. A larger one would evict too many others. */
const RETAINED_BYTES_MAX: number = BYTES_MAX / 4;

interface KeyState {
  invalidations: number;
  reads: number;
  /** The revision that was last read or stored. */
  revision: bigint;
  value: { readonly bytes: Uint8Array; readonly obtainedAtMs: number; readonly expiresAtMs: number } | null;
}

/** A key's counters at the start of a read or computation. They show whether its result is outdated when it arrives. */
export interface Observation {
  readonly name: string;
  readonly state: KeyState;
  readonly invalidations: number;
  readonly reads: number;
}

/** The last known value of each tracked key. The methods identify a key by its `keyText`. */
export class LastValues {
  readonly #states: LruMap<KeyState> = new LruMap(KEYS_MAX, BYTES_MAX);
  readonly #clock: Pick<Clock, 'monotonicMs'>;

  constructor(clock: Pick<Clock, 'monotonicMs'>) {
    this.#clock = clock;
  }

  /** Starts to retain the values of a key, or marks it as recently used. */
  track(name: string): void {
    if (this.#states.get(name) === undefined)
      this.#states.set(name, { invalidations: 0, reads: 0, revision: 0n, value: null });
  }

  /** Returns a copy of the value, unless it has expired or was obtained at least `ageMsMax` ago. */
  get(name: string, ageMsMax: number): Uint8Array | undefined {
    const value = this.#states.peek(name)?.value;
    const isUsable = value && this.#clock.monotonicMs() < Math.min(value.expiresAtMs, value.obtainedAtMs + ageMsMax);
    return isUsable ? value.bytes.slice() : undefined;
  }

  /** Returns a key's counters, or undefined if it is not tracked. Call it before a read or a computation. */
  observe(name: string): Observation | undefined {
    const state = this.#states.peek(name);
    return state && { name, state, invalidations: state.invalidations, reads: state.reads };
  }

  /** Records the reply to a read. `bytes` is null if the key has no value. */
  onRead(start: Observation, revision: bigint, bytes: Uint8Array | null, ttlMs: number): void {
    const { name, state } = start;
    if (bytes !== null && state.invalidations === start.invalidations) this.#retain(start, bytes, ttlMs);
    else if (bytes === null || revision !== state.revision) this.#discard(name);
    state.reads += 1;
    state.revision = revision;
  }

  /** Records a result that has replaced the revision `replaced`. That write itself has counted as one invalidation. */
  onStored(start: Observation, replaced: bigint, revision: bigint, bytes: Uint8Array, ttlMs: number): void {
    const { state } = start;
    if (state.invalidations !== start.invalidations + 1 || ![replaced, revision].includes(state.revision)) return;
    state.revision = revision;
    this.#retain(start, bytes, ttlMs);
  }

  /** Records a result that was computed without the cluster. Any read since its start may have seen a newer state. */
  onComputed(start: Observation, bytes: Uint8Array, ttlMs: number): void {
    const { invalidations, reads } = start.state;
    if (invalidations === start.invalidations && reads === start.reads) this.#retain(start, bytes, ttlMs);
  }

  onRequestEnd(operation: KeyRequest): void {
    if (operation.opcode === LOAD) this.#states.clear();
    else if (operation.row.mutates) for (const { key } of writesOf(operation)) this.#invalidate(key);
  }

  /** Applies the events of a watch, which may be older than the retained values. */
  onEvents(events: readonly { readonly keyBytes: Uint8Array; readonly revision: bigint }[]): void {
    for (const { keyBytes, revision } of events) {
      const name = keyText(keyBytes);
      if (revision > (this.#states.peek(name)?.revision ?? revision)) this.#invalidate(name);
    }
  }

  invalidate(key: Key): void {
    this.#invalidate(keyText(key));
  }

  invalidatePrefix(prefix: Key): void {
    const start = keyText(prefix);
    for (const name of this.#states.names()) if (name.startsWith(start)) this.#invalidate(name);
  }

  #invalidate(name: string): void {
    const state = this.#states.peek(name);
    if (state !== undefined) state.invalidations += 1;
    this.#discard(name);
  }

  #discard(name: string): void {
    const state = this.#states.peek(name);
    if (state === undefined) return;
    state.value = null;
    this.#states.resize(name, 0);
  }

  #retain({ name, state }: Observation, given: Uint8Array, ttlMs: number): void {
    // An evicted state has missed the invalidations since its eviction.
    if (this.#states.peek(name) !== state || given.length > RETAINED_BYTES_MAX) return this.#discard(name);
    const previous = state.value?.bytes;
    // The given bytes may be part of a much larger buffer.
    const bytes = previous && Buffer.compare(previous, given) === 0 ? previous : new Uint8Array(given);
    const nowMs = this.#clock.monotonicMs();
    state.value = { bytes, obtainedAtMs: nowMs, expiresAtMs: nowMs + ttlMs };
    this.#states.resize(name, bytes.length);
  }
}
