/** Transactions, watches and registrations in a cluster with nodes of the release with protocol version 4. Port 29975. */
import { startNode } from '../../src/index.ts';
import { library, RELEASED_VERSION_4, released } from '../../tools/upgrade/versions.ts';
import { connect } from '../helpers/connect.ts';
import { needs } from '../helpers/needs.ts';

const SECRET = 'a6f1c09be27d4c58b3e19d70f4a2c8e5';
const PATIENT = { timeoutMs: 30_000, connectTimeoutMs: 30_000, secret: SECRET };

for (const oldNodes of [1, 3]) {
  needs('git-history').serial(
    `transactions and other new features fail with KV_VERSION if ${oldNodes} of 3 nodes run an old release`,
    async (t) => {
      t.timeout(120_000);
      await using version = await released(RELEASED_VERSION_4);
      const old = await library(version);
      const peers = [1, 2, 3].map((host) => `127.0.0.${host}:29975`);
      const options = { logLevel: 'silent', data: 'none', new: true, partitions: 4, secret: SECRET, peers } as const;
      const nodes = await Promise.all(
        peers.map((listen, index) => (index < oldNodes ? old.startNode : startNode)({ ...options, listen })),
      );
      t.teardown(async () => void (await Promise.all(nodes.map((node) => node.close()))));
      await Promise.all(nodes.map((node) => node.ready()));
      await using kv = await connect(peers, PATIENT);
      const tooOld = { code: 'KV_VERSION' };
      for (const key of ['a', 'b', 'c', 'd']) {
        await t.throwsAsync(kv.atomic([{ put: key, value: '1' }]), tooOld);
        await t.throwsAsync(
          kv.transaction((tx) => tx.get(key)),
          tooOld,
        );
        await t.throwsAsync(kv.mirror(key), tooOld);
        await t.throwsAsync(kv.register(key, '1'), tooOld);
        await t.throwsAsync(
          kv.withLock(key, (lock) => lock.put('1', { ephemeral: true })),
          tooOld,
        );
        t.is(await kv.get(key), null);
      }
    },
  );
}
