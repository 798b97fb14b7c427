/** Validates the lists of `distribute`, and obtains them from a function. */
import { onAbort } from '../../base/abort-listeners.ts';
import { describeValue } from '../../base/option-table.ts';
import type { Timers } from '../../base/ports.ts';
import { KeyvalError, usage } from '../../errors.ts';
import { Backoff, delay, withTimeout } from '../../waiting.ts';
import { formatKey } from '../input/key-in-errors.ts';
import { hashOf } from '../input/member-values.ts';
import { reportFailure } from './callback-failures.ts';
import { ITEMS_MAX } from './distribution-plan.ts';

const ITEM_BYTES_MAX = 1024;
const DEFAULT_REFRESH_MS = 30_000;
const FIRST_RETRY_MS = 1000;
/** The minimum time limit of the function that returns the items. A longer `refreshMs` replaces it. */
const LOAD_MS_MIN = 60_000;

/** Returns the hash of each item, and throws KV_USAGE if the list is invalid. */
export function hashItems<I>(subject: string, list: unknown): Map<I, number> {
  const items = list instanceof Set ? [...list] : list;
  const invalid = (problem: string): KeyvalError => usage(`${subject}: ${problem}`);
  if (!Array.isArray(items))
    throw invalid(
      `the items must be an array, a Set, a function that returns one, or an async iterable that yields arrays or Sets, got ${describeValue(items)}`,
    );
  if (items.length > ITEMS_MAX)
    throw invalid(`got ${items.length} items, but the limit is ${ITEMS_MAX}; group them into shards`);
  const seen = new Set<string>();
  for (const item of items) {
    if (typeof item === 'string' ? Buffer.byteLength(item) > ITEM_BYTES_MAX : !Number.isSafeInteger(item))
      throw invalid(`items must be integers or strings of up to ${ITEM_BYTES_MAX} bytes, got ${describeValue(item)}`);
    if (seen.has(String(item))) throw invalid(`${formatKey(String(item))} is listed twice; remove the duplicate`);
    seen.add(String(item));
  }
  return new Map(items.map((item) => [item, hashOf(String(item))]));
}

/** Yields the results of `load` until `signal` aborts. A call that fails or hangs is reported and repeated. */
export async function* pollLists(
  load: (signal: AbortSignal) => unknown,
  timers: Timers,
  signal: AbortSignal,
  warn: (warning: KeyvalError) => void,
  refreshMs: number = DEFAULT_REFRESH_MS,
): AsyncGenerator<unknown> {
  const backoff = new Backoff({ baseMs: Math.min(FIRST_RETRY_MS, refreshMs), capMs: refreshMs });
  const ms = Math.max(LOAD_MS_MIN, refreshMs);
  const timeoutError = (): KeyvalError =>
    new KeyvalError('KV_DEADLINE', `it did not return within ${ms} ms; speed it up, or raise refreshMs`);
  while (!signal.aborted) {
    const attempt = new AbortController();
    const unlisten = onAbort(signal, () => attempt.abort(signal.reason));
    try {
      const list = (async (): Promise<unknown> => load(attempt.signal))();
      timers.holdDuring?.(list);
      yield await withTimeout(list, { timers, ms, signal, timeoutError });
      backoff.reset();
      await delay(timers, refreshMs, signal);
    } catch (error) {
      attempt.abort(error);
      if (!signal.aborted) reportFailure(warn, 'the function that returns its items failed', error);
      await backoff.wait(timers, signal);
    } finally {
      unlisten();
    }
  }
}
