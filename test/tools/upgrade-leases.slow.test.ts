/** The current client learns the lease limit from the released nodes, which report it only when they reject a session. */

import { library, RELEASED, RELEASED_VERSION_4, released } from '../../tools/upgrade/versions.ts';
import { connect } from '../helpers/connect.ts';
import { needs } from '../helpers/needs.ts';

for (const commit of [RELEASED, RELEASED_VERSION_4]) {
  needs('git-history').serial(
    `the current client respects the --max-lease limit of a node that runs the older release ${commit}`,
    async (t) => {
      await using version = await released(commit);
      const { startNode } = await library(version);
      await using node = await startNode({ port: 0, logLevel: 'silent', maxLeaseMs: 9000, new: true });
      await node.ready();
      await using tooLong = await connect(node.address, { leaseMs: 9001 });
      await t.throwsAsync(tooLong.put('key', 'value'), { message: /9001 ms .* limit of 9000 ms.*--max-lease/ });
      await using kv = await connect(node.address);
      await kv.lock('default');
      for (let leaseMs = 7001; leaseMs <= 7007; leaseMs += 1) await kv.lock(`${leaseMs}`, { leaseMs });
      await t.throwsAsync(kv.lock('long', { leaseMs: 9500 }), { message: /9500 ms .* limit of 9000 ms/ });
      const { locks } = await kv.admin().locks();
      const leases = Object.fromEntries(locks.map(({ key, holders }) => [key, holders[0]?.leaseMs]));
      t.like(leases, { default: 9000, 7006: 7006, 7007: 8000 });
    },
  );
}
