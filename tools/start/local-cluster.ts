/** Starts, restarts and stops a cluster of node processes on the local machine. */
import { mkdirSync } from 'node:fs';
import { join } from 'node:path';
import { machineMemoryBytes } from '../../src/io/process/machine-memory.ts';
import { defaultMemoryLimit } from '../../src/node/memory-limits.ts';
import { type Address, format } from '../cluster/addresses.ts';
import { type NodeEnd, NodeProcess } from '../cluster/node-process.ts';

export interface LocalClusterOptions {
  /** The program of a node, for example src/cli/keyval-node.ts. */
  readonly entry: string;
  readonly addresses: readonly Address[];
  /** Where the logs go, one file per node. */
  readonly logFolder: string;
  /** Where each node has a state directory and a SQLite file; without it nothing is kept. */
  readonly dataFolder?: string;
  /** Options of each node, and of its Node.js. */
  readonly args?: readonly string[];
  readonly execArgv?: readonly string[];
}

export interface Casualty {
  readonly node: NodeProcess;
  readonly end: NodeEnd;
}

export class LocalCluster {
  readonly #nodes: NodeProcess[];
  /** Resolves when every node serves; stays pending when one ends before that. */
  readonly ready: Promise<void>;
  /** Resolves with the first node that ends, whether it was asked to or not. */
  readonly firstEnd: Promise<Casualty>;

  constructor({ entry, addresses, logFolder, dataFolder, args = [], execArgv = [] }: LocalClusterOptions) {
    mkdirSync(logFolder, { recursive: true });
    const names = addresses.map(format);
    // Each by itself would take the machine's memory for its own.
    const env = { KEYVAL_MAX_MEMORY: `${defaultMemoryLimit(machineMemoryBytes(), names.length)}` };
    this.#nodes = names.map((address) => {
      const all = ['--peers', names.join(','), '--listen', address, ...args];
      const name = address.replace(':', '-');
      const keepsState = dataFolder !== undefined;
      if (keepsState) all.push('--data', join(dataFolder, name), '--store', `sqlite:${join(dataFolder, name)}.sqlite`);
      const logFile = join(logFolder, `${name}.log`);
      return new NodeProcess({ entry, args: all, execArgv, address, logFile, env, keepsState });
    });
    this.ready = Promise.all(this.nodes.map((node) => node.ready)).then(() => undefined);
    this.firstEnd = Promise.race(this.nodes.map(async (node) => ({ node, end: await node.ended })));
  }

  /** The latest process of each node. */
  get nodes(): readonly NodeProcess[] {
    return this.#nodes;
  }

  /** Replaces a node's process, which must have ended, and returns the new one. */
  restart(ended: NodeProcess): NodeProcess {
    const node = ended.respawn();
    this.#nodes[this.#nodes.indexOf(ended)] = node;
    return node;
  }

  /** Ends all nodes that still run: asks them to, makes them after `graceMs`. */
  async stop(graceMs: number): Promise<void> {
    await Promise.all(this.nodes.map((node) => node.stop(graceMs)));
  }
}
