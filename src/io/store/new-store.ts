/**
 * Creates a durable store for a cluster to adopt, as `keyval restore --store` does. One transaction writes all rows and
 * watermarks, so an unfinished store has no copy of any partition, and a cluster cannot load it (S26).
 */
import { existsSync } from 'node:fs';
import { StoreError, type Watermark } from '../../durable/store-port.ts';
import { INVALID_STORE_URL_TEXT, parseStoreUrl, type StoreLocation, storeName } from '../../durable/store-url.ts';
import { KeyvalError, usage } from '../../errors.ts';
import { defaultLimits } from './messages.ts';
import { FILE_SUFFIXES } from './sqlite-file.ts';
import { validateLocation } from './store-location.ts';
import { StoreProxy } from './store-proxy.ts';
import { openStoreReader } from './store-reader.ts';

const NEVER_OVERWRITES = 'a restore never overwrites a store, so name a new file or an empty database';
/** The lowest epoch of a claim, which the primaries of the adopting cluster override (S6). */
const WRITER_EPOCH = 1;

export class NewStore {
  readonly #url: string;
  readonly #location: StoreLocation;
  readonly #warn: (message: string) => void;

  /**
   * Checks the location of the new store.
   * @throws KeyvalError KV_USAGE if the URL or path is invalid, or KV_STORE if a file of the store exists.
   */
  constructor(url: string, warn: (message: string) => void) {
    const requested = parseStoreUrl(url);
    if (requested === null) throw usage(`--store${INVALID_STORE_URL_TEXT}`);
    const location = validateLocation(requested, 'write', warn);
    this.#url = url;
    this.#location = location;
    this.#warn = warn;
    const existing =
      location.kind === 'local' ? FILE_SUFFIXES.map((end) => location.path + end).filter(existsSync) : [];
    if (existing.length === 0) return;
    const retry = `to repeat an interrupted restore, first delete ${existing.join(', ')}`;
    throw this.#error(`${existing[0]} already exists; ${NEVER_OVERWRITES}; ${retry}`);
  }

  /**
   * Writes the store. `cluster` must be a new ID, so that every existing store rejects it. `marks` has the watermark of
   * each partition, and `pages` yields the rows in the order of their partitions.
   * @throws KeyvalError KV_STORE if the database already has a store, or if the write fails.
   */
  async write(cluster: string, marks: readonly Watermark[], pages: Iterator<Uint8Array, void>): Promise<void> {
    const settings = { limits: defaultLimits, isReadOnly: false, adopt: null, rescueFolder: '', version: '' };
    const store = new StoreProxy({ ...settings, location: this.#location }, this.#warn);
    const whole = { writerEpoch: WRITER_EPOCH, from: null, isWhole: true, rescueAbove: null, isRequired: true };
    let isCreated = false;
    try {
      await store.open({ cluster, partitions: marks.length, address: '', incarnation: cluster });
      isCreated = true;
      if (store.kind === 'shared') await store.claim(marks.map((_, partition) => ({ partition, epoch: WRITER_EPOCH })));
      const { leftOut } = await store.write({
        parts: marks.map((to, partition) => ({ ...whole, partition, to })),
        next: () => {
          const page = pages.next();
          return page.done ? { rows: new Uint8Array(0), isLast: true } : { rows: page.value, isLast: false };
        },
      });
      if (leftOut.length > 0) throw new StoreError('unfit', 'another program has written to the store');
    } catch (cause) {
      if (!(cause instanceof StoreError)) throw cause;
      if (isCreated) throw this.#error(`${cause.message}; delete the unfinished store and restore again`);
      const existing = cause.category === 'unfit' ? await openStoreReader(this.#url).catch(() => null) : null;
      await existing?.close();
      throw this.#error(existing ? `it belongs to cluster ${existing.cluster}; ${NEVER_OVERWRITES}` : cause.message);
    } finally {
      await store.close();
    }
  }

  #error(text: string): KeyvalError {
    return new KeyvalError('KV_STORE', `--store ${storeName(this.#location)}: ${text}`);
  }
}
