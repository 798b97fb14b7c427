/** Checks the values that are too large for an event, so that a mirror can reject the invalid ones (C17). */
import type { KeyvalError } from '../../errors.ts';
import { LISTING_FLAG } from '../../protocol/client-codec.ts';
import { INLINE_VALUE_BYTES_MAX } from '../../protocol/limits.ts';
import { GETK } from '../../protocol/opcode.ts';
import { type Entry, Shape } from '../connection/reply-decoders.ts';
import { bufferCodec, type Codec, decodeError, stringCodec } from '../input/codecs.ts';
import { withKeyInMessage } from '../input/key-in-errors.ts';
import { listen } from '../requests/aborts.ts';
import { Operation } from '../requests/operation.ts';
import type { PollerParts } from './poller.ts';
import type { WatchEvent } from './updates.ts';

/** Throws or rejects with a KeyvalError if the value of the full key `key` is invalid. */
export type Validate = (key: Uint8Array, value: Uint8Array) => unknown;

/** Returns the validation that a codec performs, or null if it accepts every value. */
export function validationOf(codec: Codec<unknown> | null): Validate | null {
  if (codec === null || codec === stringCodec || codec === bufferCodec) return null;
  return (key, value) => {
    try {
      codec.decode(value, 0, value.length);
    } catch (error) {
      throw withKeyInMessage(decodeError(error), key);
    }
  };
}

export function hasLargeValue({ size }: WatchEvent<unknown>): boolean {
  return size !== null && size > INLINE_VALUE_BYTES_MAX;
}

export class LargeValueCheck<V> {
  readonly #parts: PollerParts<V>;
  readonly #timeoutMs: number;
  readonly #validate: Validate;
  readonly #aborter: AbortController = new AbortController();

  /** `timeoutMs` applies to each request. */
  constructor(parts: PollerParts<V>, timeoutMs: number, validate: Validate) {
    this.#parts = parts;
    this.#timeoutMs = timeoutMs;
    this.#validate = validate;
  }

  /** Makes the request in flight fail. */
  abort(): void {
    this.#aborter.abort();
  }

  /**
   * Returns the event, with an `error` if the key's value is invalid, or null if the key no longer has a large value. A
   * newer large value stands in for that of the event, because a busy key would otherwise never be checked.
   * @throws KeyvalError if the read fails.
   */
  async check(event: WatchEvent<V>): Promise<WatchEvent<V> | null> {
    const entry = await this.#read(event.keyBytes);
    if (entry === null || entry.value.length <= INLINE_VALUE_BYTES_MAX) return null;
    try {
      await this.#validate(event.keyBytes, entry.value);
      return event;
    } catch (error) {
      return { ...event, error: error as KeyvalError };
    }
  }

  #read(key: Uint8Array): Promise<Entry<Uint8Array> | null> {
    const { dispatcher, readFlags } = this.#parts;
    const deadlineMs = dispatcher.ports.clock.monotonicMs() + this.#timeoutMs;
    return new Promise<unknown>((resolve, reject) => {
      const operation = new Operation(GETK, key, null, deadlineMs, resolve, reject);
      operation.shape = Shape.entry;
      operation.codec = bufferCodec;
      operation.flags = readFlags | LISTING_FLAG;
      operation.isUnordered = true;
      // The mirror must become stale in an outage.
      operation.failsFast = true;
      if (listen(dispatcher, operation, this.#aborter.signal)) dispatcher.submit(operation);
    }) as Promise<Entry<Uint8Array> | null>;
  }
}
