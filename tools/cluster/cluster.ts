/**
 * Manages the node processes of a chaos run. It starts, kills and pauses them, restarts them with or without their
 * state directories, and scans their logs for errors. It also checks the peak resident memory of every process.
 */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { mkdir, rm } from 'node:fs/promises';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { fileURLToPath } from 'node:url';
import { processBytesFor } from '../../src/node/memory-limits.ts';
import type { NodeHosts } from '../chaos/hosts.ts';
import { factsOf } from '../process-facts.ts';
import { type NodeEnd, NodeProcess } from './node-process.ts';

const presentEntry: string = fileURLToPath(new URL('../../src/cli/keyval-node.ts', import.meta.url));
/** The node that `npm run build` makes. Unlike the sources, it has no TypeScript compiler in its memory. */
export const builtEntry: string = fileURLToPath(new URL('../../.dist/cli/keyval-node.js', import.meta.url));
/** The programs of the current version. Older releases do not keep to its formula for the process size. */
const currentEntries: readonly string[] = [presentEntry, builtEntry];
const START_MS_MAX = 60_000;
const STOP_GRACE_MS = 3000;
/** Lines of logs that speak of a bug. */
const COMPLAINT = /uncaught|KV_INTERNAL|"level":(?:60|"fatal")|Assertion|(?<!Experimental)Warning:/;

/** The log line in which a node states its --max-memory. */
const MEMORY_LIMIT = /"bytes":(\d+).*"msg":"memory limit"/;
/** The kernel forgets the peak of a process when it exits, so the peak is read this often. */
const PEAK_INTERVAL_MS = 100;
const MIB = 1024 * 1024;

export interface ChaosNodesOptions {
  readonly hosts: readonly NodeHosts[];
  /** For logs and state directories. */
  readonly folder: string;
  /** For every node, besides those that say where it is. */
  readonly args: readonly string[];
  /** Returns more options for the node with this state directory, such as a SQLite file inside it. */
  readonly ownArgs?: ((directory: string) => readonly string[]) | undefined;
  /** For Node.js itself. */
  readonly execArgv?: readonly string[];
  /** The cluster is new: its first processes need not wait for what a former one may have granted. */
  readonly isNew: boolean;
  /** The program that each runs until it is started with another: that of another version, say. */
  readonly entry?: string | undefined;
}

export interface StartOptions {
  readonly forget?: boolean;
  /** The program from now on. */
  readonly entry?: string;
}

export class ChaosNode {
  readonly hosts: NodeHosts;
  /** The highest resident memory of any of its processes that ran the current version. */
  peakBytes = 0;
  readonly #place: string;
  readonly #args: readonly string[];
  readonly #execArgv: readonly string[];
  /** For its first process only. */
  readonly #firstArgs: readonly string[];
  /** How it finds the others. */
  #others: readonly string[];
  #entry: string;
  #process: NodeProcess | null = null;
  #isUp = false;
  /** One for each of its processes. */
  readonly #logs: string[] = [];

