/** The public interface of keyval: the client, and a node, whose code is loaded when the first one is started. */
import type { NodeOptions } from './server/node-options.ts';
import type { RunningNode } from './server/running-node.ts';

export * from './client.ts';
export type { NodeOptions } from './server/node-options.ts';
export { RunningNode } from './server/running-node.ts';
export { version } from './version.ts';

/**
 * Starts a node in this program. It serves a partition as soon as all replicas of it are there; `ready()` waits for that.
 * @throws KeyvalError KV_USAGE, KV_ADDRESS_IN_USE
 */
export async function startNode(options?: NodeOptions): Promise<RunningNode> {
  const server = await import('./server/start-node.ts');
  return server.startNode(options);
}
