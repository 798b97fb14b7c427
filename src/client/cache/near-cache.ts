/**
 * The near cache, which holds time-limited copies of keys inside the client's process. It stores bytes and decodes them
 * on every hit, so callers may safely mutate the values that they receive.
 */
import { readU32 } from '../../base/bytes.ts';
import type { Clock, Timers } from '../../base/ports.ts';
import { COPY_LENT } from '../../protocol/copy-codec.ts';
import { type Asked, LentCopy } from '../../protocol/lent-copy.ts';
import type { ClientPorts } from '../connection/node-link.ts';
import { readCopy } from '../connection/reply-decoders.ts';
import { type Codec, decodeError } from '../input/codecs.ts';
import { withKeyInMessage } from '../input/key-in-errors.ts';
import type { NearCacheSettings } from '../input/options.ts';
import type { Operation, Settle } from '../requests/operation.ts';
import { LruMap } from './lru-map.ts';

/** The memory limits for the cached values and for the per-key read counters (P6). */
const COPIES_BYTES_MAX: number = 60 * 1024 * 1024;
const COUNTED_BYTES_MAX: number = 4 * 1024 * 1024;
/** A key is cached starting with its Nth read, so that keys that are read only once do not evict others (P4). */
const READS_BEFORE_CACHING = 3;

export class NearCache {
  readonly #copies: LruMap<LentCopy>;
  readonly #counted: LruMap<{ reads: number }>;
  readonly #ageMsMax: number;
  readonly #codec: Codec<unknown>;
  readonly #clock: Clock;
  readonly #pacer: HitPacer;

  constructor({ keys, maxAgeMs }: NearCacheSettings, codec: Codec<unknown>, { clock, timers }: ClientPorts) {
    this.#copies = new LruMap(keys, COPIES_BYTES_MAX);
    this.#counted = new LruMap(keys, COUNTED_BYTES_MAX);
    this.#ageMsMax = maxAgeMs;
    this.#codec = codec;
    this.#clock = clock;
    this.#pacer = new HitPacer(timers);
  }

  /** Settles a read from the cache and returns true. Returns false if the key is not cached or its copy has expired. */
  serve(name: string, { key, shape, codec, resolve, reject }: Operation): boolean {
    const copy = this.#copies.get(name);
    if (copy === undefined) return false;
    const nowMs = this.#clock.monotonicMs();
    const ageMs = copy.ageMs(nowMs, this.#clock.unixMs());
    if (ageMs < 0) return false;
    try {
      const { body } = copy;
      this.#pacer.settle(
        resolve,
        readCopy(body, 0, body.length, shape, codec ?? this.#codec, ageMs, copy.ttlMs(nowMs)),
        nowMs,
      );
    } catch (error) {
      this.#copies.delete(name);
      reject(withKeyInMessage(decodeError(error), key));
    }
    return true;
  }

  /** Counts a read that goes to the primary. Returns true if the read should request a cacheable copy of the key. */
  wants(name: string): boolean {
    if (this.#copies.peek(name) !== undefined) return true;
    const counted = this.#counted.get(name) ?? { reads: 0 };
    if (counted.reads === 0) this.#counted.set(name, counted);
    counted.reads += 1;
    return counted.reads >= READS_BEFORE_CACHING;
  }

  /** Caches the primary's reply (COPY) to a read, unless the primary did not permit caching it. */
  keep(name: string, body: Uint8Array, asked: Asked): void {
    if (readU32(body, COPY_LENT) === 0) return;
    this.#copies.set(name, new LentCopy(body.slice(), asked, this.#clock.monotonicMs(), this.#ageMsMax), body.length);
  }

  /** Applies an update that the primary pushed for a key. Does nothing if the key is not cached. */
  update(name: string, body: Uint8Array): void {
    const copy = this.#copies.peek(name);
    if (copy === undefined) return;
    copy.update(body.slice(), this.#clock.monotonicMs());
    this.#copies.resize(name, copy.body.length);
  }

  delete(name: string): void {
    this.#copies.delete(name);
  }

  clear(): void {
    this.#copies.clear();
  }
}

const TURN_MS_MAX = 1;
const TURN_HITS_MAX = 1000;

/**
 * Keeps near cache hits from starving the event loop. A loop that awaits only cache hits would never leave the
 * microtask queue, so timers, socket reads and lock renewals would not run. After 1 ms or 1000 hits, further hits are
 * deferred to the next event-loop turn.
 */
class HitPacer {
  readonly #timers: Timers;
  readonly #waiting: [Settle, unknown][] = [];
  #hits = 0;
  #firstHitMs = 0;

  constructor(timers: Timers) {
    this.#timers = timers;
  }

  settle(resolve: Settle, result: unknown, nowMs: number): void {
    if (this.#hits === 0) {
      this.#firstHitMs = nowMs;
      this.#timers.atTurnEnd(this.#onTurnEnd);
    }
    this.#hits += 1;
    if (this.#hits <= TURN_HITS_MAX && nowMs - this.#firstHitMs <= TURN_MS_MAX) resolve(result);
    else this.#waiting.push([resolve, result]);
  }

  readonly #onTurnEnd = (): void => {
    this.#hits = 0;
    for (const [resolve, result] of this.#waiting.splice(0)) resolve(result);
  };
}