  constructor(index: number, options: ChaosNodesOptions) {
    const { hosts, folder, args, ownArgs, execArgv = [], isNew, entry = presentEntry } = options;
    this.hosts = hosts[index] as NodeHosts;
    this.#place = join(folder, `node-${index + 1}`);
    this.#entry = entry;
    this.#execArgv = execArgv;
    this.#firstArgs = isNew ? ['--new'] : [];
    const { listen, address } = this.hosts;
    this.#others = ['--peers', hosts.map((host) => host.address).join(',')];
    this.#args = [
      '--listen',
      listen,
      '--advertise',
      address,
      '--data',
      this.#place,
      ...args,
      ...(ownArgs?.(this.#place) ?? []),
    ];
  }

  get name(): string {
    return this.hosts.address;
  }

  get isUp(): boolean {
    return this.#isUp;
  }

  get pid(): number {
    return this.#running.pid as number;
  }

  /** From its next start on it founds no cluster, and joins that of `nodes`. */
  joins(nodes: readonly ChaosNode[]): void {
    this.#others = ['--new=false', '--join', nodes.flatMap((node) => (node === this ? [] : [node.name])).join(',')];
  }

  /** Starts the process, without its state directory if it `forget`s; `untilReady` waits for it. */
  async start({ forget = false, entry = this.#entry }: StartOptions = {}): Promise<void> {
    this.#entry = entry;
    if (forget) await rm(this.#place, { recursive: true, force: true });
    const args = [...this.#others, ...this.#args, ...(this.#logs.length === 0 ? this.#firstArgs : [])];
    const logFile = `${this.#place}-${this.#logs.length + 1}.log`;
    this.#logs.push(logFile);
    const process = new NodeProcess({ entry, args, execArgv: this.#execArgv, address: this.name, logFile });
    this.#process = process;
    this.#isUp = true;
    const timer = setInterval(() => this.readPeak(), PEAK_INTERVAL_MS).unref();
    void process.ended.then(() => {
      clearInterval(timer);
      if (this.#process === process) this.#isUp = false;
    });
  }

  /** Updates `peakBytes` from the running process. */
  readPeak(): void {
    if (this.#isUp && currentEntries.includes(this.#entry))
      this.peakBytes = Math.max(this.peakBytes, factsOf(this.pid).peakBytes);
  }

  /** Describes by how much the node has exceeded the process size for its memory limit, or returns null if it has not. */
  memoryExcess(): string | null {
    this.readPeak();
    const limitBytes = Number(MEMORY_LIMIT.exec(this.logged(MEMORY_LIMIT, Infinity).at(-1) ?? '')?.[1] ?? Infinity);
    if (this.peakBytes <= processBytesFor(limitBytes)) return null;
    const [peak, size, limit] = [this.peakBytes, processBytesFor(limitBytes), limitBytes].map((bytes) =>
      Math.ceil(bytes / MIB),
    );
    return `${this.name} had ${peak} MiB resident, expected at most ${size} MiB for a limit of ${limit} MiB`;
  }

  /** Resolves when it serves, with null; with what is wrong when it ends, or takes too long. */
  async untilReady(): Promise<string | null> {
    const { ready, ended } = this.#running;
    const over = new AbortController();
    const problem = await Promise.race([
      ready.then(() => null),
      ended.then(({ code, signal, failure }) => `ended: ${failure?.message ?? signal ?? code}`),
      delay(START_MS_MAX, `does not serve after ${START_MS_MAX / 1000} s`, over).catch(() => null),
    ]);
    over.abort();
    return problem === null ? null : `${this.name} ${problem}`;
  }

  get #running(): NodeProcess {
    if (this.#process === null) throw new Error(`${this.name} was never started`);
    return this.#process;
  }

  /** kill −9; resolves when it is gone. */
  kill(): Promise<NodeEnd> {
    return this.signal('SIGKILL');
  }

  /** Resolves when it has ended. */
  signal(signal: NodeJS.Signals): Promise<NodeEnd> {
    this.readPeak();
    if (this.#isUp) process.kill(this.pid, signal);
    return this.#running.ended;
  }

  async stop(): Promise<void> {
    if (this.#isUp) await this.#running.stop(STOP_GRACE_MS);
  }

  get logFile(): string {
    return this.#logs.at(-1) as string;
  }

  logTail(): string {
    return this.#running.logTail();
  }

  /** Lines in which `pattern` is found, of its present process, or of the last `lives`. */
  logged(pattern: RegExp, lives = 1): string[] {
    const lines = this.#logs.slice(-lives).flatMap((file) => readFileSync(file, 'utf8').split('\n'));
    return lines.filter((line) => pattern.test(line));
  }
}

export class ChaosNodes implements AsyncDisposable {
  /** Without those that are gone for good. */
  all: readonly ChaosNode[];
  readonly #ever: ChaosNode[];
  readonly #options: ChaosNodesOptions;

  /** Resolves when all serve. @throws Error with the tail of a log */
  static async start(options: ChaosNodesOptions): Promise<ChaosNodes> {
    await mkdir(options.folder, { recursive: true });
    await using started = new AsyncDisposableStack();
    const nodes = started.use(new ChaosNodes(options));
    await Promise.all(nodes.all.map((node) => node.start()));
    const problems = await Promise.all(nodes.all.map((node) => node.untilReady()));
    const failed = problems.findIndex((problem) => problem !== null);
    if (failed >= 0) throw new Error(`${problems[failed]}\n${nodes.all[failed]?.logTail()}`);
    started.move();
    return nodes;
  }

  private constructor(options: ChaosNodesOptions) {
    this.all = options.hosts.map((_, index) => new ChaosNode(index, options));
    this.#ever = [...this.all];
    this.#options = options;
  }

  /** Starts a new machine, which joins the others; `untilReady` waits for it. */
  async add(place: NodeHosts): Promise<ChaosNode> {
    const hosts = [...this.#ever.map((node) => node.hosts), place];
    const added = new ChaosNode(this.#ever.length, { ...this.#options, hosts, isNew: false });
    this.#ever.push(added);
    this.all = [...this.all, added];
    for (const node of this.all) node.joins(this.all);
    await added.start();
    return added;
  }

  /** Kills a node for good. */
  async lose(lost: ChaosNode): Promise<void> {
    this.all = this.all.filter((node) => node !== lost);
    await lost.kill();
  }

  get up(): readonly ChaosNode[] {
    return this.all.filter(({ isUp }) => isUp);
  }

  /** The highest resident memory of any node so far. */
  get peakBytes(): number {
    for (const node of this.all) node.readPeak();
    return Math.max(...this.#ever.map(({ peakBytes }) => peakBytes));
  }

  /** The log lines that indicate a bug, and the nodes whose process has exceeded its size. */
  get complaints(): string[] {
    return this.#ever.flatMap((node) => [
      ...node.logged(COMPLAINT, Infinity).map((line) => `log of ${node.name}: ${line}`),
      ...[node.memoryExcess() ?? []].flat(),
    ]);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await Promise.all(this.all.map((node) => node.stop()));
  }
}

/**
 * Stops a process for a while, by SIGSTOP and SIGCONT. A process of its own does it: whatever becomes of this one, none stays
 * stopped. Resolves when it has stopped, with `awake`, which resolves when it runs again.
 */
export async function pauseProcess(pid: number, ms: number): Promise<{ readonly awake: Promise<void> }> {
  const script = 'kill -STOP "$1" && echo stopped; sleep "$2"; kill -CONT "$1"';
  const args = ['-c', script, 'sh', `${pid}`, `${ms / 1000}`];
  const pauser = spawn('sh', args, { stdio: ['ignore', 'pipe', 'ignore'], detached: true });
  const awake = once(pauser, 'exit').then(() => undefined);
  await Promise.race([once(pauser.stdout, 'data'), awake]);
  return { awake };
}
