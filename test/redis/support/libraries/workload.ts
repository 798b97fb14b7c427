/**
 * Runs a Redis library in rounds until it is stopped. Each round adds 1 to a count with the library's own means, such as
 * a lock around GET and SET, and reports the new count. A lost write or a second lock holder repeats a number, and a
 * write that is applied twice skips one.
 */
import { execFile } from 'node:child_process';
import { createInterface } from 'node:readline';
import type { Readable } from 'node:stream';
import { setTimeout as sleep } from 'node:timers/promises';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';

/** The pause after each round, which lets a rival take the lock and leaves CPU time for the nodes. */
const PAUSE_MS = 20;

export interface Target {
  /** The URL of one node, with any password and database. */
  readonly url: string;
  /** Empty without TLS. */
  readonly caFile: string;
  /** The prefix for the keys of this workload. In database 0, it is a hash tag with its braces. */
  readonly tag: string;
  /** Distinguishes the clients that run the same workload concurrently. The first is 0. */
  readonly copy: number;
  /** Aborts when the workload must finish its round, make its last checks and end. */
  readonly stop: AbortSignal;
  report(count: number): void;
}

/** Rejects if the library fails or one of the workload's own checks does. */
export type Workload = (target: Target) => Promise<void>;

export async function repeat({ stop, report }: Target, round: () => Promise<number>): Promise<void> {
  for (; !stop.aborted; await sleep(PAUSE_MS)) report(await round());
}

/**
 * Returns a workload that runs a program of this folder with the arguments `URL CA_FILE TAG COPY`, followed by `args`.
 * The program prints one count per line, and stops when its standard input ends.
 */
export function program(interpreter: string | undefined, file: string, ...args: string[]): Workload {
  return async ({ url, caFile, tag, copy, stop, report }) => {
    const path = fileURLToPath(new URL(file, import.meta.url));
    const ended = promisify(execFile)(interpreter as string, [path, url, caFile, tag, `${copy}`, ...args]);
    createInterface(ended.child.stdout as Readable).on('line', (line) => report(Number(line)));
    stop.addEventListener('abort', () => ended.child.stdin?.end());
    await ended;
  };
}
