/**
 * Creates the I/O ports of a node that runs with `--store`: the store itself, the rescue folder and the progress file.
 * Nothing is opened until the node first uses it.
 */
import { dirname, resolve } from 'node:path';
import type { Log } from '../../base/ports.ts';
import type { RescueFolder } from '../../durable/rescue-port.ts';
import type { ProgressFile, Store } from '../../durable/store-port.ts';
import type { DiskReserve } from '../fs/disk-reserve.ts';
import { DiskRescueFolder } from './disk-rescue-folder.ts';
import { JournaledStore } from './journaled-store.ts';
import { defaultLimits, type StoreSettings, type WarningHandler } from './messages.ts';
import { DiskProgressFile } from './progress-file.ts';
import { validateLocation } from './store-location.ts';
import { StoreProxy } from './store-proxy.ts';

export interface NodeStore {
  readonly ports: { readonly store: Store; readonly rescueFolder: RescueFolder; readonly progressFile?: ProgressFile };
  /** The folder of a SQLite store, or null for PostgreSQL. */
  readonly folder: string | null;
  close(): Promise<void>;
}

/**
 * Validates the store's location and returns the node's store ports. `directory` is the node's state directory, or null
 * if it has none.
 * @throws KeyvalError KV_USAGE if the path or URL cannot be used.
 */
export function nodeStore(
  options: Pick<StoreSettings, 'location' | 'adopt' | 'version'>,
  directory: string | null,
  log: Log,
  reserve?: DiskReserve,
): NodeStore {
  const warn: WarningHandler = (message, event) => log.write('warn', event, { message });
  const location = validateLocation(options.location, 'write', warn);
  const folder = location.kind === 'local' ? dirname(location.path) : null;
  const rescueFolder = directory ?? folder ?? resolve();
  const settings = { ...options, location, rescueFolder, isReadOnly: false, limits: defaultLimits };
  const store = location.kind === 'local' ? new JournaledStore(settings, warn) : new StoreProxy(settings, warn);
  const progressFile = directory === null ? null : new DiskProgressFile(directory);
  return {
    ports: {
      store,
      rescueFolder: new DiskRescueFolder(rescueFolder, reserve, log),
      ...(progressFile && { progressFile }),
    },
    folder,
    close: async () => void (await Promise.all([store.close(), progressFile?.close()])),
  };
}
