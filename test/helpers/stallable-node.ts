/** Runs a node in its own process, whose main thread the parent can block with a busy loop. */
import { startNode } from '../../src/server/start-node.ts';

export interface StallableOptions {
  readonly listen: string;
  readonly peers: readonly string[];
  readonly partitions: number;
}

const { listen, peers, partitions } = JSON.parse(process.argv[2] as string) as StallableOptions;
const node = await startNode({ listen, peers, partitions, data: 'none', new: true, logLevel: 'info' });
process.on('disconnect', () => process.exit());
process.on('message', (forMs: number) => {
  const until = performance.now() + forMs;
  while (performance.now() < until);
  process.send?.('awake');
});
await node.ready();
process.send?.('ready');
