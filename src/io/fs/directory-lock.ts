/**
 * One node per state directory. `lock.db` is locked in the kernel (kernel-lock.ts), which decides. `lock` names who holds
 * the directory, for people and for older nodes, which know that file alone:
 *
 *     number of the process | when it began | name of the machine or container, where the kernel's lock is held, too
 *
 * Where the kernel's lock is free, only a holder that does not know it can be alive. A number taken by another process
 * since, or a holder that is dead, is no obstacle.
 */
import { linkSync, readFileSync, realpathSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { hostname } from 'node:os';
import { join } from 'node:path';
import type { DatabaseSync } from 'node:sqlite';
import { KeyvalError } from '../../errors.ts';
import { takeKernelLock } from './kernel-lock.ts';

const LOCK_FILE = 'lock';
const KERNEL_LOCK_FILE = 'lock.db';

/** By directory. They stay here until they are released, so that no lock ends as garbage. */
const heldHere = new Map<string, DirectoryLock>();

let attempts = 0;

/** PF_EXITING of Linux, in the flags of /proc/PID/stat. */
const EXITING = 4;
/** SIGKILL among the pending signals there: a process begins to exit only when it runs the next time. */
const KILL_PENDING = 1 << 8;

/** A killed process frees its memory before its lock: about half a second for each gigabyte. */
const ENDING_MS = 3000;
/** A holder in another container cannot be looked at, and one that was just killed may look alive for a moment. */
const UNSEEN_MS = 500;

/** Cause of a refusal. */
export class HeldElsewhere extends Error {
  /** For so long it is worth asking again: the holder may be ending. */
  readonly patienceMs: number;

  constructor(patienceMs: number) {
    super('held by another process');
    this.patienceMs = patienceMs;
  }
}

export class DirectoryLock {
  /** Why the kernel keeps no lock here, so that only processes that see each other are held off; '' it does. */
  readonly weakness: string;
  readonly #directory: string;
  readonly #kernelLock: DatabaseSync | null;
  readonly #text: string;
  #isHeld = true;

  private constructor(directory: string, text: string, kernelLock: DatabaseSync | null, weakness: string) {
    this.#directory = directory;
    this.#text = text;
    this.#kernelLock = kernelLock;
    this.weakness = weakness;
  }

  /** @throws KeyvalError KV_USAGE naming who holds it, as far as known */
  static take(path: string): DirectoryLock {
    const directory = realpathSync(path);
    if (heldHere.has(directory)) throw heldByThisProcess(path);
    attempts += 1;
    const mine = join(directory, `${LOCK_FILE}-${process.pid}-${attempts}`);
    let kernelLock: DatabaseSync | null = null;
    try {
      // Before anything else, because this says in the system's words why a directory cannot be written.
      writeFileSync(mine, '', { mode: 0o600 });
      const outcome = takeKernelLock(join(directory, KERNEL_LOCK_FILE), `${mine}.db`);
      if (outcome.kind === 'held') throw heldBySomebody(path, holderIn(join(directory, LOCK_FILE)));
      if (outcome.kind === 'taken') kernelLock = outcome.lock;
      const text = ownText(kernelLock !== null);
      writeFileSync(mine, text);
      takeFile({ path, mine, lock: join(directory, LOCK_FILE), isAlone: kernelLock !== null });
      const lock = new DirectoryLock(directory, text, kernelLock, outcome.kind === 'taken' ? '' : outcome.why);
      heldHere.set(directory, lock);
      return lock;
    } catch (cause) {
      kernelLock?.close();
      throw cause;
    } finally {
      rmSync(mine, { force: true });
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

function ownText(isLocked: boolean): string {
  return `${process.pid} ${beginOf(process.pid) ?? ''}${isLocked ? ` ${hostname() || '?'}` : ''}\n`;
}

interface Taking {
  readonly path: string;
  readonly mine: string;
  readonly lock: string;
  /** Holds the kernel's lock. */
  readonly isAlone: boolean;
}

function takeFile({ path, mine, lock, isAlone }: Taking): void {
  if (tryLink(mine, lock)) return;
  const text = holderIn(lock);
  if (text !== null) {
    const [, , host = ''] = fieldsOf(text);
    if (!isAlone || host === '') refuseIfAlive(path, text);
    // Its holder is dead. Only one of several that see this may win: what was moved away must be what was judged.
    const dead = `${mine}-dead`;
    tryRename(lock, dead);
    const moved = textOf(dead);
    if (moved !== null && moved !== text) tryLink(dead, lock);
    rmSync(dead, { force: true });
  }
  if (tryLink(mine, lock)) return;
  throw heldBySomebody(path, holderIn(lock));
}

function refuseIfAlive(path: string, text: string): void {
  const [pid, begin] = fieldsOf(text);
  const number = Number(pid);
  if (!Number.isSafeInteger(number) || number <= 0 || number === process.pid || !isAlive(number)) return;
  const begun = beginOf(number);
  const isAnother = begin !== undefined && begin !== '' && begun !== null && begun !== begin;
  if (!isAnother) throw heldBySomebody(path, text);
}

function fieldsOf(text: string): string[] {
  return text.trim().split(' ');
}

function heldByThisProcess(path: string): KeyvalError {
  return held(path, `this process (${process.pid})`);
}

function heldBySomebody(path: string, text: string | null): KeyvalError {
  if (text === ownText(true)) return heldByThisProcess(path); // another thread of it
  const [pid = '', , host = ''] = fieldsOf(text ?? '');
  if (!/^\d+$/.test(pid)) return held(path, 'another process', new HeldElsewhere(UNSEEN_MS));
  const isHere = host === '' || (host === hostname() && Number(pid) !== process.pid);
  const where = host === hostname() ? 'another container' : host;
  const patienceMs = isHere && !isRunning(Number(pid)) ? ENDING_MS : UNSEEN_MS;
  return held(path, `process ${pid}${isHere ? '' : ` of ${where}`}`, new HeldElsewhere(patienceMs));
}

function held(path: string, holder: string, cause?: HeldElsewhere): KeyvalError {
  const text = `--data: ${path} is held by ${holder}; stop it, or name another directory for this node`;
  return new KeyvalError('KV_USAGE', text, { cause });
}

function isAlive(pid: number): boolean {
  try {
    process.kill(pid, 0);
  } catch (cause) {
    if ((cause as NodeJS.ErrnoException).code === 'ESRCH') return false;
  }
  return beginOf(pid) !== 'dead';
}

/** It is there, and not about to end. */
function isRunning(pid: number): boolean {
  const stat = textOf(`/proc/${pid}/stat`);
  if (stat === null) return isAlive(pid);
  const fields = stat.slice(stat.lastIndexOf(')') + 2).split(' ');
  return isAlive(pid) && (Number(fields[6]) & EXITING) === 0 && (Number(fields[28]) & KILL_PENDING) === 0;
}

/** When a process began, in ticks since the system did; `dead` for one that only waits to be collected; null: unknown. */
function beginOf(pid: number): string | null {
  const stat = textOf(`/proc/${pid}/stat`);
  if (stat === null) return null;
  // The name in parentheses may hold anything; state is the first field behind it, the beginning the twentieth.
  const fields = stat.slice(stat.lastIndexOf(')') + 2).split(' ');
  return fields[0] === 'Z' || fields[0] === 'X' ? 'dead' : (fields[19] ?? null);
}

/** Null: it is gone. @throws Error when it cannot be read: it is another user's, or no such file */
function holderIn(lock: string): string | null {
  try {
    return readFileSync(lock, 'utf8');
  } catch (cause) {
    if ((cause as NodeJS.ErrnoException).code === 'ENOENT') return null;
    throw cause;
  }
}

function textOf(path: string): string | null {
  try {
    return readFileSync(path, 'utf8');
  } catch {
    return null;
  }
}

function tryLink(from: string, to: string): boolean {
  try {
    linkSync(from, to);
    return true;
  } catch (cause) {
    if ((cause as NodeJS.ErrnoException).code === 'EEXIST') return false;
    throw cause;
  }
}

function tryRename(from: string, to: string): void {
  try {
    renameSync(from, to);
  } catch (cause) {
    if ((cause as NodeJS.ErrnoException).code !== 'ENOENT') throw cause;
  }
}
