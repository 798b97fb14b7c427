/** Finds the files of a node that may contain values, but that an erasure does not change (S41). */
import { open, readdir, realpath } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { RESCUE_MAGIC } from '../../durable/rescue-port.ts';
import { DEFAULT_STORE_FILE } from '../../durable/store-url.ts';
import { RESCUE_SPARE } from '../fs/disk-reserve.ts';
import { FILE_SUFFIXES } from './sqlite-file.ts';
import { recordedStorePath } from './store-record.ts';

/**
 * Returns the rescue files and their backups, the databases and journals that were set aside, and the stores that the
 * node does not use. `isInUse` excludes its SQLite file `path`, or else its previous one. Unreadable folders are skipped.
 */
export async function findLeftFiles(
  directory: string | null,
  path: string | null,
  isInUse: boolean,
): Promise<string[]> {
  const resolveLinks = (file: string): Promise<string> => realpath(file).catch(() => file);
  const recorded = directory && recordedStorePath(directory);
  const candidates = [path, recorded, directory && join(directory, DEFAULT_STORE_FILE)];
  const stores = await Promise.all(candidates.filter((one) => one !== null).map(resolveLinks));
  const isLeftOf = (store: string, file: string): boolean => {
    if (!file.startsWith(store) || file.endsWith('-shm')) return false;
    const suffix = file.slice(store.length);
    if (FILE_SUFFIXES.includes(suffix)) return !isInUse || store !== stores[0];
    return /^\.(damaged|journal\.orphaned)-/.test(suffix);
  };
  const found = new Set<string>();
  for (const folder of new Set([
    ...stores.map(dirname),
    ...(directory === null ? [] : [await resolveLinks(directory)]),
  ])) {
    for (const name of await readdir(folder).catch(() => [])) {
      const file = join(folder, name);
      if (name.startsWith('rescued-') || stores.some((store) => isLeftOf(store, file))) found.add(file);
    }
  }
  const spare = directory && join(directory, RESCUE_SPARE);
  if (spare !== null && (await isRescueDraft(spare).catch(() => false))) found.add(spare);
  return [...found].sort();
}

/** A node that is killed while it writes a rescue file leaves its start in the reserved file. */
async function isRescueDraft(path: string): Promise<boolean> {
  await using file = await open(path, 'r');
  return (await file.read(Buffer.alloc(RESCUE_MAGIC.length))).buffer.equals(RESCUE_MAGIC);
}
