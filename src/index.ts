/** The main entry point of keyval. It exports the client API and `startNode`, which loads the server code on demand. */
import type { NodeOptions } from './server/node-options.ts';
import type { RunningNode } from './server/running-node.ts';

export * from './client.ts';
export type { NodeOptions } from './server/node-options.ts';
export { RunningNode } from './server/running-node.ts';
export { version } from './version.ts';

/**
 * Starts a keyval node inside this process. The promise resolves once the node is listening. Call `ready()` to wait
 * until the node can serve requests, and `close()` to stop it.
 *
 * @throws KeyvalError KV_USAGE if an option is invalid or another node is using the state directory, KV_ADDRESS_IN_USE
 *   if the port is taken, or KV_STATE if the state directory is damaged or cannot be used.
 * @example
 * ```ts
 * await using node = await startNode({ port: 0 });
 * await node.ready();
 * await using kv = await node.client();
 * await kv.put('greeting', 'hello');
 * ```
 */
export async function startNode(options?: NodeOptions): Promise<RunningNode> {
  const server = await import('./server/start-node.ts');
  return server.startNode(options);
}
