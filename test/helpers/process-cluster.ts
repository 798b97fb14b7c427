/** Runs node processes for a test, and kills them when the test ends. Each test file uses its own port. */
import type { ExecutionContext } from 'ava';
import { loopbackAddresses } from '../../tools/cluster/addresses.ts';
import { type ClusterOptions, ProcessCluster } from '../../tools/cluster/cluster.ts';
import type { NodeSettings } from '../../tools/cluster/cluster-node.ts';
import { until } from '../../tools/until.ts';

/** Prepares a cluster without starting its nodes. */
export function clusterFor(t: ExecutionContext, options: ClusterOptions): ProcessCluster {
  const cluster = new ProcessCluster(options);
  t.teardown(async () => {
    await cluster.kill();
    await cluster[Symbol.asyncDispose]();
  });
  return cluster;
}

/** Starts three nodes on 127.0.0.1, .2 and .3, and waits until they serve. */
export async function servingCluster(
  t: ExecutionContext,
  port: number,
  settings: NodeSettings = {},
): Promise<ProcessCluster> {
  const cluster = clusterFor(t, { addresses: loopbackAddresses(3, port), ...settings });
  await cluster.start();
  return cluster;
}

/** Waits until the latest process of any node has logged this event, and returns the fields of that line. */
export async function untilLogged(cluster: ProcessCluster, event: string): Promise<Record<string, unknown>> {
  await until(() => cluster.logged(event).length > 0, { goal: `a node logs '${event}'`, timeoutMs: 120_000 });
  return cluster.logged(event)[0] as Record<string, unknown>;
}
