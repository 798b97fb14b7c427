/**
 * Runs a lock holder in a child process, pauses it with SIGSTOP, and resumes it after another client has taken the
 * lock.
 */
import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import type { Readable } from 'node:stream';
import { fileURLToPath } from 'node:url';
import type { ExecutionContext } from 'ava';
import type { Connection } from '../../../examples/fenced-rows.ts';

const program = fileURLToPath(new URL('paused-holder.ts', import.meta.url));

export interface HolderTask {
  /** The address of the node. */
  readonly address: string;
  readonly key: string;
  readonly leaseMs: number;
  readonly write: 'row' | 'guard' | 'request' | 'requestWithSignal';
  /** The URL of the fenced service, for the writes that are HTTP requests. */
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

export type FromHolder = Late | { readonly query: string; readonly values: unknown[] };

export type Answer = { readonly rows: Record<string, unknown>[] } | { readonly error: string };

export class PausedHolder {
  readonly token: bigint;
  readonly #process: ChildProcess;

  private constructor(process: ChildProcess, token: bigint) {
    this.#process = process;
    this.token = token;
  }

  /** Starts a holder, and resolves when it holds the lock and is paused. */
  static async of(t: ExecutionContext, task: HolderTask, db?: Connection): Promise<PausedHolder> {
    const child = spawn(process.execPath, [program, JSON.stringify(task)], {
      stdio: ['pipe', 'pipe', 'inherit', 'ipc'],
      serialization: 'advanced',
    });
    t.teardown(() => void child.kill('SIGKILL'));
    const [token] = await Promise.race([once(child.stdout as Readable, 'data'), endOf(child)]);
    child.kill('SIGSTOP');
    child.on('message', async (message: FromHolder) => {
      if ('query' in message) child.send(await answerOf(db as Connection, message.query, message.values));
    });
    return new PausedHolder(child, BigInt(String(token)));
  }

  /** Resumes the holder, which then writes. Resolves with the result of that write. */
  goOn(): Promise<Late> {
    const told = new Promise<Late>((resolve) => {
      this.#process.on('message', (message: FromHolder) => {
        if ('outcome' in message) resolve(message);
      });
    });
    this.#process.kill('SIGCONT');
    this.#process.stdin?.write('\n');
    return Promise.race([told, endOf(this.#process)]);
  }
}

async function endOf(child: ChildProcess): Promise<never> {
  const [code, signal] = await once(child, 'close');
  throw new Error(`the holder exited without reporting a result (${signal ?? code})`);
}

async function answerOf(db: Connection, text: string, values: unknown[]): Promise<Answer> {
  try {
    const { rows } = await db.query(text, values);
    return { rows };
  } catch (error) {
    return { error: (error as Error).message };
  }
}
