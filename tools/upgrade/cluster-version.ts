/** Waits for a cluster to switch to the current protocol version after an upgrade. */

import type { Client, ClusterView } from '../../src/index.ts';
import { PROTOCOL_VERSION } from '../../src/protocol/limits.ts';
import { poll } from '../until.ts';

/** Waits up to a minute for all nodes to use the current protocol version. Returns the nodes that still do not. */
export async function untilUpgraded(client: Pick<Client, 'admin'>): Promise<string[]> {
  const isOlder = (view: ClusterView): boolean => versionIn(view) !== PROTOCOL_VERSION;
  const read = async (): Promise<ClusterView[]> => (await client.admin().views()).filter(isOlder);
  const older = await poll(read, ({ length }) => length === 0, { timeoutMs: 60_000, intervalMs: 200 });
  return older.map((view) => `${view.endpoint}: ${versionIn(view)}`);
}

/** Returns the protocol version that the cluster uses according to one node, or 0 if that node did not reply. */
export function versionIn(view: ClusterView): number {
  return 'answer' in view ? (view.answer.cluster?.clusterVersion ?? 1) : 0;
}
