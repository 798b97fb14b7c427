/**
 * Reads that take copies (P1): from the near cache where there is one, otherwise from the nodes that the primary has named (P5).
 *
 * A client reads its own writes. When one ends, all that is known of its key is forgotten, and what reads under way would tell
 * of it; so the next read goes to the primary. Copies at nodes count only from the stamp of that answer on.
 * The grant of a lock does the same to all keys: its holder reads what former holders wrote.
 */
import { readU16 } from '../../base/bytes.ts';
import { absorbText, finish } from '../../base/mix.ts';
import { CacheFlag, GOT_FLAGS, GotFlag } from '../../protocol/client-codec.ts';
import { COPY_COUNT, COPY_MEMBERS, copyKeyStart, copyValueStart, isStampedBefore } from '../../protocol/copy-codec.ts';
import type { Asked } from '../../protocol/lent-copy.ts';
import { LOAD } from '../../protocol/opcode.ts';
import type { ClientPorts } from '../connection/node-link.ts';
import { type Key, keyText } from '../input/key-buffer.ts';
import type { ClientSettings } from '../input/options.ts';
import type { Operation } from '../requests/operation.ts';
import { NearCache } from './near-cache.ts';
import { RecentMap } from './recent-map.ts';

/** Members that a primary has named are asked for so long. */
const NAMED_MS = 1000;
const NAMED_KEYS_MAX = 4096;
const NAMED_BYTES_MAX: number = 4 * 1024 * 1024;
const WRITE_MARKS = 4096;

interface Named {
  members: readonly number[];
  /** The fixed fields of the COPY that named them. */
  readonly head: Uint8Array;
  readonly untilMs: number;
}

/** A cached read on its way. */
export interface CachedRead extends Asked {
  readonly name: string;
  /** How many writes of the client had ended before it. */
  readonly writes: number;
  readonly named: Named | null;
  /** The member that is asked first; −1: the primary. */
  readonly member: number;
}

export class CachedReads {
  readonly #ports: ClientPorts;
  readonly #near: NearCache | null;
  readonly #named: RecentMap<Named> = new RecentMap(NAMED_KEYS_MAX, NAMED_BYTES_MAX);
  #writes = 0;
  /** The number of the last one that counts for all keys. */
  #cleared = 0;
  /** By the hash of a key: the number of its last write. Null until the first cached read: writes cost nothing before. */
  #written: Float64Array | null = null;

  constructor({ nearCache, codec }: ClientSettings<unknown>, ports: ClientPorts) {
    this.#ports = ports;
    this.#near = nearCache === null ? null : new NearCache(nearCache, codec, ports);
  }

  /** True: the read is settled. Otherwise it is ready to be sent. */
  begin(operation: Operation): boolean {
    const name = nameOf(operation.key);
    if (name === null) return false;
    if (this.#near?.answer(name, operation)) return true;
    const { clock, random } = this.#ports;
    this.#written ??= new Float64Array(WRITE_MARKS);
    const keeps = this.#near?.wants(name) === true;
    if (keeps) operation.flags |= CacheFlag.keeps;
    const askedMs = clock.monotonicMs();
    const named = this.#namedAt(name, askedMs);
    const member = named?.members[random.u32() % named.members.length] ?? -1;
    operation.cached = { name, askedMs, askedUnixMs: keeps ? clock.unixMs() : 0, writes: this.#writes, named, member };
    return false;
  }

  #namedAt(name: string, nowMs: number): Named | null {
    const named = this.#named.get(name);
    return named !== undefined && nowMs < named.untilMs ? named : null;
  }

  /** The read was answered with the COPY in `bytes[start, end)`. False: it may lack a write of this client. */
  accepts(read: CachedRead, bytes: Uint8Array, start: number, end: number): boolean {
    const { name, named, askedMs } = read;
    const isOfHolder = ((bytes[start + GOT_FLAGS] as number) & GotFlag.stale) !== 0;
    if (isOfHolder) return named !== null && !isStampedBefore(bytes, start, named.head);
    if (this.#namedAt(name, askedMs) !== null) return true;
    if (Math.max(this.#cleared, this.#written?.[markOf(name)] as number) > read.writes) return true;
    const body = bytes.subarray(start, end);
    if (this.#near !== null) this.#near.keep(name, body, read);
    else {
      const members = Array.from({ length: body[COPY_COUNT] as number }, (_, at) =>
        readU16(body, COPY_MEMBERS + 2 * at),
      );
      this.#named.set(name, { members, head: body.slice(0, COPY_MEMBERS), untilMs: askedMs + NAMED_MS });
    }
    return true;
  }

  /** A COPY that came unasked. */
  pushed(body: Uint8Array): void {
    this.#near?.update(keyText(body.subarray(copyKeyStart(body, 0), copyValueStart(body, 0))), body);
  }

  /** Any request has ended, in whatever way; its caller is told next. */
  ended(operation: Operation): void {
    if (this.#written === null) return;
    const { cached } = operation;
    // The member had no copy or did not answer. One whose copy was only behind is asked again.
    if (cached?.named && operation.attempts > 1 && operation.isCached)
      cached.named.members = cached.named.members.filter((member) => member !== cached.member);
    if (operation.row.mutates) this.#wrote(operation, this.#written);
  }

  #wrote({ opcode, key }: Operation, written: Float64Array): void {
    if (opcode === LOAD) return this.clear();
    this.#writes += 1;
    const name = nameOf(key);
    if (name === null) return;
    written[markOf(name)] = this.#writes;
    this.#named.delete(name);
    this.#near?.delete(name);
  }

  /** Later reads have everything that is committed now. */
  clear(): void {
    if (this.#written === null) return;
    this.#writes += 1;
    this.#cleared = this.#writes;
    this.#named.clear();
    this.#near?.clear();
  }
}

const PLAIN = /^[ -~]*$/;

/** The same for a text and its bytes; null: it is no key, and will be refused. */
function nameOf(key: Key): string | null {
  if (typeof key !== 'string') return key instanceof Uint8Array ? keyText(key) : null;
  if (PLAIN.test(key)) return key;
  return key.isWellFormed() ? keyText(key) : null;
}

function markOf(name: string): number {
  return finish(absorbText(0, name)) & (WRITE_MARKS - 1);
}
