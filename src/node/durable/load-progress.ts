/** Counts the keys that a node reads from its store, and reports the progress in the log and in the node's status. */
import type { ReadProgress } from '../../protocol/node-facts.ts';
import type { NodeContext } from '../context.ts';
import type { StoreSession } from './store-session.ts';

const LOG_EVERY_MS = 2000;

export class LoadProgress {
  readonly #context: NodeContext;
  readonly #session: StoreSession;
  /** The keys and partitions that have been read completely since the node last had nothing to read. */
  #keys = 0;
  #partitions = 0;
  /** The keys that have been read of the current partition. */
  #currentKeys = 0;
  #startedMs: number | null = null;
  #loggedAtMs = 0;

  constructor(context: NodeContext, session: StoreSession) {
    this.#context = context;
    this.#session = session;
  }

  onKeysRead(keys: number): void {
    this.#currentKeys += keys;
  }

  onPartitionRead(): void {
    this.#keys += this.#currentKeys;
    this.#currentKeys = 0;
    this.#partitions += 1;
  }

  /** Returns the progress, given the partitions that have not been read completely yet, or null if there are none. */
  status(unread: ReadonlySet<number>): ReadProgress | null {
    if (unread.size === 0) return null;
    let keys = this.#keys;
    for (const partition of unread) keys += this.#session.markOf(partition)?.keys ?? 0;
    const keysRead = Math.min(keys, this.#keys + this.#currentKeys);
    return { keysRead, keys, partitionsRead: this.#partitions, partitions: this.#partitions + unread.size };
  }

  /** Logs the progress when reading starts, every few seconds while the store works, and when reading ends. */
  tick(unread: ReadonlySet<number>): void {
    const { log, nowMs } = this.#context;
    const store = this.#session.store.name;
    if (unread.size > 0) {
      const isDue = this.#startedMs === null || nowMs - this.#loggedAtMs >= LOG_EVERY_MS;
      if (!isDue || !this.#session.isBusy || this.#session.failure !== null) return;
      this.#startedMs ??= nowMs;
      this.#loggedAtMs = nowMs;
      return log.write('info', 'reading the store', { store, ...this.status(unread) });
    }
    if (this.#startedMs !== null) {
      const tookMs = Math.round(nowMs - this.#startedMs);
      log.write('info', 'finished reading the store', {
        store,
        keys: this.#keys,
        partitions: this.#partitions,
        tookMs,
      });
    }
    this.#startedMs = null;
    this.#keys = 0;
    this.#partitions = 0;
  }
}
