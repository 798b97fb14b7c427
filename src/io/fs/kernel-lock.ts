/**
 * A lock on a file that the kernel drops with the process, however that ends. Node.js has no call for one, but SQLite comes
 * with it: an exclusive transaction on an empty database is a lock (fcntl) and writes nothing. It holds between containers
 * that share a volume, over network file systems that keep locks, and between threads of one process, and costs 1 to 2 ms.
 * A Unix socket in the directory would do none of the first two, its path may have 107 bytes, and a former one cannot be
 * taken over without a race.
 *
 * The kernel drops such a lock, too, when its own process closes the file elsewhere: nothing else may open it.
 */
import { accessSync, chmodSync, constants, rmSync } from 'node:fs';
import type { DatabaseSync } from 'node:sqlite';

type Sqlite = typeof import('node:sqlite');

/** SQLITE_BUSY, in the last byte of an extended code. */
const BUSY = 5;

const PRIVATE_FILE = 0o600;

export type KernelLockOutcome =
  | { readonly kind: 'taken'; readonly lock: DatabaseSync }
  | { readonly kind: 'held' }
  /** Neither this file can be locked nor any other beside it. */
  | { readonly kind: 'unsupported'; readonly why: string };

/**
 * Closing `lock` lets go of it; the file stays, because a lock on a removed one would hold nobody off.
 * `probe`: a file beside it that nobody else knows.
 * @throws Error when the file is damaged, or another user's
 */
export function takeKernelLock(file: string, probe: string): KernelLockOutcome {
  const sqlite = loadSqlite();
  if (sqlite === undefined)
    return { kind: 'unsupported', why: 'this Node.js was built or started without node:sqlite' };
  try {
    return { kind: 'taken', lock: locked(sqlite, file) };
  } catch (cause) {
    const code = codeOf(cause);
    // A file system without locks says busy for each file, and a path too long for SQLite is so for each.
    if (codeOfProbe(sqlite, probe) === code) {
      const why = code === BUSY ? 'the file system keeps no locks' : `SQLite: ${(cause as Error).message}`;
      return { kind: 'unsupported', why };
    }
    if (code === BUSY) return { kind: 'held' };
    accessSync(file, constants.R_OK | constants.W_OK);
    throw new Error(`${file} cannot be locked (${(cause as Error).message}); remove it while no node runs`, { cause });
  }
}

function locked({ DatabaseSync }: Sqlite, file: string): DatabaseSync {
  const database = new DatabaseSync(file);
  try {
    // Without a journal in memory there would be a second file.
    database.exec('PRAGMA journal_mode = MEMORY; BEGIN EXCLUSIVE');
    restrict(file);
    return database;
  } catch (cause) {
    database.close();
    throw cause;
  }
}

/** A process that may open the file may lock it. */
function restrict(file: string): void {
  try {
    chmodSync(file, PRIVATE_FILE);
  } catch {
    // It is another user's, or the file system knows no modes.
  }
}

function codeOfProbe(sqlite: Sqlite, probe: string): number {
  try {
    locked(sqlite, probe).close();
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

/** Loaded when it is needed. That it is experimental in some versions is no news for who runs a node. */
function loadSqlite(): Sqlite | undefined {
  const { emitWarning } = process;
  process.emitWarning = () => undefined;
  try {
    return process.getBuiltinModule('node:sqlite');
  } finally {
    process.emitWarning = emitWarning;
  }
}
