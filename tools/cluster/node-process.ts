/**
 * Runs one `keyval-node` as a child process, with its log redirected to a file. The node reports readiness or a startup
 * failure over IPC. It exits when the IPC channel closes, which happens however the launcher terminates.
 */
import { type ChildProcess, spawn } from 'node:child_process';
import { closeSync, openSync, readFileSync } from 'node:fs';
import { ALLOCATOR_VARIABLES, threadPoolFlags } from '../../src/io/process/tuned-restart.ts';
import { askProcess } from '../child.ts';

/** What a node tells its launcher. */
export type NodeMessage =
  | { readonly type: 'ready'; readonly address: string }
  | { readonly type: 'failed'; readonly code: string; readonly message: string };

export interface NodeEnd {
  readonly code: number | null;
  readonly signal: NodeJS.Signals | null;
  /** Why it could not start, when it said so. */
  readonly failure: { readonly code: string; readonly message: string } | null;
}

export interface NodeProcessOptions {
  /** The program, for example src/cli/keyval-node.ts. */
  readonly entry: string;
  readonly args: readonly string[];
  /** Options of its Node.js. */
  readonly execArgv?: readonly string[];
  /** `host:port`, its name in messages. */
  readonly address: string;
  readonly logFile: string;
  /** Variables that count where the environment has none of the name. */
  readonly env?: Readonly<Record<string, string>>;
  /** Whether `args` name a state directory; otherwise the node keeps nothing. */
  readonly keepsState?: boolean;
  /** Whether the log file is continued instead of replaced. */
  readonly appendsLog?: boolean;
}

/** Nothing is kept beyond the life of the nodes. As variables: versions that do not know them pass them over. */
const fleeting = { KEYVAL_DATA: 'none', KEYVAL_NEW: '1' } as const;

const tailLines = 10;

export class NodeProcess {
  readonly address: string;
  readonly logFile: string;
  /** Resolves when the node serves; stays pending when it ends before that. */
  readonly ready: Promise<void>;
  /** Resolves when the process has ended and all its messages have been received. */
  readonly ended: Promise<NodeEnd>;
  readonly #options: NodeProcessOptions;
  readonly #child: ChildProcess;
  #isReady = false;
  #failure: NodeEnd['failure'] = null;

  constructor(options: NodeProcessOptions) {
    this.address = options.address;
    this.logFile = options.logFile;
    this.#options = options;
    this.#child = start(options);
    this.ended = this.#untilEnded();
    this.ready = this.#untilReady();
  }

  get isReady(): boolean {
    return this.#isReady;
  }

  get pid(): number | undefined {
    return this.#child.pid;
  }

  /** Asks a module that it was started with (`--import`) and that answers questions. */
  ask<T>(question: unknown): Promise<T> {
    return askProcess(this.#child, question);
  }

  /** Asks it to end, and makes it end after `graceMs`. */
  async stop(graceMs: number): Promise<void> {
    this.#child.kill('SIGTERM');
    const timer = setTimeout(() => this.#child.kill('SIGKILL'), graceMs);
    await this.ended;
    clearTimeout(timer);
  }

  /** Starts a new process with the same options and log file. Call it only after this one has ended. */
  respawn(): NodeProcess {
    return new NodeProcess({ ...this.#options, appendsLog: true });
  }

  /** The last lines of its log. */
  logTail(): string {
    return readFileSync(this.logFile, 'utf8').trimEnd().split('\n').slice(-tailLines).join('\n');
  }

  #untilEnded(): Promise<NodeEnd> {
    return new Promise((resolve, reject) => {
      this.#child.once('error', reject);
      // 'exit' can precede the last IPC message, whereas 'close' follows it.
      this.#child.once('close', (code, signal) => resolve({ code, signal, failure: this.#failure }));
    });
  }

  #untilReady(): Promise<void> {
    return new Promise((resolve) => {
      this.#child.on('message', (message: NodeMessage) => {
        if (message.type === 'failed') this.#failure = { code: message.code, message: message.message };
        if (message.type !== 'ready') return;
        this.#isReady = true;
        resolve();
      });
    });
  }
}

/** In a process group of its own: a Ctrl-C in the terminal reaches the launcher only, which then stops the nodes once. */
function start({ entry, args, execArgv = [], logFile, env, keepsState, appendsLog }: NodeProcessOptions): ChildProcess {
  const log = openSync(logFile, appendsLog ? 'a' : 'w');
  try {
    return spawn(process.execPath, [...threadPoolFlags(process.env.NODE_OPTIONS), ...execArgv, entry, ...args], {
      stdio: ['ignore', log, log, 'ipc'],
      detached: true,
      env: {
        ...ALLOCATOR_VARIABLES,
        ...env,
        ...process.env,
        ...(keepsState ? {} : fleeting),
        KEYVAL_EXIT_WITH_PARENT: '1',
      },
    });
  } finally {
    closeSync(log);
  }
}
