/**
 * Opens a durable store for reading, as `keyval backup --store` does. The store may belong to any cluster and may be in
 * use, because the reader takes no lock and changes no table.
 */
import type { StorePort } from '../../durable/store-port.ts';
import { INVALID_STORE_URL_TEXT, parseStoreUrl } from '../../durable/store-url.ts';
import { KeyvalError, usage } from '../../errors.ts';
import { defaultLimits, type StoreContents } from './messages.ts';
import { validateLocation } from './store-location.ts';
import { StoreProxy } from './store-proxy.ts';

export interface StoreReader extends StoreContents {
  /**
   * Reads the stored rows of one partition. Rejects with a `StoreError`, or with the error that the `take` callback
   * threw.
   */
  readonly read: StorePort['read'];
  close(): Promise<void>;
}

/**
 * The idle timeout of a read transaction. It is long because the output may go to a slow pipe, and a reader does not
 * block writers.
 */
const IDLE_MS = 600_000;

/**
 * Opens the store at `url` read-only and reads its metadata.
 * @throws KeyvalError KV_USAGE if the URL or path is invalid, or KV_STORE if the store cannot be read.
 */
export async function openStoreReader(url: string, warn: (message: string) => void = () => {}): Promise<StoreReader> {
  const requested = parseStoreUrl(url);
  if (requested === null) throw usage(`--store${INVALID_STORE_URL_TEXT}`);
  const location = validateLocation(requested, 'read', warn);
  const limits = { ...defaultLimits, idleMs: IDLE_MS };
  const store = new StoreProxy(
    { location, limits, isReadOnly: true, adopt: null, rescueFolder: '', version: '' },
    warn,
  );
  try {
    return {
      ...(await store.contents()),
      read: (partition, take) => store.read(partition, take),
      close: () => store.close(),
    };
  } catch (cause) {
    await store.close();
    throw new KeyvalError('KV_STORE', `--store ${store.name}: ${(cause as Error).message}`, { cause });
  }
}
