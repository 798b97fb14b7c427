/**
 * Runs a lock holder in a child process, pauses it with SIGSTOP, and resumes it after another client has taken the
 * lock.
 */
import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import type { Readable } from 'node:stream';
import { fileURLToPath } from 'node:url';
import type { ExecutionContext } from 'ava';

const program = fileURLToPath(new URL('paused-holder.ts', import.meta.url));

export interface HolderTask {
  /** The address of the node. */
  readonly address: string;
  readonly key: string;
  readonly leaseMs: number;
  readonly write: 'request' | 'requestWithSignal';
  /** The URL of the fenced service. */
  readonly url: string;
}

/** The result of the late write. */
export interface Late {
  /** 'done', or the class of the error. */
  readonly outcome: string;
  /** Whether the holder still considers the lock held. */
  readonly held: boolean;
  /** Whether the holder's client still works and finds the lock held by another client. */
  readonly another: boolean;
}

export class PausedHolder {
  readonly token: bigint;
  readonly #process: ChildProcess;

  private constructor(process: ChildProcess, token: bigint) {
    this.#process = process;
    this.token = token;
  }

  /** Starts a holder, and resolves when it holds the lock and is paused. */
  static async of(t: ExecutionContext, task: HolderTask): Promise<PausedHolder> {
    const child = spawn(process.execPath, [program, JSON.stringify(task)], {
      stdio: ['pipe', 'pipe', 'inherit', 'ipc'],
      serialization: 'advanced',
    });
    t.teardown(() => void child.kill('SIGKILL'));
    const [token] = await Promise.race([once(child.stdout as Readable, 'data'), endOf(child)]);
    child.kill('SIGSTOP');
    return new PausedHolder(child, BigInt(String(token)));
  }

  /** Resumes the holder, which then writes. Resolves with the result of that write. */
  goOn(): Promise<Late> {
    const told = once(this.#process, 'message').then(([late]) => late as Late);
    this.#process.kill('SIGCONT');
    this.#process.stdin?.write('\n');
    return Promise.race([told, endOf(this.#process)]);
  }
}

async function endOf(child: ChildProcess): Promise<never> {
  const [code, signal] = await once(child, 'close');
  throw new Error(`the holder exited without reporting a result (${signal ?? code})`);
}
