/**
 * Ensures that only one node uses a state directory at a time. A kernel file lock on `lock.db` is authoritative (see
 * kernel-lock.ts). The text file `lock` identifies the holder, for operators and for processes that can check only
 * that file:
 *
 *   process ID | process start time | host name (only if the kernel lock is held too)
 *
 * If the kernel lock is free, the only possible live holder is one that does not use kernel locks. A `lock` file whose
 * process has died, or whose process ID has been reused, is stale and is taken over.
 */

import { linkSync, readFileSync, realpathSync, renameSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { stat } from 'node:fs/promises';
import { hostname } from 'node:os';
import { join } from 'node:path';
import type { DatabaseSync } from 'node:sqlite';
import { KeyvalError } from '../../errors.ts';
import { attempt, processExists, STAT, statFieldsOf, textOf } from '../process/proc-files.ts';
import { errorCodeOf, isOutOfSpace } from './file-errors.ts';
import { takeKernelLock } from './kernel-lock.ts';

const LOCK_FILE = 'lock';
const KERNEL_LOCK_FILE = 'lock.db';

/** The locks that this process holds, by directory. The references keep a held lock from being garbage-collected. */
const heldHere = new Map<string, DirectoryLock>();

let attempts = 0;

/** The Linux flag PF_EXITING in the flags field of /proc/PID/stat. */
const EXITING = 4;
/**
 * The SIGKILL bit in the pending signals of /proc/PID/stat. A killed process starts to exit only when next scheduled.
 */
const KILL_PENDING = 1 << 8;

/**
 * How long to wait for a holder that is exiting. A killed process frees its memory before it releases its file locks,
 * which takes about half a second per gigabyte.
 */
const EXITING_WAIT_MS = 3000;
/**
 * How long to wait for a holder that appears to be alive or cannot be inspected (it may be in another container). A
 * process that was just killed can look alive for a moment.
 */
const UNKNOWN_WAIT_MS = 500;

/** The `cause` of the error thrown when another process holds the directory lock. */
export class HeldElsewhere extends Error {
  /** How long the caller should keep retrying, because the holder may be about to exit. */
  readonly retryForMs: number;

  constructor(retryForMs: number) {
    super('held by another process');
    this.retryForMs = retryForMs;
  }
}

export class DirectoryLock {
  /**
   * The reason why the kernel lock is unavailable, or '' if it is held. Without the kernel lock, only processes in the
   * same PID namespace are kept out.
   */
  readonly unsupportedReason: string;
  readonly #directory: string;
  readonly #kernelLock: DatabaseSync | null;
  readonly #text: string;
  /** The inode of the kernel lock's file. It cannot be reused, because the file stays open. */
  readonly #inode: bigint | null;
  #isHeld = true;
  #hasFile = false;

  private constructor(directory: string, text: string, kernelLock: DatabaseSync | null, unsupportedReason: string) {
    this.#directory = directory;
    this.#text = text;
    this.#kernelLock = kernelLock;
    this.#inode = kernelLock && statSync(join(directory, KERNEL_LOCK_FILE), { bigint: true }).ino;
    this.unsupportedReason = unsupportedReason;
  }

  /**
   * Acquires the lock on a state directory.
   * @throws KeyvalError KV_USAGE if the directory is already locked. The message names the holder, if known.
   */
  static take(path: string): DirectoryLock {
    const directory = realpathSync(path);
    if (heldHere.has(directory)) throw heldByThisProcess(path);
    const ownFile = uniqueFileIn(directory);
    let kernelLock: DatabaseSync | null = null;
    try {
      checkWritable(ownFile);
      const outcome = takeKernelLock(join(directory, KERNEL_LOCK_FILE), `${ownFile}.db`);
      if (outcome.kind === 'held') throw heldByOtherProcess(path, holderIn(join(directory, LOCK_FILE)));
      if (outcome.kind === 'taken') kernelLock = outcome.lock;
      const text = ownText(kernelLock !== null);
      const lock = new DirectoryLock(directory, text, kernelLock, outcome.kind === 'taken' ? '' : outcome.why);
      lock.writeFile(path);
      heldHere.set(directory, lock);
      return lock;
    } catch (cause) {
      kernelLock?.close();
      throw cause;
    } finally {
      rmSync(ownFile, { force: true });
    }
  }

  /**
   * Writes the `lock` file unless that has been done. On a full disk the kernel lock suffices, until a later call.
   * @throws KeyvalError KV_USAGE if the file names a live holder, or the system's error.
   */
  writeFile(path: string): void {
    if (this.#hasFile) return;
    const [ownFile, file] = [uniqueFileIn(this.#directory), join(this.#directory, LOCK_FILE)];
    try {
      writeFileSync(ownFile, this.#text, { mode: 0o600 });
      takeFile(path, ownFile, file, this.#kernelLock !== null);
      this.#hasFile = true;
    } catch (cause) {
      if (this.#kernelLock === null || !isOutOfSpace(cause)) throw cause;
      const text = holderIn(file) ?? '';
      const [, , host = ''] = fieldsOf(text);
      if (host === '') rejectIfAlive(path, text);
    } finally {
      rmSync(ownFile, { force: true });
    }
  }

  /** Resolves to true if the directory at `path` no longer contains this lock, and to null if that is unknown. */
  async isMissingFrom(path: string): Promise<boolean | null> {
    try {
      const { ino } = await stat(join(path, this.#inode === null ? LOCK_FILE : KERNEL_LOCK_FILE), { bigint: true });
      return this.#inode !== null && ino !== this.#inode;
    } catch (cause) {
      return ['ENOENT', 'ENOTDIR', 'ESTALE'].includes(errorCodeOf(cause) ?? '') ? true : null;
    }
  }

  release(): void {
    if (!this.#isHeld) return;
    this.#isHeld = false;
    const file = join(this.#directory, LOCK_FILE);
    if (textOf(file) === this.#text) rmSync(file, { force: true });
    this.#kernelLock?.close();
    heldHere.delete(this.#directory);
  }
}

function uniqueFileIn(directory: string): string {
  attempts += 1;
  return join(directory, `${LOCK_FILE}-${process.pid}-${attempts}`);
}

/** Creates a file, so that an unwritable directory fails with a clear operating system error instead of SQLite's. */
function checkWritable(file: string): void {
  try {
    writeFileSync(file, '', { mode: 0o600 });
  } catch (cause) {
    if (!isOutOfSpace(cause)) throw cause;
  }
}

function ownText(isLocked: boolean): string {
  return `${process.pid} ${startTimeOf(process.pid) ?? ''}${isLocked ? ` ${hostname() || '?'}` : ''}\n`;
}

/** Links `ownFile` to the name `lock`. `hasKernelLock` is true if this process holds the kernel lock. */
function takeFile(path: string, ownFile: string, lock: string, hasKernelLock: boolean): void {
  if (tryLink(ownFile, lock)) return;
  const text = holderIn(lock);
  if (text !== null) {
    const [, , host = ''] = fieldsOf(text);
    if (!hasKernelLock || host === '') rejectIfAlive(path, text);
    // The holder is dead, but several processes may be racing to take over. Move the lock file away atomically, and put
    // it back if it is no longer the stale file that was checked.
    const dead = `${ownFile}-dead`;
    nullOnError('ENOENT', () => renameSync(lock, dead));
    const moved = attempt(() => readFileSync(dead, 'utf8'));
    if (moved !== null && moved !== text) tryLink(dead, lock);
    rmSync(dead, { force: true });
  }
  if (tryLink(ownFile, lock)) return;
  throw heldByOtherProcess(path, holderIn(lock));
}

function rejectIfAlive(path: string, text: string): void {
  const [pid, recordedStart] = fieldsOf(text);
  const number = Number(pid);
  if (!Number.isSafeInteger(number) || number <= 0 || number === process.pid || !isAlive(number)) return;
  const actualStart = startTimeOf(number);
  const isPidReused =
    recordedStart !== undefined && recordedStart !== '' && actualStart !== null && actualStart !== recordedStart;
  if (!isPidReused) throw heldByOtherProcess(path, text);
}

function fieldsOf(text: string): string[] {
  return text.trim().split(' ');
}

function heldByThisProcess(path: string): KeyvalError {
  return held(path, `this process (${process.pid})`);
}

function heldByOtherProcess(path: string, text: string | null): KeyvalError {
  if (text === ownText(true)) return heldByThisProcess(path); // Another thread of this process holds the lock.
  const [pid = '', , host = ''] = fieldsOf(text ?? '');
  if (!/^\d+$/.test(pid)) return held(path, 'another process', new HeldElsewhere(UNKNOWN_WAIT_MS));
  const isHere = host === '' || (host === hostname() && Number(pid) !== process.pid);
  const where = host === hostname() ? 'another container' : host;
  const retryForMs = isHere && !isRunning(Number(pid)) ? EXITING_WAIT_MS : UNKNOWN_WAIT_MS;
  return held(path, `process ${pid}${isHere ? '' : ` of ${where}`}`, new HeldElsewhere(retryForMs));
}

function held(path: string, holder: string, cause?: HeldElsewhere): KeyvalError {
  const text = `--data: ${path} is held by ${holder}; stop it, or use another directory for this node`;
  return new KeyvalError('KV_USAGE', text, { cause });
}

function isAlive(pid: number): boolean {
  return processExists(pid) && startTimeOf(pid) !== 'dead';
}

/** Returns true if the process exists and is neither exiting nor has a pending SIGKILL. */
function isRunning(pid: number): boolean {
  const fields = statFieldsOf(pid) ?? [];
  const isEnding = Number(fields[STAT.flags]) & EXITING || Number(fields[STAT.pendingSignals]) & KILL_PENDING;
  return isAlive(pid) && !isEnding;
}

/** Returns the start time of a process in clock ticks since boot, 'dead' for a zombie, or null if it is unknown. */
function startTimeOf(pid: number): string | null {
  const fields = statFieldsOf(pid) ?? [];
  return fields[STAT.state] === 'Z' || fields[STAT.state] === 'X' ? 'dead' : (fields[STAT.started] ?? null);
}

/**
 * Returns the contents of the `lock` file, or null if it does not exist.
 * @throws Error if the file cannot be read, for example because it belongs to another user.
 */
function holderIn(lock: string): string | null {
  return nullOnError('ENOENT', () => readFileSync(lock, 'utf8'));
}

function tryLink(from: string, to: string): boolean {
  return nullOnError('EEXIST', () => linkSync(from, to)) !== null;
}

/** Returns the result of `work`, or null if it fails with the system error `code`. */
function nullOnError<T>(code: string, work: () => T): T | null {
  try {
    return work();
  } catch (cause) {
    if ((cause as NodeJS.ErrnoException).code === code) return null;
    throw cause;
  }
}
