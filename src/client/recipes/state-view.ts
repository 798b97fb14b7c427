/** The requests with which recipes and administration read and write the state of recipes. */
import type { Entry } from '../connection/reply-decoders.ts';
import type { Key } from '../input/key-buffer.ts';
import type { RequestOptions, WriteOptions } from '../input/request-options.ts';
import type { KeyAccess } from '../key-access.ts';
import type { Dispatcher } from '../requests/dispatcher.ts';
import type { RangeOptions } from '../requests/scan.ts';
import type { ScannedEntry } from '../requests/scan-entries.ts';
import type { AtomicOperation, AtomicResult } from '../transactions/operations.ts';
import type { WatchOptions } from '../watch/updates.ts';
import type { Watch } from '../watch/watch.ts';

/**
 * @internal A view with string values and fresh reads, whatever the application chose. `Client` documents each method.
 */
export interface StateView extends KeyAccess<string> {
  readonly dispatcher: Dispatcher;
  readonly timeoutMs: number;
  getEntryUnordered(key: Key, options?: RequestOptions): Promise<Entry<string> | null>;
  atomic(operations: readonly AtomicOperation<string>[], options?: WriteOptions): Promise<AtomicResult<string>>;
  rate(opcode: number, key: string, payload: Uint8Array, span: number, options: RequestOptions): Promise<Uint8Array>;
  range(options: RangeOptions): AsyncIterable<ScannedEntry<string>>;
  watch(options: WatchOptions): Watch<string>;
}
