/**
 * A file lock that the kernel releases when the process exits or crashes.
 *
 * Node.js has no API for file locks, so this uses the bundled SQLite: an exclusive transaction on an empty database
 * takes an fcntl lock and writes nothing. It costs 1 to 2 ms and works between containers that share a volume, on
 * network file systems that support locks, and between threads of one process. A Unix socket in the directory would
 * fail in the first two cases, limits the path to 107 bytes, and cannot be taken over from a dead process without a
 * race.
 *
 * No other code may open the lock file: closing any descriptor of a file releases the process's fcntl locks on it.
 */
import { accessSync, chmodSync, constants, rmSync } from 'node:fs';
import type { DatabaseSync } from 'node:sqlite';
import { PRIVATE_FILE } from './sync-file.ts';

type Sqlite = typeof import('node:sqlite');

/** The SQLITE_BUSY result code, which is the low byte of an extended result code. */
const BUSY = 5;

export type KernelLockOutcome =
  | { readonly kind: 'taken'; readonly lock: DatabaseSync }
  | { readonly kind: 'held' }
  /** File locking does not work in this directory at all. */
  | { readonly kind: 'unsupported'; readonly why: string };

/**
 * Tries to lock `file`. Close the returned database to release the lock, but do not delete the file, because a lock on
 * a deleted file excludes no other process. `probe` is a unique path in the same directory, used to test whether
 * locking works there.
 * @throws Error if the file is corrupt or belongs to another user.
 */
export function takeKernelLock(file: string, probe: string): KernelLockOutcome {
  const sqlite: Sqlite | undefined = process.getBuiltinModule('node:sqlite');
  if (sqlite === undefined)
    return { kind: 'unsupported', why: 'this Node.js was built or started without node:sqlite' };
  try {
    return { kind: 'taken', lock: openAndLock(sqlite, file) };
  } catch (cause) {
    const code = codeOf(cause);
    // If the private probe file fails in the same way, locking is unsupported here: the file system has no locks, or
    // the path is too long for SQLite.
    if (codeOfProbe(sqlite, probe) === code) {
      const why = code === BUSY ? 'the file system does not support locks' : `SQLite: ${(cause as Error).message}`;
      return { kind: 'unsupported', why };
    }
    if (code === BUSY) return { kind: 'held' };
    accessSync(file, constants.R_OK | constants.W_OK);
    throw new Error(`${file} cannot be locked (${(cause as Error).message}); remove it while no node is running`, {
      cause,
    });
  }
}

function openAndLock({ DatabaseSync }: Sqlite, file: string): DatabaseSync {
  const database = new DatabaseSync(file);
  try {
    // Keep the journal in memory, so that SQLite creates no second file.
    database.exec('PRAGMA journal_mode = MEMORY; BEGIN EXCLUSIVE');
    restrict(file);
    return database;
  } catch (cause) {
    database.close();
    throw cause;
  }
}

/** Restricts the lock file to its owner, because any user who can open it can lock it. */
function restrict(file: string): void {
  try {
    chmodSync(file, PRIVATE_FILE);
  } catch {
    // The file belongs to another user, or the file system does not support modes.
  }
}

function codeOfProbe(sqlite: Sqlite, probe: string): number {
  try {
    openAndLock(sqlite, probe).close();
    return 0;
  } catch (cause) {
    return codeOf(cause);
  } finally {
    rmSync(probe, { force: true });
  }
}

function codeOf(cause: unknown): number {
  return ((cause as { errcode?: number }).errcode ?? 0) & 0xff;
}
