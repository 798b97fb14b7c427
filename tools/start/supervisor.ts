/** Restarts the nodes of `npm start` when they exit, so that users can kill a node and watch the failover. */

import { once } from 'node:events';
import { setTimeout as delay } from 'node:timers/promises';
import type { ProcessCluster } from '../cluster/cluster.ts';
import type { ClusterNode } from '../cluster/cluster-node.ts';
import type { NodeEnd } from '../cluster/node-process.ts';
import { abandonedText, restartedText, restartingText } from './texts.ts';

export interface Supervision {
  /** How long a node stays down before its restart. The delay doubles with each consecutive failure. */
  readonly delayMs: number;
  /** Ends the supervision. No node is started afterwards. */
  readonly signal: AbortSignal;
  report(text: string): void;
}

/** A node that fails this many times in a row stays down. */
const FAILURES_MAX = 3;
/** A node that has run for this long counts as stable, so its next crash does not count as a repeated failure. */
const STABLE_MS = 30_000;
const USER_SIGNALS: readonly NodeEnd['signal'][] = ['SIGKILL', 'SIGTERM', 'SIGINT', 'SIGHUP'];

/** Supervises a cluster that is ready. Resolves when `signal` aborts, or when every node has failed too often. */
export async function supervise(cluster: ProcessCluster, supervision: Supervision): Promise<void> {
  if (supervision.signal.aborted) return;
  const aborted = once(supervision.signal, 'abort');
  await Promise.race([aborted, Promise.all(cluster.nodes.map((node) => superviseNode(node, supervision)))]);
}

async function superviseNode(node: ClusterNode, supervision: Supervision): Promise<void> {
  const { signal, report } = supervision;
  for (let failures = 0; ;) {
    const startedMs = performance.now();
    const end = await node.process.ended;
    if (signal.aborted) return;
    const crashedEarly = isCrash(end) && performance.now() - startedMs < STABLE_MS;
    failures = !node.process.isReady || crashedEarly ? failures + 1 : 0;
    if (failures === FAILURES_MAX) return report(abandonedText({ node, end }, failures));
    const delayMs = supervision.delayMs * 2 ** failures;
    report(restartingText({ node, end }, delayMs));
    await delay(delayMs, undefined, { signal }).catch(() => undefined);
    if (signal.aborted) return;
    node.launch();
    void node.process.ready.then(() => report(restartedText(node)));
  }
}

function isCrash({ code, signal }: NodeEnd): boolean {
  return code !== 0 && !USER_SIGNALS.includes(signal);
}
