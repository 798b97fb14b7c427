/** The keys and values of a mirror. An invalid value never replaces a valid one (C17). */
import { isUtf8 } from 'node:buffer';
import type { WatchEvent } from './updates.ts';

/** @internal The events that have changed a mirror, and those with a new invalid value. */
export interface MirrorChanges<V> {
  readonly applied: readonly WatchEvent<V>[];
  readonly rejected: readonly WatchEvent<V>[];
}

/** @internal */
export class MirrorContents<V> {
  /** The last event with a valid value for each existing key. */
  readonly entries: Map<string, WatchEvent<V>> = new Map();
  /** The last event of each key whose current value is invalid. */
  readonly rejected: Map<string, WatchEvent<V>> = new Map();
  /** The contents before the reset, while the keys are being listed again. */
  #previous: MirrorContents<V> | null;

  constructor(previous: MirrorContents<V> | null = null) {
    this.#previous = previous;
  }

  apply(events: readonly WatchEvent<V>[]): MirrorChanges<V> {
    const applied: WatchEvent<V>[] = [];
    const rejected: WatchEvent<V>[] = [];
    for (const event of events) {
      const key = mapKeyOf(event);
      if (event.error !== undefined) {
        this.rejected.set(key, event);
        rejected.push(event);
        continue;
      }
      const wasOmitted = this.rejected.delete(key) && !this.entries.has(key);
      if (event.type === 'put') this.entries.set(key, event);
      else this.entries.delete(key);
      if (event.type === 'put' || !wasOmitted) applied.push(event);
    }
    return { applied, rejected };
  }

  /** Takes over the last valid values from before the reset, and returns the difference from those contents. */
  finishListing(): MirrorChanges<V> {
    const previous = this.#previous as MirrorContents<V>;
    this.#previous = null;
    const applied: WatchEvent<V>[] = [];
    for (const [name, event] of previous.entries) {
      if (this.entries.has(name)) continue;
      const { key, keyBytes } = event;
      if (this.rejected.has(name)) this.entries.set(name, event);
      else applied.push({ type: 'delete', key, keyBytes, value: null, size: null, revision: 0n, cause: 'reset' });
    }
    return {
      applied: applied.concat(newEvents(previous.entries, this.entries)),
      rejected: newEvents(previous.rejected, this.rejected),
    };
  }
}

function newEvents<V>(before: Map<string, WatchEvent<V>>, after: Map<string, WatchEvent<V>>): WatchEvent<V>[] {
  const events: WatchEvent<V>[] = [];
  for (const [name, event] of after) if (before.get(name)?.revision !== event.revision) events.push(event);
  return events;
}

/** @internal Returns the key under which a mirror holds an event. */
export function mapKeyOf({ key, keyBytes }: WatchEvent<unknown>): string {
  return key.includes('\ufffd') ? spellingOf(keyBytes) : key;
}

/** @internal A key that is not valid UTF-8 gets a lone surrogate for each byte above 127, so that it collides with no other key. */
export function spellingOf(keyBytes: Uint8Array): string {
  if (isUtf8(keyBytes)) return Buffer.from(keyBytes).toString();
  return Array.from(keyBytes, (byte) => String.fromCharCode(byte < 0x80 ? byte : 0xdc00 + byte)).join('');
}
