/**
 * One node of a `ProcessCluster`. It keeps its address, state directory and log file while its processes are started,
 * signalled and restarted. It also records their peak resident memory.
 */
import { readFileSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { processBytesFor } from '../../src/node/memory-limits.ts';
import { askProcess } from '../child.ts';
import { processUsage } from '../proc.ts';
import { builtEntry, nodeEntry } from './checkout.ts';
import { type NodeEnd, NodeProcess } from './node-process.ts';

const READY_TIMEOUT_MS = 60_000;
const STOP_GRACE_MS = 5000;
const TAIL_LINES = 10;
/** Matches the log lines that indicate a bug. */
const BUG = /uncaught|KV_INTERNAL|"level":(?:60|"fatal")|Assertion|(?<!Experimental)Warning:/;
/**
 * How often a node's peak memory usage is polled if the option `watchesMemory` is set. Polling is needed because the
 * peak cannot be read after the process has exited.
 */
const PEAK_INTERVAL_MS = 100;
const MIB = 1024 * 1024;

/** A node's address. A node behind a proxy has two: the proxy's `address`, which others dial, and its own `listen`. */
export type NodeAddress = string | { readonly address: string; readonly listen: string };

export interface NodeSettings {
  /** The folder for the logs. The default is the folder that contains the state directories. */
  readonly logFolder?: string;
  /** The path of the node program. The default is this checkout's `nodeEntry`. */
  readonly entry?: string | undefined;
  /** Options for every node, in addition to those for its addresses and its state directory. */
  readonly args?: readonly string[];
  /** Returns more options for the node with this state directory, such as its own SQLite file. */
  readonly ownArgs?: ((directory: string) => readonly string[]) | undefined;
  /** The options for Node.js itself. */
  readonly execArgv?: readonly string[];
  /**
   * Returns the command prefix for the node with this listen address, such as one that enters its network namespace.
   */
  readonly wrapperOf?: (listen: string) => readonly string[];
  /** Whether each node has a state directory. By default, nothing survives a restart. */
  readonly hasState?: boolean;
  /** Whether the nodes run with `--new`, which skips the startup wait for old lock leases. The default is true. */
  readonly isNew?: boolean | undefined;
  /**
   * Whether to poll the node's peak memory usage periodically. The check that the node stayed within its memory limit
   * (see `complaints`) then also covers a process that crashes, or that grows during its shutdown.
   */
  readonly watchesMemory?: boolean;
}

export interface LaunchOptions {
  /** Whether to delete the node's state directory before the process starts. */
  readonly forget?: boolean;
  /** The program to run from now on, including in later restarts. Upgrade tests use it to switch versions. */
  readonly entry?: string;
  /** More options, for this process only. */
  readonly args?: readonly string[];
  /** More environment variables, for this process only. */
  readonly env?: Readonly<Record<string, string>>;
}

export class ClusterNode {
  /** The address that clients and peers dial, which is also the node's name in the cluster. */
  readonly address: string;
  /** The address on which the node listens, and its host part. */
  readonly listen: string;
  readonly host: string;
  readonly directory: string;
  readonly logFile: string;
  /** The command-line options that tell the node how to find its peers at its next start. */
  peerArgs: readonly string[] = [];
  readonly #settings: NodeSettings;
  readonly #memoryLimit: number;
  #entry: string;
  #process: NodeProcess | null = null;
  /** The offset in the log file at which the output of the latest process starts. */
  #logOffset = 0;
  #peakBytes = 0;

  constructor(address: NodeAddress, folder: string, memoryLimit: number, settings: NodeSettings) {
    this.address = typeof address === 'string' ? address : address.address;
    this.listen = typeof address === 'string' ? address : address.listen;
    this.host = this.listen.replace(/:\d+$/, '');
    const name = this.listen.replace(':', '-');
    this.directory = join(folder, name);
    this.logFile = join(settings.logFolder ?? folder, `${name}.log`);
    this.#settings = settings;
    this.#memoryLimit = memoryLimit;
    this.#entry = settings.entry ?? nodeEntry();
  }

  /** The node's current or most recent process. Throws if the node was never launched. */
  get process(): NodeProcess {
    if (this.#process === null) throw new Error(`node ${this.address} was never launched`);
    return this.#process;
  }

  get pid(): number {
    return this.process.child.pid as number;
  }

  get isUp(): boolean {
    return this.#process?.hasEnded === false;
  }

  /** Starts a process without waiting for it. The previous process must have ended. */
  launch({ forget = false, entry = this.#entry, args: extraArgs = [], env: extraEnv }: LaunchOptions = {}): void {
    const { args = [], ownArgs, wrapperOf, execArgv = [], hasState = false, isNew = true } = this.#settings;
    const { address, listen, directory, logFile } = this;
    if (forget) rmSync(directory, { recursive: true, force: true });
    if (this.#process === null) writeFileSync(logFile, '');
    this.#logOffset = statSync(logFile).size;
    this.#entry = entry;
    const own = ['--listen', listen, '--data', hasState ? directory : 'none', ...(ownArgs?.(directory) ?? [])];
    if (address !== listen) own.push('--advertise', address);
    const env = { KEYVAL_MAX_MEMORY: `${this.#memoryLimit}`, ...(isNew && { KEYVAL_NEW: '1' }), ...extraEnv };
    const all = [...this.peerArgs, ...own, ...args, ...extraArgs];
    this.#process = new NodeProcess({
      entry,
      args: all,
      execArgv,
      wrapper: wrapperOf?.(listen),
      logFile,
      env,
    });
    if (this.#settings.watchesMemory) this.#followPeak();
  }

  /** Starts a process and waits until it serves. @throws Error with the end of the log if it exits or takes too long */
  async start(options: LaunchOptions = {}, timeoutMs?: number): Promise<void> {
    this.launch(options);
    const problem = await this.untilReady(timeoutMs);
    if (problem !== null) throw new Error(`${problem}\n${this.logTail()}`);
  }

  /** Returns null as soon as the node serves, or the problem if it exits or takes too long. */
  async untilReady(timeoutMs: number = READY_TIMEOUT_MS): Promise<string | null> {
    const timeout = new AbortController();
    return await Promise.race([
      this.process.ready.then(() => null),
      this.untilExit(),
      delay(timeoutMs, `node ${this.address} is not ready after ${timeoutMs / 1000} s`, timeout),
    ]).finally(() => timeout.abort());
  }

  /** Waits until the node's latest process has exited, and returns a message with its error, signal or exit code. */
  async untilExit(): Promise<string> {
    const { code, signal, failure } = await this.process.ended;
    return `node ${this.address} exited: ${failure?.message ?? signal ?? `code ${code}`}`;
  }

  /** Sends a signal if the node is running. The returned promise resolves only when the process has exited. */
  signal(signal: NodeJS.Signals): Promise<NodeEnd> {
    this.readPeak();
    this.process.child.kill(signal);
    return this.process.ended;
  }

  kill(): Promise<NodeEnd> {
    return this.signal('SIGKILL');
  }

  /** Sends SIGTERM, and SIGKILL if the process still runs after `graceMs`. */
  stop(graceMs: number = STOP_GRACE_MS): Promise<NodeEnd> {
    this.readPeak();
    return this.process.stop(graceMs);
  }

  /** Sends a request to a module that `--import` has loaded into the node, such as tools/bench/node-agent.ts. */
  ask<T>(question: unknown): Promise<T> {
    return askProcess(this.process.child, question);
  }

  /** Returns the complete log lines of the latest process, or of all processes. */
  logLines(processes: 'latest' | 'all' = 'latest'): string[] {
    if (this.#process === null) return [];
    const log = readFileSync(this.logFile).subarray(processes === 'all' ? 0 : this.#logOffset);
    return log.toString().split('\n').slice(0, -1);
  }

  logTail(): string {
    return this.logLines('all').slice(-TAIL_LINES).join('\n');
  }

  /** Returns the node's peak resident memory so far. Processes that run an older release are not measured. */
  readPeak(): number {
    if (this.isUp && [nodeEntry(), builtEntry()].includes(this.#entry))
      this.#peakBytes = Math.max(this.#peakBytes, processUsage(this.pid).peakBytes);
    return this.#peakBytes;
  }

  #followPeak(): void {
    const timer = setInterval(() => this.readPeak(), PEAK_INTERVAL_MS).unref();
    void this.process.ended.then(() => clearInterval(timer));
  }

  /** The log lines that indicate a bug, and a message if the process grew larger than its memory limit permits. */
  get complaints(): string[] {
    const lines = this.logLines('all');
    const complaints = lines.filter((line) => BUG.test(line)).map((line) => `log of ${this.address}: ${line}`);
    const limitLine = lines.findLast((line) => line.includes('"msg":"memory limit"')) ?? '';
    const limitBytes = Number(/"bytes":(\d+)/.exec(limitLine)?.[1] ?? Infinity);
    const sizes = [this.readPeak(), processBytesFor(limitBytes), limitBytes] as const;
    if (sizes[0] <= sizes[1]) return complaints;
    const [peak, size, limit] = sizes.map((bytes) => Math.ceil(bytes / MIB));
    const excess = `${this.address} had ${peak} MiB resident, expected at most ${size} MiB for a limit of ${limit} MiB`;
    return [...complaints, excess];
  }
}
