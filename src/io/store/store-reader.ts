/** Reads the store of any cluster, also one that is in use: no lock is taken and no table changed. */
import type { StorePort } from '../../durable/store-port.ts';
import { parseStoreUrl, STORE_MISTAKE } from '../../durable/store-url.ts';
import { KeyvalError } from '../../errors.ts';
import { type Contents, usualLimits } from './messages.ts';
import { checkedPlace } from './place-check.ts';
import { StoreProxy } from './store-proxy.ts';

export interface StoreReader extends Contents {
  /** Fails with a StoreError, or with what `take` has thrown. */
  readonly read: StorePort['read'];
  close(): Promise<void>;
}

/** What is read may go to a slow pipe, and keeps no writer waiting. */
const IDLE_MS = 600_000;

/** @throws KeyvalError KV_USAGE, KV_STORE */
export async function openStoreReader(url: string, warn: (message: string) => void = () => {}): Promise<StoreReader> {
  const asked = parseStoreUrl(url);
  if (asked === null) throw new KeyvalError('KV_USAGE', `--store${STORE_MISTAKE}`);
  const place = checkedPlace(asked, 'read', warn);
  const limits = { ...usualLimits, idleMs: IDLE_MS };
  const store = new StoreProxy({ place, limits, isReadOnly: true, adopt: null, rescueFolder: '', version: '' }, warn);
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
