/** Reads a watch step by step. */
import type { Watch, WatchEvent, WatchUpdate } from '../../../src/index.ts';

export class WatchReader<V = string> implements AsyncDisposable {
  /** The cursor of the last update that was read. */
  cursor = '';
  readonly #watch: Watch<V>;

  constructor(watch: Watch<V>) {
    this.#watch = watch;
  }

  async next(): Promise<WatchUpdate<V>> {
    const { value } = await this.#watch[Symbol.asyncIterator]().next();
    if (value === undefined) throw new Error('the watch has ended');
    this.cursor = value.cursor;
    return value;
  }

  /** Reads up to the next `synced`, and returns a line for each event and each other update. */
  async untilSynced(): Promise<string[]> {
    const lines: string[] = [];
    for (let update = await this.next(); update.type !== 'synced'; update = await this.next()) {
      if (update.type === 'changes') lines.push(...update.events.map(lineOf));
      else lines.push(update.type === 'reset' ? `reset ${update.reason}` : update.type);
    }
    return lines;
  }

  /** Reads at least `count` events. An interruption is skipped, because a busy machine can cause one. A reset throws. */
  async events(count: number): Promise<WatchEvent<V>[]> {
    const events: WatchEvent<V>[] = [];
    while (events.length < count) {
      const update = await this.next();
      if (update.type === 'reset') throw new Error(`unexpected reset: ${update.reason}`);
      if (update.type === 'changes') events.push(...update.events);
    }
    return events;
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.#watch.close();
  }
}

export function lineOf<V>({ cause, key, value }: WatchEvent<V>): string {
  return value === null ? `${cause} ${key}` : `${cause} ${key}=${value}`;
}
