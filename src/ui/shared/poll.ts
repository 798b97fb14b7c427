/**
 * Keeps data up to date by loading it repeatedly. The dashboard polls instead of streaming, because a browser opens only
 * six connections to a node for all its tabs.
 */

import { useCallback, useEffect, useRef, useState } from 'preact/hooks';
import { ApiError } from './api.ts';
import { useSession } from './session.ts';

/** Data counts as stale if a reload has been in flight for this long. */
const OVERDUE_MS = 2000;
/** The interval until the first result, if the interval depends on the result. */
const RETRY_MS = 2000;

export interface Polled<T> {
  /** The last result, which is kept when a later load fails. It is undefined until the first load has succeeded. */
  readonly data: T | undefined;
  /** The browser's Unix time in milliseconds at which `data` arrived. */
  readonly loadedAtMs: number;
  /** The error of the last load, or null if it succeeded. */
  readonly error: ApiError | null;
  /** True if `data` may be outdated, because the last load failed or the current one is overdue. */
  readonly isStale: boolean;
  /** Loads the data again immediately, for example after a change. */
  refresh(): void;
}

type State<T> = Omit<Polled<T>, 'refresh'> & { readonly id: string | null };

const NOTHING: State<never> = { id: null, data: undefined, loadedAtMs: 0, error: null, isStale: false };

/**
 * Calls `load` now, and again `intervalMs` after each call has settled. Polling pauses while the page is hidden. `id`
 * identifies what is loaded: when it changes, the previous data is dropped. The interval may be a function of the last
 * result, which must be the same function in every render.
 */
export function usePoll<T>(
  id: string,
  intervalMs: number | ((data: T) => number),
  load: (signal: AbortSignal) => Promise<T>,
): Polled<T> {
  const [state, setState] = useState<State<T>>(NOTHING);
  const [refreshes, setRefreshes] = useState(0);
  const latestLoad = useRef(load);
  latestLoad.current = load;

  useEffect(() => {
    const stop = new AbortController();
    const { signal } = stop;
    const update = (change: Partial<State<T>>): void => {
      if (!signal.aborted) setState((old) => ({ ...(old.id === id ? old : NOTHING), ...change, id }));
    };
    let waitMs = typeof intervalMs === 'number' ? intervalMs : RETRY_MS;
    const run = async (): Promise<void> => {
      if (signal.aborted) return;
      if (document.hidden) return document.addEventListener('visibilitychange', run, { once: true, signal });
      const overdue = setTimeout(() => update({ isStale: true }), OVERDUE_MS);
      try {
        const data = await latestLoad.current(signal);
        if (typeof intervalMs !== 'number') waitMs = intervalMs(data);
        update({ data, loadedAtMs: Date.now(), error: null, isStale: false });
      } catch (error) {
        update({ error: toApiError(error), isStale: true });
      }
      clearTimeout(overdue);
      setTimeout(run, waitMs);
    };
    void run();
    return () => stop.abort();
  }, [id, intervalMs, refreshes]);

  const refresh = useCallback(() => setRefreshes((count) => count + 1), []);
  return { ...(state.id === id ? state : NOTHING), refresh };
}

/** Polls the JSON document at `path` as the logged-in user. */
export function useDocument<T>(path: string, intervalMs: number): Polled<T> {
  const { api } = useSession();
  return usePoll(path, intervalMs, (signal) => api.json<T>(path, { signal }));
}

export function toApiError(error: unknown): ApiError {
  return error instanceof ApiError ? error : new ApiError(0, 'KV_INTERNAL', `${error}`);
}
