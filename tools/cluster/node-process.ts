/**
 * Runs one `keyval-node` as a child process, with its output appended to a log file. The node reports readiness or a
 * startup failure over IPC. It exits when the IPC channel closes, which happens however the launcher terminates.
 */
import { type ChildProcess, spawn } from 'node:child_process';
import { closeSync, openSync } from 'node:fs';
import { ALLOCATOR_VARIABLES, threadPoolFlags } from '../../src/io/process/tuned-restart.ts';

type NodeMessage =
  | { readonly type: 'ready'; readonly address: string }
  | { readonly type: 'failed'; readonly code: string; readonly message: string };

export interface NodeEnd {
  readonly code: number | null;
  readonly signal: NodeJS.Signals | null;
  /** The reason why the node could not start, if it reported one. */
  readonly failure: { readonly code: string; readonly message: string } | null;
}

export interface NodeProcessOptions {
  /** The path of the program, for example src/cli/keyval-node.ts. */
  readonly entry: string;
  readonly args: readonly string[];
  /** The options for Node.js itself. */
  readonly execArgv: readonly string[];
  /** A command prefix, such as `nsenter`, that replaces itself with Node.js. */
  readonly wrapper?: readonly string[] | undefined;
  readonly logFile: string;
  /** Default values for environment variables. The launcher's own environment takes precedence. */
  readonly env: Readonly<Record<string, string>>;
}

export class NodeProcess {
  readonly child: ChildProcess;
  /** Resolves when the node serves requests. It stays pending if the process ends before that. */
  readonly ready: Promise<void>;
  /** Resolves when the process has ended and all its messages have been received. */
  readonly ended: Promise<NodeEnd>;
  isReady = false;
  hasEnded = false;

  constructor({ entry, args, execArgv, wrapper = [], logFile, env }: NodeProcessOptions) {
    const [program, ...before] = [...wrapper, process.execPath];
    const log = openSync(logFile, 'a');
    try {
      this.child = spawn(
        program,
        [...before, ...threadPoolFlags(process.env.NODE_OPTIONS), ...execArgv, entry, ...args],
        {
          stdio: ['ignore', log, log, 'ipc'],
          // A separate process group keeps Ctrl-C from reaching the node, so that only the launcher signals it to stop.
          detached: true,
          env: { ...ALLOCATOR_VARIABLES, ...env, ...process.env, KEYVAL_EXIT_WITH_PARENT: '1' },
        },
      );
    } finally {
      closeSync(log);
    }
    let failure: NodeEnd['failure'] = null;
    this.ready = new Promise((resolve) => {
      this.child.on('message', (message: NodeMessage) => {
        if (message.type === 'failed') failure = { code: message.code, message: message.message };
        if (message.type !== 'ready') return;
        this.isReady = true;
        resolve();
      });
    });
    this.ended = new Promise((resolve, reject) => {
      this.child.once('error', reject);
      // 'exit' can precede the last IPC message, whereas 'close' follows it.
      this.child.once('close', (code, signal) => {
        this.hasEnded = true;
        resolve({ code, signal, failure });
      });
    });
  }

  /** Sends SIGTERM, and SIGKILL if the process still runs after `graceMs`. */
  async stop(graceMs: number): Promise<NodeEnd> {
    this.child.kill('SIGTERM');
    const timer = setTimeout(() => this.child.kill('SIGKILL'), graceMs);
    return await this.ended.finally(() => clearTimeout(timer));
  }
}
