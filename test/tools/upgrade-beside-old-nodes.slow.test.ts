/**
 * A current node must not raise the version of a cluster whose other members still run below version 9. The clusters
 * have no store, so their keys exist only in the memory of the nodes that keep running.
 */
import { loopbackAddresses } from '../../tools/cluster/addresses.ts';
import type { ClusterNode } from '../../tools/cluster/cluster-node.ts';
import { reservePort } from '../../tools/reserve-port.ts';
import { until } from '../../tools/until.ts';
import { StoredCluster } from '../../tools/upgrade/stores.ts';
import { present, released } from '../../tools/upgrade/versions.ts';
import { needs } from '../helpers/needs.ts';

const CLUSTERS = [
  ['0.4.0', '8cd1ff7', {}],
  ['0.5.0 that hold version 8', '6f80eaa', { KEYVAL_HOLD_VERSION: '8' }],
] as const;
const REPLACEMENTS = [
  { name: 'one node', count: 1, launch: {} },
  // Without a hold of their own, these two are a majority that would like to raise the version.
  { name: 'two of three nodes', count: 2, launch: { env: {} } },
  { name: 'a node with an empty directory', count: 1, launch: { forget: true } },
] as const;

for (const [name, commit, env] of CLUSTERS)
  needs('git-history').serial(
    `beside running nodes of ${name}, a current node exits with KV_VERSION, and its rollback loses no key`,
    async (t) => {
      t.timeout(300_000);
      await using release = await released(commit);
      const addresses = loopbackAddresses(3, await reservePort());
      await using stored = await StoredCluster.write(release, {
        addresses,
        env,
        store: { store: 'none', mode: 'behind' },
      });
      const untilInSync = async (): Promise<void> => {
        await using client = await stored.connect(release);
        const isInSync = async (): Promise<boolean> =>
          (await client.admin().partitions()).every(({ inSync }) => inSync.length === 3);
        await until(isInSync, { goal: 'all replicas are in sync', timeoutMs: 60_000, intervalMs: 100 });
      };
      for (const { name, count, launch } of REPLACEMENTS) {
        const replaced = stored.cluster.nodes.slice(0, count);
        const expectExit = async (node: ClusterNode): Promise<void> => {
          node.launch({ ...stored.launchOf(present), ...launch });
          t.regex(`${await node.untilReady()}`, /exited: code 1$/, `${name}: ${node.logTail()}`);
          t.regex(node.logLines().join('\n'), /KV_VERSION.*0\.5\.0.*stop all nodes/, name);
          t.log(`${name}: ${node.logLines().find((line) => line.includes('KV_VERSION'))}`);
        };
        await untilInSync();
        for (const node of replaced) await node.signal('SIGTERM');
        await Promise.all(replaced.map(expectExit));
        await Promise.all(replaced.map((node) => node.start(stored.launchOf(release))));
        t.deepEqual(await stored.changedKeys(release), [], name);
      }
      await using client = await stored.connect(release);
      for (const view of await client.admin().views()) t.like(view, { answer: { cluster: { clusterVersion: 8 } } });
    },
  );
