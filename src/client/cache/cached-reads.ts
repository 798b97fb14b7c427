/**
 * Serves `cached` reads (P1): from the in-process near cache if it is enabled, and otherwise from the nodes that the
 * primary has named as holding a copy of the hot key (P5).
 *
 * A client always reads its own writes. When a write completes, the client discards all cached state for the key and
 * does not cache the replies of reads that are in flight, so the next read goes to the primary. Copies on other nodes
 * are accepted only if they are at least as new as the primary's reply. A lock grant invalidates all keys in the same
 * way, so that the holder sees the writes of previous holders.
 */
import { readU16 } from '../../base/bytes.ts';
import { absorbText, finish } from '../../base/mix.ts';
import { CacheFlag, GOT_FLAGS, GotFlag } from '../../protocol/client-codec.ts';
import { COPY_COUNT, COPY_MEMBERS, copyKeyStart, copyValueStart, isStampedBefore } from '../../protocol/copy-codec.ts';
import type { Asked } from '../../protocol/lent-copy.ts';
import { KEY_BYTES_MAX } from '../../protocol/limits.ts';
import { LOAD } from '../../protocol/opcode.ts';
import type { ClientPorts } from '../connection/node-link.ts';
import { type Key, keyText } from '../input/key-buffer.ts';
import type { ClientSettings } from '../input/options.ts';
import type { Operation } from '../requests/operation.ts';
import type { LastValues } from './last-values.ts';
import { LruMap } from './lru-map.ts';
import { NearCache } from './near-cache.ts';

/** How long the client uses the primary's list of nodes that hold a copy of a hot key. */
const HOLDERS_TTL_MS = 1000;
const HOLDERS_KEYS_MAX = 4096;
const HOLDERS_BYTES_MAX: number = 4 * 1024 * 1024;
const WRITE_BUCKETS = 4096;

interface CopyHolders {
  members: readonly number[];
  /**
   * The header of the primary's reply (COPY) that listed the nodes. Copies with an older stamp than this header are
   * rejected.
   */
  readonly head: Uint8Array;
  readonly untilMs: number;
}

/** The state of a cached read that is in flight. */
export interface CachedRead extends Asked {
  readonly name: string;
  /** The number of writes that this client had completed when the read started. */
  readonly writes: number;
  readonly named: CopyHolders | null;
  /** The index of the cluster member to query first, or -1 for the primary. */
  readonly member: number;
}

export class CachedReads {
  /**
   * The fallback values of `Client.cached`, or null until a call has `fallbackMs`. The client's writes invalidate these
   * values too.
   */
  lastValues: LastValues | null = null;
  readonly #ports: ClientPorts;
  readonly #near: NearCache | null;
  readonly #holders: LruMap<CopyHolders> = new LruMap(HOLDERS_KEYS_MAX, HOLDERS_BYTES_MAX);
  #writes = 0;
  /** The value of the write counter when the whole cache was last invalidated. */
  #cleared = 0;
  /**
   * The write counter at each key's last write, indexed by the key's hash. It is null until the first cached read, so
   * that clients without cached reads pay nothing for writes.
   */
  #written: Float64Array | null = null;

  constructor({ nearCache, codec }: ClientSettings<unknown>, ports: ClientPorts) {
    this.#ports = ports;
    this.#near = nearCache === null ? null : new NearCache(nearCache, codec, ports);
  }

