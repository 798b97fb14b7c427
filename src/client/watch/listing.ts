/** Lists the existing keys of a watch after a reset, one page at a time (C14, C15). */

import { readBigU64, readU32 } from '../../base/bytes.ts';
import { GOT_EPOCH, GOT_VALUE, GotFlag, LISTING_FLAG, OmitFlag } from '../../protocol/client-codec.ts';
import { GETK, RNGE } from '../../protocol/opcode.ts';
import { RangeFlag } from '../../protocol/range-codec.ts';
import { Shape } from '../connection/reply-decoders.ts';
import { keyText } from '../input/key-buffer.ts';
import { listen } from '../requests/aborts.ts';
import { requestBody } from '../requests/body-request.ts';
import { type KeySpan, spanAfter, spanOf } from '../requests/key-span.ts';
import { Operation } from '../requests/operation.ts';
import { RangePages } from '../requests/range-pages.ts';
import { type PageEntry, type PageReader, readEntries } from '../requests/scan-entries.ts';
import { undecoded } from './events.ts';
import type { PollerParts } from './poller.ts';
import type { WatchEvent } from './updates.ts';

const utf8 = new TextDecoder('utf-8', { ignoreBOM: true });

type Event = WatchEvent<Uint8Array>;

export class Listing {
  isDone = false;
  readonly #parts: PollerParts<Uint8Array>;
  readonly #timeoutMs: number;
  readonly #pageSize: number;
  readonly #signal: AbortSignal;
  #unread: KeySpan;
  #pages: RangePages<Uint8Array> | null = null;
  /** The entries that `#pages` has returned beyond the page size, as it may with many sources. */
  #surplus: PageEntry<Uint8Array>[] = [];

  /** `timeoutMs` and `signal` apply to each request. */
  constructor(parts: PollerParts<Uint8Array>, timeoutMs: number, pageSize: number, signal: AbortSignal) {
    this.#signal = signal;
    this.#pageSize = pageSize;
    this.#parts = parts;
    this.#timeoutMs = timeoutMs;
    this.#unread = spanOf({ prefix: parts.range.bytes }) as KeySpan;
  }

  /**
   * Returns an event for each key of the next page. After an error, the next call repeats that page.
   * @throws KeyvalError if a request fails.
   */
  async next(): Promise<Event[]> {
    const { range, dispatcher } = this.#parts;
    if (!range.isPrefix) {
      const event = await this.#get(range.bytes);
      this.isDone = true;
      return event === null ? [] : [event];
    }
    const pages = this.#pages ?? new RangePages(dispatcher.router, this.#reader(), this.#unread);
    const isContinued = this.#pages !== null && this.#surplus.length > 0;
    this.#pages = null;
    if (!isContinued) this.#surplus = await pages.next(this.#pageSize);
    const entries = this.#surplus.splice(0, this.#pageSize);
    const events: Event[] = [];
    for (const entry of entries) {
      // A page does not tell the size of a large value.
      const event = entry.large
        ? await this.#get(entry.keyBytes)
        : this.#eventOf(entry, entry.value, entry.value?.length);
      if (event !== null) events.push(event);
    }
    this.#pages = pages;
    this.isDone = pages.isDone && this.#surplus.length === 0;
    if (entries.length > 0) this.#unread = spanAfter(this.#unread, (entries.at(-1) as PageEntry<Uint8Array>).keyBytes);
    return events;
  }

  /** Omits the keys of `events` from the entries that were received ahead, whose values may be older than the events. */
  supersede(events: readonly Event[]): void {
    if (this.#pages === null || this.isDone) return;
    const keys = new Set(events.map(({ keyBytes }) => keyText(keyBytes)));
    const isOutdated = ({ keyBytes }: PageEntry<Uint8Array>): boolean => keys.has(keyText(keyBytes));
    this.#pages.discard(isOutdated);
    this.#surplus = this.#surplus.filter((entry) => !isOutdated(entry));
  }

  get #deadlineMs(): number {
    return this.#parts.dispatcher.ports.clock.monotonicMs() + this.#timeoutMs;
  }

  #reader(): PageReader<Uint8Array> {
    const { dispatcher, codec, readFlags } = this.#parts;
    return {
      flags: readFlags | (codec === null ? 0 : RangeFlag.values),
      pageSize: this.#pageSize,
      request: (partition, body) =>
        requestBody(dispatcher, { opcode: RNGE, partition, body, signal: this.#signal, deadlineMs: this.#deadlineMs }),
      decode: (body, start, count) => readEntries(body, start, count, undecoded, codec !== null),
    };
  }

  /** Reads one key without fetching a large value. Returns null if the key does not exist. */
  async #get(keyBytes: Uint8Array): Promise<Event | null> {
    const { dispatcher, codec, readFlags } = this.#parts;
    const { promise, resolve, reject } = Promise.withResolvers<unknown>();
    const operation = new Operation(GETK, keyBytes, null, this.#deadlineMs, resolve, reject);
    operation.shape = Shape.body;
    operation.flags = readFlags | LISTING_FLAG | (codec === null ? OmitFlag.any : OmitFlag.large);
    if (listen(dispatcher, operation, this.#signal)) dispatcher.submit(operation);
    const reply = (await promise) as Uint8Array;
    const flags = reply[0] as number;
    if ((flags & GotFlag.value) === 0) return null;
    const entry = { key: utf8.decode(keyBytes), keyBytes: keyBytes.slice(), revision: readBigU64(reply, GOT_EPOCH) };
    if ((flags & GotFlag.apart) !== 0) return this.#eventOf(entry, null, readU32(reply, GOT_VALUE));
    return this.#eventOf(entry, reply.subarray(GOT_VALUE), reply.length - GOT_VALUE);
  }

  #eventOf(
    { key, keyBytes, revision }: Pick<Event, 'key' | 'keyBytes' | 'revision'>,
    bytes: Uint8Array | null,
    length: number | undefined,
  ): Event {
    const size = this.#parts.codec === null ? null : (length ?? null);
    return { type: 'put', key, keyBytes, value: size === null ? null : bytes, size, revision, cause: 'list' };
  }
}
