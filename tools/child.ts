/**
 * Runs work in a child process, which has a fresh heap, a cold JIT and its own CPU time. The parent sends requests over
 * IPC, one at a time. The child exits when the parent does.
 */
import { type ChildProcess, fork } from 'node:child_process';
import { once } from 'node:events';
import { writeFileSync } from 'node:fs';
import { constants, setPriority } from 'node:os';
import { attempt } from '../src/io/process/proc-files.ts';

type Answer = { readonly answer: unknown } | { readonly failure: string };

export interface ChildOptions {
  readonly args?: readonly string[];
  /** Node.js options for the child, which does not inherit those of the parent. */
  readonly execArgv?: readonly string[];
  readonly env?: NodeJS.ProcessEnv;
  /** A command prefix, such as `unshare --net`, that runs Node.js. */
  readonly wrapper?: readonly string[];
  /** Gives the child only the CPU time that other processes leave. */
  readonly isLowPriority?: boolean;
}

export class Child implements AsyncDisposable {
  readonly #process: ChildProcess;

  constructor(
    entry: URL,
    { args = [], execArgv = [], env = process.env, wrapper = [], isLowPriority = false }: ChildOptions = {},
  ) {
    const [execPath, ...before] = [...wrapper, process.execPath, ...execArgv];
    this.#process = fork(entry, [...args], { execPath, execArgv: before, env, detached: isLowPriority });
    if (isLowPriority && this.#process.pid !== undefined) lowerPriority(this.#process.pid);
  }

  ask<T>(question: unknown): Promise<T> {
    return askProcess(this.#process, question);
  }

  /** Disconnects the child, and resolves when it has exited. */
  async [Symbol.asyncDispose](): Promise<void> {
    const { exitCode, signalCode, connected } = this.#process;
    if (exitCode !== null || signalCode !== null) return;
    // Waits for 'exit', because Node.js does not emit 'close' for a child after the parent has disconnected from it.
    const ended = once(this.#process, 'exit');
    if (connected) this.#process.disconnect();
    await ended;
  }
}

/** Lowers the priority of a session leader. With autogroups, Linux compares processes only within their session. */
function lowerPriority(pid: number): void {
  const { PRIORITY_LOW } = constants.priority;
  setPriority(pid, PRIORITY_LOW);
  attempt(() => writeFileSync(`/proc/${pid}/autogroup`, `${PRIORITY_LOW}`));
}

/**
 * Sends an IPC request to a child process that serves requests with `answerQuestions`, and returns the reply. Ignores
 * other IPC messages.
 */
export function askProcess<T>(child: ChildProcess, question: unknown): Promise<T> {
  return new Promise((resolve, reject) => {
    const onDisconnect = (): void =>
      end(() => reject(new Error(`${child.spawnargs.slice(1).join(' ')} has ended without an answer`)));
    const onMessage = (message: object): void => {
      if ('answer' in message) end(() => resolve(message.answer as T));
      if ('failure' in message) end(() => reject(new Error(message.failure as string)));
    };
    const end = (settle: () => void): void => {
      child.off('disconnect', onDisconnect).off('message', onMessage);
      settle();
    };
    // Detects the child's end by 'disconnect', which follows its last IPC message. 'exit' can arrive before that
    // message.
    child.on('disconnect', onDisconnect).on('message', onMessage);
    // A send error is ignored. It means that the child has just exited, which the 'disconnect' handler reports.
    if (child.connected) child.send({ question }, () => undefined);
    else onDisconnect();
  });
}

/** In the child process, replies to each request of the parent with the result of `answer`. */
export function answerQuestions<Question>(answer: (question: Question) => Promise<unknown>): void {
  // A send error is ignored. It means that the parent has just exited, which ends this process too.
  const send = (message: Answer): void => void process.send?.(message, () => undefined);
  process.once('disconnect', () => process.exit());
  process.on('message', ({ question }: { question: Question }) => {
    answer(question).then(
      (found) => send({ answer: found ?? null }),
      (error: unknown) => send({ failure: error instanceof Error ? (error.stack ?? error.message) : String(error) }),
    );
  });
}
