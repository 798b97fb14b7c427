/**
 * File I/O for import, export and backup: large files that can be read or appended to from any offset, and small
 * progress files that are replaced atomically.
 */
import { createReadStream } from 'node:fs';
import {
  chmod,
  type FileHandle,
  lstat,
  open,
  readdir,
  readFile,
  readlink,
  realpath,
  rename,
  rm,
  stat,
  writeFile,
} from 'node:fs/promises';
import { dirname } from 'node:path';
import { KeyvalError, usage } from '../../errors.ts';
import { describeFileError, unusableFile } from './file-errors.ts';
import { PRIVATE_FILE } from './sync-file.ts';

const READ_BYTES: number = 1024 * 1024;

export interface FileInfo {
  readonly size: number;
  readonly mtimeMs: number;
  /** True for a regular file, which has a size and is seekable; false for a pipe or device. */
  readonly regular: boolean;
}

/** Returns the size, modification time and type of a file, or null if it does not exist. */
export async function fileInfo(path: string): Promise<FileInfo | null> {
  const found = await stat(path).catch(nullIfMissing(path));
  return found && { size: found.size, mtimeMs: found.mtimeMs, regular: found.isFile() };
}

/** Returns true if both paths lead to the same existing file. */
export async function isSameFile(...paths: [string, string]): Promise<boolean> {
  const [one, other] = await Promise.all(paths.map((path) => stat(path, { bigint: true }).catch(() => undefined)));
  return one !== undefined && one.dev === other?.dev && one.ino === other.ino;
}

/** Returns the names in a directory, or none if `path` is not a readable directory. */
export function namesIn(path: string): Promise<string[]> {
  return readdir(path).catch(() => []);
}

/**
 * Returns the target of the symbolic link `path`, or `path` itself if it is not a link. Renaming a new file onto a link
 * would replace the link and leave its target unchanged.
 * @throws KeyvalError KV_USAGE if the target does not exist, for example because its volume is not mounted.
 */
export async function followLink(path: string): Promise<string> {
  const found = await lstat(path).catch(() => null);
  if (!found?.isSymbolicLink()) return path;
  // Call `stat` first: unlike `realpath`, it enforces the kernel's restrictions on following other users' symlinks.
  const target = await fileInfo(path);
  try {
    if (target !== null) return target.regular ? await realpath(path) : path;
    const text = `${path} is a symbolic link to ${await readlink(path)}, which does not exist; write to that path, or remove the link`;
    throw usage(text);
  } catch (cause) {
    throw cause instanceof KeyvalError ? cause : failed('read', path, cause);
  }
}

/** Reads a file in chunks, starting at the byte offset `start`. */
export async function* readChunks(path: string, start: number): AsyncGenerator<Uint8Array> {
  try {
    const options = { highWaterMark: READ_BYTES, ...(start === 0 ? {} : { start }) };
    for await (const piece of createReadStream(path, options)) yield piece as Buffer;
  } catch (cause) {
    throw failed('read', path, cause);
  }
}

/**
 * Reads a file in chunks into one buffer, so a chunk is valid only until the next one is requested. Allocating a buffer
 * per chunk would make V8 run a full garbage collection every few chunks.
 */
export async function* readChunksInPlace(path: string): AsyncGenerator<Uint8Array> {
  const buffer = new Uint8Array(READ_BYTES);
  try {
    await using file = await open(path, 'r');
    for (;;) {
      const { bytesRead } = await file.read(buffer, 0, buffer.length, null);
      if (bytesRead === 0) return;
      yield buffer.subarray(0, bytesRead);
    }
  } catch (cause) {
    throw failed('read', path, cause);
  }
}

/** An output file that is written by appending and can be truncated to an earlier length. */
export class GrowingFile {
  readonly path: string;
  readonly #handle: FileHandle;
  length: number;

  private constructor(path: string, handle: FileHandle, length: number) {
    this.path = path;
    this.#handle = handle;
    this.length = length;
  }

  /** Opens a file and truncates it to `length` bytes. If `length` is 0, a missing file is created for its owner only. */
  static async open(path: string, length: number): Promise<GrowingFile> {
    let handle: FileHandle | undefined;
    try {
      handle = await open(path, length === 0 ? 'w' : 'r+', PRIVATE_FILE);
      await handle.truncate(length);
      return new GrowingFile(path, handle, length);
    } catch (cause) {
      // Node.js throws an uncaught error if it collects an open handle.
      await handle?.close().catch(() => undefined);
      throw failed('write', path, cause);
    }
  }

