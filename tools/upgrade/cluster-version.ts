/** Waits for a cluster to switch to the current protocol version after an upgrade. */
import { setTimeout as delay } from 'node:timers/promises';
import type { Client, ClusterView } from '../../src/index.ts';
import { PROTOCOL_VERSION } from '../../src/protocol/limits.ts';

const WAIT_MS_MAX = 60_000;
const POLL_MS = 200;

/** Returns the nodes that still report an older cluster version after a minute, or an empty list as soon as none does. */
export async function untilUpgraded(client: Pick<Client, 'admin'>): Promise<string[]> {
  const untilMs = performance.now() + WAIT_MS_MAX;
  for (;;) {
    const views = await client.admin().views();
    const older = views.filter((view) => versionIn(view) !== PROTOCOL_VERSION);
    if (older.length === 0) return [];
    if (performance.now() > untilMs) return older.map((view) => `${view.endpoint}: ${versionIn(view)}`);
    await delay(POLL_MS);
  }
}

/** Returns the cluster version that a node reports, or 0 if the node did not reply. */
export function versionIn(view: ClusterView): number {
  return 'answer' in view ? (view.answer.cluster?.clusterVersion ?? 1) : 0;
}
