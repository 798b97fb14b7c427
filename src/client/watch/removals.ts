/**
 * Follows the removals of the keys with a prefix, for the Redis gateway. It lists no keys and fetches no values (N5).
 */
import { BATCH_EVENTS, EVENT_KEY } from '../../protocol/poll-codec.ts';
import { delay } from '../../waiting.ts';
import { FeedStream, type StreamParts } from './feed-stream.ts';
import type { Interruption } from './poller.ts';
import type { EventCause, WatchEvent } from './updates.ts';

/** The pause after short replies without removals, so that a light load does not cause one poll for each write. */
const PAUSE_MS = 50;
/**
 * The definition of a heavy load: once replies cover `bytes` of changes, polls do not pause for the next `ms`, because
 * a feed could overflow during a pause.
 */
const HEAVY_LOAD = { bytes: 192 * 1024, ms: 1000 } as const;

/** A removal has the form of a message: its channel is the key, and its value is the cause. */
export type RemovalUpdate =
  | { readonly type: 'message'; readonly channelBytes: Uint8Array; readonly value: EventCause }
  | { readonly type: 'gap'; readonly reason: Interruption }
  | { readonly type: 'live' };

/** @internal */
export class Removals<V> extends FeedStream<V, RemovalUpdate> {
  /** The size of the changes that have been received since polls were last sent, including their values. */
  #receivedBytes = 0;
  /** False if a removal has been received, or a pause made, since polls were last sent. */
  #mayPause = true;
  #heavyUntilMs: number = Number.NEGATIVE_INFINITY;

  /** Resolves when the feeds are registered. */
  static async open<V>(parts: StreamParts<V>, prefix: Uint8Array, signal: AbortSignal): Promise<Removals<V>> {
    const range = { isPrefix: true, bytes: prefix };
    const removals = new Removals<V>({ ...parts, range, codec: null, wantsSizes: true }, { signal });
    await removals[Symbol.asyncIterator]().next();
    return removals;
  }

  protected override async *produce(): AsyncGenerator<RemovalUpdate, never, undefined> {
    for (;;) {
      const heads = yield* this.register();
      this.hasStarted = true;
      yield { type: 'live' };
      yield { type: 'gap', reason: yield* this.followFrom(heads) };
    }
  }

  protected override *updatesFor(events: WatchEvent<V>[]): Iterable<RemovalUpdate> {
    for (const { keyBytes, size, cause } of events) {
      this.#receivedBytes += BATCH_EVENTS + EVENT_KEY + keyBytes.length + (size ?? 0);
      if (cause === 'write') continue;
      this.throwIfFailed();
      this.#mayPause = false;
      yield { type: 'message', channelBytes: keyBytes, value: cause };
    }
  }

  protected override updateFor(): null {
    return null;
  }

  protected override delayPolls(): Promise<void> | null {
    if (this.#receivedBytes >= HEAVY_LOAD.bytes) this.#heavyUntilMs = this.nowMs + HEAVY_LOAD.ms;
    const pauses = this.#mayPause && this.#receivedBytes > 0 && this.nowMs >= this.#heavyUntilMs;
    this.#receivedBytes = 0;
    this.#mayPause = !pauses;
    return pauses ? delay(this.parts.dispatcher.ports.timers, PAUSE_MS) : null;
  }
}
