/**
 * Manages the node processes of `npm run full-cluster`. They have a durable store and a memory limit, and can be
 * stopped, killed and replaced individually.
 */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout } from 'node:timers/promises';
import { format, nextFreePort, planAddresses } from '../../cluster/addresses.ts';
import { NodeProcess } from '../../cluster/node-process.ts';
import { usage } from '../../options.ts';
import { PostgresServer } from '../../postgres.ts';
import type { Version } from '../../upgrade/versions.ts';

export const FOUNDERS: readonly number[] = [0, 1, 2];
/** The node that joins later, in place of a lost one. */
export const SPARE = 3;

const STOP_MS = 60_000;
const READY_MS = 240_000;

export interface NodesOptions {
  readonly store: 'sqlite' | 'postgres';
  readonly maxMemory: number;
  /** The first port to try. */
  readonly port: number;
}

export class Nodes implements AsyncDisposable {
  readonly folder: string = mkdtempSync(join(tmpdir(), 'keyval-full-'));
  readonly addresses: readonly string[];
  readonly #maxMemory: number;
  readonly #postgres: PostgresServer | null;
  readonly #running: Map<number, NodeProcess> = new Map();

  /** Chooses addresses and starts the database, but no node. */
  static async prepare({ store, maxMemory, port }: NodesOptions): Promise<Nodes> {
    const free = await nextFreePort(SPARE + 1, port - 1);
    if (free === null) throw usage(`no free port found at or above ${port}; choose another with --port`);
    const { addresses } = await planAddresses(SPARE + 1, free);
    return new Nodes(addresses.map(format), maxMemory, store === 'postgres' ? await PostgresServer.create() : null);
  }

  private constructor(addresses: readonly string[], maxMemory: number, postgres: PostgresServer | null) {
    this.addresses = addresses;
    this.#maxMemory = maxMemory;
    this.#postgres = postgres;
  }

  /** The addresses of the running nodes. */
  get endpoints(): string[] {
    return [...this.#running.values()].map(({ address }) => address);
  }

  /** Starts the nodes, always with the same options, and resolves when all of them are ready. */
  async start(indexes: readonly number[], version: Version): Promise<void> {
    const started = indexes.map((index) => this.#spawn(index, version));
    const done = new AbortController();
    const fail = (text: string): never => {
      throw new Error(`${text}\n${started.map((node) => `${node.address}:\n${node.logTail()}`).join('\n')}`);
    };
    await Promise.race([
      Promise.all(started.map(({ ready }) => ready)),
      ...started.map((node) => node.ended.then(() => fail(`node ${node.address} exited`))),
      setTimeout(READY_MS, null, { signal: done.signal }).then(() => fail(`not ready after ${READY_MS / 1000} s`)),
    ]).finally(() => done.abort());
  }

  #spawn(index: number, { root }: Version): NodeProcess {
    const address = this.addresses[index] as string;
    const peers = index === SPARE ? [this.endpoints[0], address] : this.addresses.slice(0, SPARE);
    const options = {
      peers: peers.join(),
      listen: address,
      data: join(this.folder, `${index}`),
      store: this.#postgres?.url() ?? `sqlite:${join(this.folder, `${index}.db`)}`,
      'max-memory': `${this.#maxMemory}`,
      'replace-after': '10s',
    };
    const node = new NodeProcess({
      entry: join(root, 'src', 'cli', 'keyval-node.ts'),
      address,
      args: Object.entries(options).flatMap(([name, value]) => [`--${name}`, value]),
      logFile: join(this.folder, `${index}.log`),
      keepsState: true,
    });
    this.#running.set(index, node);
    return node;
  }

  /** Sends SIGTERM and waits for the nodes to exit. */
  stop(indexes: readonly number[]): Promise<void> {
    return this.#end(indexes, (node) => node.stop(STOP_MS));
  }

  kill(indexes: readonly number[]): Promise<void> {
    return this.#end(indexes, (node) => {
      process.kill(node.pid as number, 'SIGKILL');
      return node.ended;
    });
  }

  async #end(indexes: readonly number[], end: (node: NodeProcess) => Promise<unknown>): Promise<void> {
    await Promise.all(indexes.map((index) => end(this.#running.get(index) as NodeProcess)));
    for (const index of indexes) this.#running.delete(index);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await Promise.all([...this.#running.values()].map((node) => node.stop(0)));
    await this.#postgres?.[Symbol.asyncDispose]();
    rmSync(this.folder, { recursive: true, force: true });
  }
}