  /** Creates a file that only its owner can read. Fails if the file exists. */
  static async createPrivate(path: string): Promise<GrowingFile> {
    try {
      return new GrowingFile(path, await open(path, 'wx', PRIVATE_FILE), 0);
    } catch (cause) {
      throw failed('write', (cause as NodeJS.ErrnoException).code === 'ENOENT' ? dirname(path) : path, cause);
    }
  }

  async append(bytes: Uint8Array): Promise<void> {
    for (let at = 0; at < bytes.length;) {
      const written = this.#handle.write(bytes, at, bytes.length - at, this.length);
      const { bytesWritten } = await written.catch(failWrite(this.path));
      at += bytesWritten;
      this.length += bytesWritten;
    }
  }

  /** Appends several arrays, usually with one system call. */
  async appendAll(parts: readonly Uint8Array[]): Promise<void> {
    if (parts.length === 0) return;
    let { bytesWritten } = await this.#handle.writev(parts, this.length).catch(failWrite(this.path));
    this.length += bytesWritten;
    for (const part of parts) {
      if (bytesWritten < part.length) await this.append(part.subarray(bytesWritten));
      bytesWritten = Math.max(0, bytesWritten - part.length);
    }
  }

  /** Truncates the file to `length` bytes. */
  async truncateTo(length: number): Promise<void> {
    await this.#handle.truncate(length).catch(failWrite(this.path));
    this.length = length;
  }

  /**
   * Takes over the owner, group and mode of the file at `path`, if there is one, as far as this account may set them.
   * Another group does not get the rights of the original one.
   */
  async inheritAccess(path: string): Promise<void> {
    const before = await stat(path).catch(nullIfMissing(path));
    if (before === null) return;
    const hasGroup = await succeeds(this.#handle.chown(-1, before.gid));
    await succeeds(this.#handle.chmod(before.mode & (hasGroup ? 0o777 : 0o707)));
    await succeeds(this.#handle.chown(before.uid, -1));
  }

  /** Flushes the file to disk (fsync). */
  async sync(): Promise<void> {
    try {
      await this.#handle.sync();
    } catch (cause) {
      if ((cause as NodeJS.ErrnoException).code !== 'EINVAL') throw failed('write', this.path, cause);
    }
  }

  close(): Promise<void> {
    return this.#handle.close();
  }
}

/** Reads a small text file. Returns null if it does not exist. */
export function readSmallText(path: string): Promise<string | null> {
  return readFile(path, 'utf8').catch(nullIfMissing(path));
}

/**
 * Replaces a small text file atomically, so that a reader sees either the old or the new contents. `mode` applies
 * regardless of the umask.
 */
export async function writeAtomically(path: string, text: string, mode?: number): Promise<void> {
  const temporary = `${path}.${process.pid}.tmp`;
  try {
    await writeFile(temporary, text);
    if (mode !== undefined) await chmod(temporary, mode);
    await rename(temporary, path);
  } catch (cause) {
    await removeLeftover(temporary);
    throw failed('write', path, cause);
  }
}

/** Renames `from` to `to`, replacing any existing file. */
export async function replaceFile(from: string, to: string): Promise<void> {
  await rename(from, to).catch(failWrite(to));
}

/**
 * Calls fsync on the file's directory, so that the directory entry survives a power failure. Does nothing if the system
 * does not permit this.
 */
export async function syncFolderOf(path: string): Promise<void> {
  try {
    await using folder = await open(dirname(path), 'r');
    await folder.sync();
  } catch (cause) {
    const { code = '' } = cause as NodeJS.ErrnoException;
    if (!['EINVAL', 'EACCES', 'EPERM', 'EISDIR'].includes(code)) throw failed('write', dirname(path), cause);
  }
}

export async function removeFile(path: string): Promise<void> {
  await rm(path, { force: true });
}

/** Removes a file after a failed write. Never throws, because the caller reports the original write error. */
export async function removeLeftover(path: string): Promise<void> {
  await rm(path, { force: true }).catch(() => undefined);
}

async function succeeds(change: Promise<void>): Promise<boolean> {
  return (await Promise.allSettled([change]))[0].status === 'fulfilled';
}

function failed(what: string, path: string, cause: unknown): KeyvalError {
  return unusableFile(`cannot ${what}`, describeFileError(path, cause), cause);
}

function nullIfMissing(path: string): (cause: NodeJS.ErrnoException) => Promise<never> | null {
  return (cause) => (cause.code === 'ENOENT' ? null : Promise.reject(failed('read', path, cause)));
}

function failWrite(path: string): (cause: unknown) => Promise<never> {
  return (cause) => Promise.reject(failed('write', path, cause));
}
