/**
 * Runs a cluster of node processes on the local machine. `npm start`, the benchmarks, the chaos scenarios and the tests
 * all start their nodes through it.
 *
 *     await using cluster = await ProcessCluster.start({ addresses: await freeAddresses(3, 25_000), hasState: true });
 *     await using kv = await cluster.connect();
 *     await cluster.node(0).kill();
 *     await cluster.node(0).start();
 */
import { mkdirSync, mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { Client, ConnectOptions } from '../../src/index.ts';
import { machineMemoryBytes } from '../../src/io/process/machine-memory.ts';
import { defaultMemoryLimit } from '../../src/node/memory-limits.ts';
import { freeAddresses } from './addresses.ts';
import { buildEntry } from './checkout.ts';
import { ClusterNode, type LaunchOptions, type NodeAddress, type NodeSettings } from './cluster-node.ts';

/** The time limit for a cluster to start. It is long enough for the nodes to load a large durable store. */
const START_TIMEOUT_MS = 240_000;

export interface ClusterOptions extends NodeSettings {
  readonly addresses: readonly NodeAddress[];
  /** The folder for logs and state directories. The default is a temporary folder, which disposal deletes. */
  readonly folder?: string;
}

export class ProcessCluster implements AsyncDisposable {
  readonly folder: string;
  /** The cluster's nodes. This includes stopped nodes, but not those that were killed permanently with `lose()`. */
  nodes: readonly ClusterNode[];
  readonly #lost: ClusterNode[] = [];
  readonly #options: ClusterOptions;

  /** Starts all nodes and waits until they serve. @throws Error with the end of a log if a node does not start */
  static async start(options: ClusterOptions): Promise<ProcessCluster> {
    await using onFailure = new AsyncDisposableStack();
    const cluster = onFailure.use(new ProcessCluster(options));
    await cluster.start();
    onFailure.move();
    return cluster;
  }

  /** Prepares the nodes without starting them. */
  constructor(options: ClusterOptions) {
    this.#options = options;
    this.folder = options.folder ?? mkdtempSync(join(tmpdir(), 'keyval-nodes-'));
    mkdirSync(this.folder, { recursive: true });
    this.nodes = options.addresses.map((address) => this.#newNode(address));
    for (const node of this.nodes) node.peerArgs = ['--peers', this.endpoints.join()];
  }

  #newNode(address: NodeAddress): ClusterNode {
    // Divides the machine's memory among the nodes. By default, each node would assume that it has all of it.
    const memoryLimit = defaultMemoryLimit(machineMemoryBytes(), this.#options.addresses.length);
    return new ClusterNode(address, this.folder, memoryLimit, this.#options);
  }

  get endpoints(): string[] {
    return this.nodes.map(({ address }) => address);
  }

  get up(): ClusterNode[] {
    return this.nodes.filter(({ isUp }) => isUp);
  }

  node(index: number): ClusterNode {
    const node = this.nodes[index];
    if (node === undefined) throw new RangeError(`the cluster has ${this.nodes.length} nodes, got index ${index}`);
    return node;
  }

  /** Starts a process for every node, without waiting for them. */
  launch(options?: LaunchOptions): void {
    for (const node of this.nodes) node.launch(options);
  }

  /** Starts a process for every node, and waits until they serve. @throws Error if a node does not start */
  async start(options?: LaunchOptions): Promise<void> {
    await Promise.all(this.nodes.map((node) => node.start(options, START_TIMEOUT_MS)));
  }

  /** Sends SIGTERM to the running nodes, and SIGKILL to those that still run after `graceMs`. */
  async stop(graceMs?: number): Promise<void> {
    await Promise.all(this.up.map((node) => node.stop(graceMs)));
  }

  /** Sends SIGKILL to the running nodes, and waits until they have ended. */
  async kill(): Promise<void> {
    await Promise.all(this.up.map((node) => node.kill()));
  }

  /** Launches a node that joins the cluster. Later restarts of any node then use `--join` instead of bootstrapping. */
  add(address: NodeAddress, options?: LaunchOptions): ClusterNode {
    const added = this.#newNode(address);
    this.nodes = [...this.nodes, added];
    for (const node of this.nodes)
      node.peerArgs = ['--new=false', '--join', this.endpoints.filter((other) => other !== node.address).join()];
    added.launch(options);
    return added;
  }

  /** Kills a node permanently, as if its machine were lost. */
  async lose(lost: ClusterNode): Promise<void> {
    this.nodes = this.nodes.filter((node) => node !== lost);
    this.#lost.push(lost);
    await lost.kill();
  }

  async connect(options: ConnectOptions = {}): Promise<Client> {
    // The client library is imported lazily, so that `npm start`, which does not need it, starts faster.
    const { connect } = await import('../../src/index.ts');
    return await connect(this.endpoints, options);
  }

  /** Returns the result of `work`, but rejects if a node exits first. */
  whileServing<T>(work: Promise<T>): Promise<T> {
    const exits = this.nodes.map(async (node) => {
      throw new Error(`${await node.untilExit()}\n${node.logTail()}`);
    });
    return Promise.race([work, ...exits]);
  }

  /** Returns the parsed log lines with this event name that the nodes have written since they last started. */
  logged<T = Record<string, unknown>>(event: string): T[] {
    const lines = this.nodes.flatMap((node) => node.logLines());
    return lines.filter((line) => line.includes(`"msg":${JSON.stringify(event)}`)).map((line) => JSON.parse(line));
  }

  /** The highest resident memory of any node so far. */
  get peakBytes(): number {
    return Math.max(...[...this.#lost, ...this.nodes].map((node) => node.readPeak()));
  }

  /** The log lines that indicate a bug, and a message for each node that used more memory than allowed. */
  get complaints(): string[] {
    return [...this.#lost, ...this.nodes].flatMap(({ complaints }) => complaints);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.stop();
    if (this.#options.folder === undefined) rmSync(this.folder, { recursive: true, force: true });
  }
}

export interface BuiltClusterOptions extends NodeSettings {
  /** The port for the nodes. If it is in use, the next free port is chosen. */
  readonly port: number;
  /** The number of nodes. The default is 3. */
  readonly nodes?: number;
  readonly checkout?: string;
}

/** Builds a checkout if necessary, and starts a temporary cluster from the build, as users run it, on a free port. */
export async function startBuiltCluster(options: BuiltClusterOptions): Promise<ProcessCluster> {
  const { port, nodes = 3, checkout, ...settings } = options;
  const entry = await buildEntry(checkout);
  return await ProcessCluster.start({ ...settings, entry, addresses: await freeAddresses(nodes, port) });
}
