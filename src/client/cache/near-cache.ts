/** Copies that primaries have lent to this client. It keeps bytes and decodes each hit: callers may change what they get. */
import { readU32 } from '../../base/bytes.ts';
import type { Clock } from '../../base/ports.ts';
import { COPY_LENT } from '../../protocol/copy-codec.ts';
import { type Asked, LentCopy } from '../../protocol/lent-copy.ts';
import { readCopy } from '../connection/answers.ts';
import type { ClientPorts } from '../connection/node-link.ts';
import { type Codec, undecodable } from '../input/codecs.ts';
import { naming } from '../input/naming.ts';
import type { NearCacheSettings } from '../input/near-cache-options.ts';
import type { Operation } from '../requests/operation.ts';
import { HitPacer } from './hit-pacer.ts';
import { RecentMap } from './recent-map.ts';

/** P6: of the copies, and of the names whose reads are counted. */
const COPIES_BYTES_MAX: number = 60 * 1024 * 1024;
const COUNTED_BYTES_MAX: number = 4 * 1024 * 1024;
/** P4: this read of a key asks for a copy, so that keys that are read once push none out. */
const ASKING_READ = 3;

export class NearCache {
  readonly #copies: RecentMap<LentCopy>;
  readonly #counted: RecentMap<{ reads: number }>;
  readonly #ageMsMax: number;
  readonly #codec: Codec<unknown>;
  readonly #clock: Clock;
  readonly #pacer: HitPacer;

  constructor({ keys, maxAgeMs }: NearCacheSettings, codec: Codec<unknown>, { clock, timers }: ClientPorts) {
    this.#copies = new RecentMap(keys, COPIES_BYTES_MAX);
    this.#counted = new RecentMap(keys, COUNTED_BYTES_MAX);
    this.#ageMsMax = maxAgeMs;
    this.#codec = codec;
    this.#clock = clock;
    this.#pacer = new HitPacer(timers);
  }

  /** Settles the read; false: there is no copy, or it has ended. */
  answer(name: string, { key, shape, resolve, reject }: Operation): boolean {
    const copy = this.#copies.get(name);
    if (copy === undefined) return false;
    const nowMs = this.#clock.monotonicMs();
    const ageMs = copy.ageMs(nowMs, this.#clock.unixMs());
    if (ageMs < 0) return false;
    try {
      const { body } = copy;
      this.#pacer.settle(resolve, readCopy(body, 0, body.length, shape, this.#codec, ageMs, copy.ttlMs(nowMs)), nowMs);
    } catch (error) {
      this.#copies.delete(name);
      reject(naming(undecodable(error), key));
    }
    return true;
  }

  /** Counts a read that goes to the primary. True: it is to ask for a copy. */
  wants(name: string): boolean {
    if (this.#copies.peek(name) !== undefined) return true;
    const counted = this.#counted.get(name) ?? { reads: 0 };
    if (counted.reads === 0) this.#counted.set(name, counted);
    counted.reads += 1;
    return counted.reads >= ASKING_READ;
  }

  /** The primary has answered with this COPY. */
  keep(name: string, body: Uint8Array, asked: Asked): void {
    if (readU32(body, COPY_LENT) === 0) return;
    this.#copies.set(name, new LentCopy(body.slice(), asked, this.#clock.monotonicMs(), this.#ageMsMax), body.length);
  }

  /** It has sent this one unasked. */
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
