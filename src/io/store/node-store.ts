/**
 * Creates a node's I/O ports for durable stores: the stores themselves, the rescue folder and the progress file.
 * Nothing is created or opened until the node first uses it.
 */
import { existsSync } from 'node:fs';
import { dirname, resolve } from 'node:path';
import type { Log } from '../../base/ports.ts';
import type { RescueFolder } from '../../durable/rescue-port.ts';
import type { LocalStore, ProgressFile, Store } from '../../durable/store-port.ts';
import type { StoreLocation } from '../../durable/store-url.ts';
import type { DiskReserve } from '../fs/disk-reserve.ts';
import { DiskRescueFolder } from './disk-rescue-folder.ts';
import { JournaledStore } from './journaled-store.ts';
import { defaultLimits, type StoreSettings, type WarningHandler } from './messages.ts';
import { DiskProgressFile } from './progress-file.ts';
import { validateLocation } from './store-location.ts';
import { StoreProxy } from './store-proxy.ts';
import { otherStoreOf, recordedStorePath, recordStorePath } from './store-record.ts';

export interface NodeStore {
  /** `NodePorts` describes these ports. */
  readonly ports: {
    readonly store?: Store;
    readonly previousStore?: LocalStore;
    readonly otherStore?: string;
    readonly rescueFolder: RescueFolder;
    readonly progressFile?: ProgressFile;
  };
  /** The folder of a named SQLite store, or null if there is none. */
  readonly folder: string | null;
  /** The file of `store`, or null if that is no SQLite store. */
  readonly path: string | null;
  close(): Promise<void>;
}

export interface NodeStoreOptions extends Pick<StoreSettings, 'adopt' | 'version'> {
  /** Null for `--store none`. */
  readonly location: StoreLocation | null;
  readonly isDefault?: boolean | undefined;
}

/**
 * Validates the store's location and returns the node's store ports, or null if it needs none. `directory` is the node's
 * state directory, or null if it has none.
 * @throws KeyvalError KV_USAGE if the path or URL cannot be used.
 */
export function nodeStore(
  { location: requested, isDefault, ...options }: NodeStoreOptions,
  directory: string | null,
  log: Log,
  reserve?: DiskReserve,
): NodeStore | null {
  const warn: WarningHandler = (message, event) => log.write('warn', event, { message });
  const location = requested && validateLocation(requested, 'write', warn);
  const path = location?.kind === 'local' ? location.path : null;
  const rescueFolder = directory ?? (path === null ? resolve() : dirname(path));
  const settings = { ...options, rescueFolder, isReadOnly: false, limits: defaultLimits };
  const sqliteAt = (file: string): LocalStore =>
    new JournaledStore({ ...settings, location: { kind: 'local', path: file } }, warn, () => {
      if (directory !== null) recordStorePath(directory, file);
    }) as LocalStore;
  const store = path === null ? location && (new StoreProxy({ ...settings, location }, warn) as Store) : sqliteAt(path);
  const recorded = path === null && directory !== null ? recordedStorePath(directory) : null;
  const previousStore = recorded !== null && existsSync(recorded) ? sqliteAt(recorded) : null;
  if (store === null && previousStore === null) return null;
  const otherStore = isDefault ? otherStoreOf(rescueFolder, path as string) : null;
  const progressFile = directory === null ? null : new DiskProgressFile(directory);
  return {
    ports: {
      ...(store && { store }),
      ...(previousStore && { previousStore }),
      ...(otherStore !== null && { otherStore }),
      rescueFolder: new DiskRescueFolder(rescueFolder, reserve, log),
      ...(progressFile && { progressFile }),
    },
    path,
    folder: path === null || isDefault ? null : dirname(path),
    close: async () => void (await Promise.all([store?.close(), previousStore?.close(), progressFile?.close()])),
  };
}