  /**
   * Starts a cached read. Returns true if the near cache served it. Otherwise it prepares the request for sending and
   * returns false. `followsWrite` is true if the read will wait for a write of its key, which outdates every copy.
   */
  begin(operation: Operation, followsWrite = false): boolean {
    const name = cacheKeyOf(operation.key);
    if (name === null) return false;
    if (!followsWrite && this.#near?.serve(name, operation)) return true;
    const { clock, random } = this.#ports;
    this.#written ??= new Float64Array(WRITE_BUCKETS);
    const keeps = this.#near?.wants(name) === true;
    if (keeps) operation.flags |= CacheFlag.keeps;
    const askedMs = clock.monotonicMs();
    const named = followsWrite ? null : this.#holdersAt(name, askedMs);
    const member = named?.members[random.u32() % named.members.length] ?? -1;
    operation.cached = { name, askedMs, askedUnixMs: keeps ? clock.unixMs() : 0, writes: this.#writes, named, member };
    return false;
  }

  #holdersAt(name: string, nowMs: number): CopyHolders | null {
    const named = this.#holders.get(name);
    return named !== undefined && nowMs < named.untilMs ? named : null;
  }

  /**
   * Processes the reply (COPY) to a cached read in `bytes[start, end)`, and caches it if that is safe. Returns false if
   * the reply must be discarded because it may predate one of this client's writes.
   */
  accepts(read: CachedRead, bytes: Uint8Array, start: number, end: number): boolean {
    const { name, named, askedMs } = read;
    const isOfHolder = ((bytes[start + GOT_FLAGS] as number) & GotFlag.stale) !== 0;
    if (isOfHolder) return named !== null && !isStampedBefore(bytes, start, named.head);
    if (this.#holdersAt(name, askedMs) !== null) return true;
    if (Math.max(this.#cleared, this.#written?.[bucketOf(name)] as number) > read.writes) return true;
    const body = bytes.subarray(start, end);
    if (this.#near !== null) this.#near.keep(name, body, read);
    else {
      const members = Array.from({ length: body[COPY_COUNT] as number }, (_, at) =>
        readU16(body, COPY_MEMBERS + 2 * at),
      );
      this.#holders.set(name, { members, head: body.slice(0, COPY_MEMBERS), untilMs: askedMs + HOLDERS_TTL_MS });
    }
    return true;
  }

  /** Handles an updated copy of a key that the primary pushed without a request. */
  pushed(body: Uint8Array): void {
    this.#near?.update(keyText(body.subarray(copyKeyStart(body, 0), copyValueStart(body, 0))), body);
  }

  /**
   * Updates the cache when any request completes, successfully or not. It runs before the caller receives the result.
   */
  ended(operation: Operation): void {
    this.lastValues?.onRequestEnd(operation);
    if (this.#written === null) return;
    const { cached } = operation;
    // Stop using a node that had no copy or did not reply. A node whose copy was merely outdated stays in the list.
    if (cached?.named && operation.attempts > 1 && operation.isCached)
      cached.named.members = cached.named.members.filter((member) => member !== cached.member);
    if (operation.row.mutates) this.#invalidate(operation, this.#written);
  }

  #invalidate({ opcode, row, key, payload }: Operation, written: Float64Array): void {
    if (opcode === LOAD) return this.clear();
    this.#writes += 1;
    if (row.keys === null || payload === null) return this.#invalidateKey(key, written);
    for (const named = row.keys.keysIn(payload, 0, payload.length); named.next();)
      if (!named.isChannel) this.#invalidateKey(payload.subarray(named.keyStart, named.keyEnd), written);
  }

  #invalidateKey(key: Key, written: Float64Array): void {
    const name = cacheKeyOf(key);
    if (name === null) return;
    written[bucketOf(name)] = this.#writes;
    this.#holders.delete(name);
    this.#near?.delete(name);
  }

  /** Invalidates the whole cache, so that later reads see every write that is committed by now. */
  clear(): void {
    if (this.#written === null) return;
    this.#writes += 1;
    this.#cleared = this.#writes;
    this.#holders.clear();
    this.#near?.clear();
  }
}

const PLAIN = /^[ -~]*$/;

/**
 * Returns the cache key, which is the same for a string and its UTF-8 bytes. Returns null for an invalid key, which is
 * rejected later.
 */
export function cacheKeyOf(key: Key): string | null {
  if ((typeof key !== 'string' && !(key instanceof Uint8Array)) || key.length > KEY_BYTES_MAX) return null;
  if (typeof key !== 'string') return keyText(key);
  if (PLAIN.test(key)) return key;
  return key.isWellFormed() ? keyText(key) : null;
}

function bucketOf(name: string): number {
  return finish(absorbText(0, name)) & (WRITE_BUCKETS - 1);
}
