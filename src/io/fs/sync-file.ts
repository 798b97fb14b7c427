/** Makes a file or a directory durable with fsync, after optionally writing to it. A new file is private to its owner. */
import { closeSync, constants, fsyncSync, openSync } from 'node:fs';
import { type FileHandle, open } from 'node:fs/promises';

export const PRIVATE_FILE = 0o600;
/** Opens or creates a file without truncating it, so that it retains its disk blocks. */
export const OVERWRITE: number = constants.O_RDWR | constants.O_CREAT;

export async function writeAt(file: FileHandle, bytes: Uint8Array, position: number): Promise<void> {
  for (let at = 0; at < bytes.length;)
    at += (await file.write(bytes, at, bytes.length - at, position + at)).bytesWritten;
}

export async function syncFile(
  path: string,
  flags: string | number,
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
