/** The listeners that are notified when a committed entry changes a key of one partition. */

export const KeyChange = {
  /** The key has a new value. */
  written: 0,
  removed: 1,
  /** The key was removed because its TTL ended. */
  expired: 2,
  /** The key has a new TTL, or no longer has one. Its value and revision are unchanged. */
  ttl: 3,
  /** The ephemeral key was removed because its lock is no longer held. */
  released: 4,
  /** The key was removed before its TTL ended, to free memory. */
  evicted: 5,
} as const;

/**
 * Receives a `KeyChange` and the key, which is `bytes[start, end)` and is valid only during the call. The key table
 * already contains the change, and the state's `entry` is the log entry that made it. A listener must not modify the
 * state.
 */
export type KeyListener = (change: number, bytes: Uint8Array, start: number, end: number) => void;

export class KeyListeners {
  /** The array is replaced instead of modified, so a listener may add or remove listeners. */
  #listeners: readonly KeyListener[] = [];

  /** Adds a listener, unless it is already registered. */
  add(listener: KeyListener): void {
    if (!this.#listeners.includes(listener)) this.#listeners = [...this.#listeners, listener];
  }

  remove(listener: KeyListener): void {
    this.#listeners = this.#listeners.filter((other) => other !== listener);
  }

  notify(change: number, bytes: Uint8Array, start: number, end: number): void {
    const listeners = this.#listeners;
    for (let index = 0; index < listeners.length; index += 1)
      (listeners[index] as KeyListener)(change, bytes, start, end);
  }
}
