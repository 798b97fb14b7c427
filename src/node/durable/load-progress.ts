/** Counts the keys that a node reads from its store, and reports the progress in the log and in the node's status. */
import type { ReadProgress } from '../../protocol/node-facts.ts';
import type { NodeContext } from '../context.ts';
import type { StoreSession } from './store-session.ts';

const LOG_EVERY_MS = 2000;

export class LoadProgress {
  readonly #context: NodeContext;
  readonly #session: StoreSession;
  /** The number of keys in each partition that has been read since the node last had nothing to read. */
  readonly #read: Map<number, number> = new Map();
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

  /** Ends the current partition. A partition that is read again, for example after a failure, counts once. */
  onPartitionRead(partition: number): void {
    this.#read.set(partition, this.#currentKeys);
    this.#currentKeys = 0;
  }

  /** Returns the totals of the partitions that have been read and need not be read again. */
  #completed(unread: ReadonlySet<number>): { keys: number; partitions: number } {
    const counts = [...this.#read].filter(([partition]) => !unread.has(partition));
    return { keys: counts.reduce((sum, [, keys]) => sum + keys, 0), partitions: counts.length };
  }

  /** Returns the progress, given the partitions that have not been read completely yet, or null if there are none. */
  status(unread: ReadonlySet<number>): ReadProgress | null {
    if (unread.size === 0) return null;
    const completed = this.#completed(unread);
    let { keys } = completed;
    for (const partition of unread) keys += this.#session.markOf(partition)?.keys ?? 0;
    const keysRead = Math.min(keys, completed.keys + this.#currentKeys);
    return { keysRead, keys, partitionsRead: completed.partitions, partitions: completed.partitions + unread.size };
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
      log.write('info', 'finished reading the store', { store, ...this.#completed(unread), tookMs });
    }
    this.#startedMs = null;
    if (this.#read.size > 0) this.#read.clear();
  }
}
