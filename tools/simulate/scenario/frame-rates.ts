/** Measures how many frames per second each simulated node receives from its peers. */
import type { SimCluster } from '../../../src/testing/cluster/sim-cluster.ts';

/** Runs for `forMs`, and returns the frames per second that each node with a peer link has received. */
export async function framesPerSecond({ seats, world }: SimCluster, forMs: number): Promise<number[]> {
  const taps = seats.flatMap(({ node }) => {
    // All links of a node have the same handler.
    const handler = node?.context.peers.find(({ control }) => control !== null)?.control?.handler;
    return handler === undefined ? [] : [{ handler, frame: handler.frame, count: 0 }];
  });
  for (const tap of taps) {
    tap.handler.frame = (connection): void => {
      tap.count += 1;
      tap.frame.call(tap.handler, connection);
    };
  }
  await world.run(forMs);
  for (const { handler, frame } of taps) handler.frame = frame;
  return taps.map(({ count }) => Math.round((count * 1000) / forMs));
}
