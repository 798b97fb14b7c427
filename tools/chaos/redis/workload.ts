/** Runs the loops of the Redis scenario against every node. */
import { Prng } from '../../../src/base/prng.ts';
import type { Client } from '../../../src/index.ts';
import { type RunningLoops, startLoops } from '../../load.ts';
import { HistoryWriter } from '../../loadgen/history-writer.ts';
import { Checklist } from '../checklist.ts';
import { CHECKS, type Check } from './checks.ts';
import { Link, outlastFault } from './link.ts';
import { LockWorkload } from './locks.ts';
import { RegisterWorkload } from './registers.ts';

const LOOPS_PER_NODE = { locks: 128, registers: 3, watch: 1, native: 1 } as const;

export interface WorkloadOptions {
  readonly endpoints: readonly string[];
  /** The source address of the Redis connections. */
  readonly host: string;
  /** The native client that uses the same keys. */
  readonly client: Client;
  /** The path of the history file. */
  readonly history: string;
  readonly nowNs: () => number;
  readonly seed: number;
}

export class RedisWorkload implements AsyncDisposable {
  readonly checks: Checklist<Check> = new Checklist(CHECKS);
  readonly locks: LockWorkload;
  readonly #registers: RegisterWorkload;
  readonly #history: HistoryWriter;
  readonly #options: WorkloadOptions;
  readonly #links: DisposableStack = new DisposableStack();
  readonly #loops: RunningLoops[];

  /** Starts the loops. */
  constructor(options: WorkloadOptions) {
    const { history: path, nowNs, seed } = options;
    this.#options = options;
    this.#history = new HistoryWriter({ path, nowNs, writer: 0, writers: 1 });
    this.#history.meta({ seed });
    this.locks = new LockWorkload(this.checks, new Prng(seed).fork('Redis locks'));
    this.#registers = new RegisterWorkload(this.#history, this.checks, new Prng(seed).fork('Redis registers'));
    this.#loops = options.endpoints.flatMap((endpoint) => this.#startLoops(endpoint));
  }

  #startLoops(endpoint: string): RunningLoops[] {
    const { host, client } = this.#options;
    const start = (
      kind: keyof typeof LOOPS_PER_NODE,
      step: (owner: string, link: Link) => Promise<void>,
    ): RunningLoops => {
      const link = this.#links.use(new Link(endpoint, host));
      return startLoops(LOOPS_PER_NODE[kind], (_, loop) => outlastFault(step(`${endpoint} ${kind} ${loop}`, link)));
    };
    return [
      start('locks', (_, link) => this.locks.step(link)),
      start('registers', (owner, link) => this.#registers.step(owner, link)),
      start('watch', (owner, link) => this.#registers.watchStep(owner, link)),
      start('native', (owner) => this.#registers.nativeStep(owner, client)),
    ];
  }

  /** Stops the loops, and ends the history with a read of every key. A loop that has crashed fails the checks. */
  async [Symbol.asyncDispose](): Promise<void> {
    await Promise.all(this.#loops.map((loops) => loops.stop().catch((error) => this.checks.fail(`${error}`))));
    this.#links.dispose();
    await this.#registers.readAll(this.#options.client);
    this.#history.close();
  }
}
