/** The ports of a node that has a store. Nothing is opened before the node asks for it. */
import { dirname, resolve } from 'node:path';
import type { Log } from '../../base/ports.ts';
import type { RescueFolder } from '../../durable/rescue-port.ts';
import type { ProgressFile, Store } from '../../durable/store-port.ts';
import { DiskRescueFolder } from './disk-rescue-folder.ts';
import { type StoreSettings, usualLimits, type WarningHandler } from './messages.ts';
import { checkedPlace } from './place-check.ts';
import { DiskProgressFile } from './progress-file.ts';
import { StoreProxy } from './store-proxy.ts';

export interface NodeStore {
  readonly ports: { readonly store: Store; readonly rescueFolder: RescueFolder; readonly progressFile?: ProgressFile };
  close(): Promise<void>;
}

/** `directory`: the state directory. @throws KeyvalError KV_USAGE */
export function nodeStore(
  asked: Pick<StoreSettings, 'place' | 'adopt' | 'version'>,
  directory: string | null,
  log: Log,
): NodeStore {
  const warn: WarningHandler = (message, event) => log.write('warn', event, { message });
  const place = checkedPlace(asked.place, 'write', warn);
  const rescueFolder = directory ?? (place.kind === 'local' ? dirname(place.path) : resolve());
  const settings = { ...asked, place, rescueFolder, isReadOnly: false, limits: usualLimits };
  const store = new StoreProxy(settings, warn);
  const progressFile = directory === null ? null : new DiskProgressFile(directory);
  return {
    ports: { store, rescueFolder: new DiskRescueFolder(rescueFolder), ...(progressFile && { progressFile }) },
    close: async () => void (await Promise.all([store.close(), progressFile?.close()])),
  };
}
