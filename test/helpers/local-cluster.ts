/** Three nodes in the test's own process. */
import { type NodeOptions, type RunningNode, startNode } from '../../src/index.ts';
import { loopbackAddresses } from '../../tools/cluster/addresses.ts';
import { reservePort } from '../../tools/reserve-port.ts';

export class LocalCluster {
  readonly nodes: readonly RunningNode[];

  private constructor(nodes: readonly RunningNode[]) {
    this.nodes = nodes;
  }

  /** Starts the nodes on three ports of 127.0.0.1, which works on every system. Resolves when all three serve. */
  static async start(options: NodeOptions = {}): Promise<LocalCluster> {
    const port = await reservePort();
    const peers = [0, 1, 2].map((offset) => `127.0.0.1:${port + offset}`);
    return await LocalCluster.#startAt(peers, options);
  }

  /** Starts the nodes on 127.0.0.1, .2 and .3, which only slow tests may use. Each test file has a port of its own. */
  static on(port: number, options: NodeOptions = {}): Promise<LocalCluster> {
    return LocalCluster.#startAt(loopbackAddresses(3, port), options);
  }

  static async #startAt(peers: string[], options: NodeOptions): Promise<LocalCluster> {
    const nodes = await Promise.all(
      peers.map((listen) => startNode({ logLevel: 'silent', data: 'none', new: true, ...options, peers, listen })),
    );
    await Promise.all(nodes.map((node) => node.ready()));
    return new LocalCluster(nodes);
  }

  get addresses(): string[] {
    return this.nodes.map((node) => node.address);
  }

  async close(): Promise<void> {
    await Promise.all(this.nodes.map((node) => node.close()));
  }
}
