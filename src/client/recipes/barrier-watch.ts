/** The one watch with which all of a client's participants follow a barrier, so that each event is decoded only once. */
import { onAbort } from '../../base/abort-listeners.ts';
import type { TextView } from '../client.ts';
import { BarrierState } from './barrier-state.ts';

/** The watches of each client, by their count and prefix. */
const watchesByView: WeakMap<TextView, Map<string, BarrierWatch>> = new WeakMap();

export class BarrierWatch {
  /** True if the state is up to date. */
  isSynced = false;
  /** The latest state, or null while the keys are being listed. */
  #state: BarrierState | null = null;
  #updates = 0;
  #failure: { readonly error: unknown } | null = null;
  readonly #listeners: Set<() => void> = new Set();
  readonly #aborter: AbortController = new AbortController();

  /** Returns the client's watch of a barrier, and starts it if necessary. The caller must then iterate over `states`. */
  static of(view: TextView, prefix: string, count: number): BarrierWatch {
    const watches = watchesByView.get(view) ?? new Map<string, BarrierWatch>();
    watchesByView.set(view, watches);
    const name = `${count} ${prefix}`;
    const running = watches.get(name);
    if (running !== undefined) return running;
    const watch = new BarrierWatch();
    watches.set(name, watch);
    onAbort(watch.#aborter.signal, () => watches.delete(name));
    watch.#run(view, prefix, count).catch((error: unknown) => watch.#fail(error));
    return watch;
  }

  async #run(view: TextView, prefix: string, count: number): Promise<void> {
    let state = new BarrierState(prefix, count);
    for await (const update of view.watch({ prefix, signal: this.#aborter.signal })) {
      if (update.type === 'changes') for (const event of update.events) state.apply(event);
      else this.isSynced = update.type === 'synced';
      if (update.type === 'synced') this.#state = state;
      if (update.type === 'reset') {
        state = new BarrierState(prefix, count);
        this.#state = null;
      }
      this.#notify();
    }
  }

  #fail(error: unknown): void {
    this.#failure = { error };
    this.isSynced = false;
    this.#aborter.abort();
    this.#notify();
  }

  #notify(): void {
    this.#updates += 1;
    for (const listener of this.#listeners) listener();
  }

  /**
   * Yields the latest state whenever it may have changed. The watch ends with its last iteration.
   * @throws the reason of `signal`, or the error of the watch.
   */
  async *states(signal: AbortSignal): AsyncGenerator<BarrierState, never, undefined> {
    let wake: (() => void) | undefined;
    const listener = (): void => wake?.();
    const unlisten = onAbort(signal, listener);
    this.#listeners.add(listener);
    try {
      for (let seen = 0; ; ) {
        signal.throwIfAborted();
        if (this.#failure !== null) throw this.#failure.error;
        if (this.#state !== null && seen < this.#updates) {
          seen = this.#updates;
          yield this.#state;
        } else
          await new Promise<void>((resolve) => {
            wake = resolve;
          });
      }
    } finally {
      unlisten();
      this.#listeners.delete(listener);
      if (this.#listeners.size === 0) this.#aborter.abort();
    }
  }
}
