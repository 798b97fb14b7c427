/** Makes a file or a directory durable with fsync, after optionally writing to it. A new file is private to its owner. */
import { closeSync, fsyncSync, openSync } from 'node:fs';
import { type FileHandle, open } from 'node:fs/promises';

export const PRIVATE_FILE = 0o600;

export async function syncFile(
  path: string,
  flags: string,
  write?: (file: FileHandle) => Promise<void>,
): Promise<void> {
  const file = await open(path, flags, PRIVATE_FILE);
  try {
    await write?.(file);
    await file.sync();
  } finally {
    await file.close();
  }
}

/** Like `syncFile`, but blocks the thread. */
export function syncFileNow(path: string, flags: string, write?: (descriptor: number) => void): void {
  const descriptor = openSync(path, flags, PRIVATE_FILE);
  try {
    write?.(descriptor);
    fsyncSync(descriptor);
  } finally {
    closeSync(descriptor);
  }
}
