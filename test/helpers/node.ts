/** Runs a node inside the test's process. It starts quickly, stores nothing, and lets the test inspect its state. */
import test, { type ExecutionContext } from 'ava';
import { type Client, type NodeOptions, type RunningNode, startNode } from '../../src/index.ts';
import { connect } from './connect.ts';

/** Starts a single node on a free port, and closes it when the test ends. */
export async function startedNode(t: ExecutionContext, options: NodeOptions = {}): Promise<RunningNode> {
  const node = await startNode({ port: 0, logLevel: 'silent', data: 'none', new: true, ...options });
  t.teardown(() => node.close());
  return node;
}

/** Starts a single node in the same way, and waits until it serves. */
export async function readyNode(t: ExecutionContext, options: NodeOptions = {}): Promise<RunningNode> {
  const node = await startedNode(t, options);
  await node.ready();
  return node;
}

/**
 * A node and its clients for all tests of a file. Create it at the top level, and it closes them after the last test.
 */
export class FileNode {
  readonly #clients: Client[] = [];
  #starting: Promise<RunningNode> | null = null;

  constructor() {
    test.after.always(async () => {
      // `close` would wait its long timeout for callbacks that a test has left running.
      await Promise.all(this.#clients.map((client) => client.destroy()));
      await (await this.#starting)?.close();
    });
  }

  /** Resolves when the node serves. */
  node(): Promise<RunningNode> {
    this.#starting ??= this.#start();
    return this.#starting;
  }

  async #start(): Promise<RunningNode> {
    const node = await startNode({ port: 0, logLevel: 'silent', data: 'none', new: true });
    await node.ready();
    return node;
  }

  async client(): Promise<Client> {
    const client = await connect((await this.node()).address);
    this.#clients.push(client);
    return client;
  }
}
