/** Namespaces and the index of sessions for a restricted user, over TLS, on nodes of two versions. Port 29962. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { z } from 'zod';
import { KeyvalSessionStore } from '../../src/adapters/express-session.ts';
import { startNode } from '../../src/index.ts';
import { Certificates } from '../../tools/certificates.ts';
import { library, released } from '../../tools/upgrade/versions.ts';
import { sessionOf } from '../adapters/support/adapters.ts';
import { connect } from '../helpers/connect.ts';
import { needs } from '../helpers/needs.ts';
import { PASSWORD, usersText } from '../helpers/users.ts';

const SECRET = '0d94c1b7e25a4f6893ab7c10e5d2f486';
const OWN = ['app/'];
const FORBIDDEN = { code: 'KV_FORBIDDEN' };
const IDS = Array.from({ length: 12 }, (_, index) => `id${index}`).sort();

for (const [name, oldNodes] of [
  ['mixed', 2],
  ['current', 0],
] as const) {
  needs('git-history').serial(
    `a user with access to only some key prefixes can use key namespaces and the web session store over TLS on a ${name}-version cluster`,
    async (t) => {
      await using version = await released();
      using certificates = new Certificates();
      const old = await library(version);
      const users = join(certificates.folder, 'users.json');
      const app = { name: 'app', read: [...OWN, 'cfg/'], write: OWN, lock: OWN };
      writeFileSync(users, usersText([app]));
      const peers = [1, 2, 3].map((host) => `127.0.0.${host}:29962`);
      const options = { logLevel: 'silent', data: 'none', new: true, partitions: 8, secret: SECRET, peers } as const;
      const nodes = await Promise.all(
        peers.map((listen, index) =>
          (index < oldNodes ? old.startNode : startNode)({ ...options, ...certificates.options, users, listen }),
        ),
      );
      t.teardown(async () => void (await Promise.all(nodes.map((node) => node.close()))));
      await Promise.all(nodes.map((node) => node.ready()));
      const common = { timeoutMs: 30_000, connectTimeoutMs: 30_000, tls: { caFile: certificates.authority.cert } };
      await using oldClient = await old.connect(peers, { ...common, secret: SECRET });
      await using kv = await connect(peers, { ...common, user: 'app', password: PASSWORD });

      const counts = kv.namespace('app/count/', { codec: 'json', schema: z.number().refine(async (n) => n >= 0) });
      await using mirror = await counts.mirror();
      mirror.on('invalid', () => undefined);
      await Promise.all(IDS.flatMap((id) => [counts.put(id, 0), counts.put(id, 1)]));
      for (const id of IDS) {
        await counts.transaction(async (tx) => tx.put(id, ((await tx.get(id)) ?? 0) + 1));
        await counts.lock(id, (lock) => lock.put((lock.value ?? 0) + 1));
        t.is(await oldClient.get(`app/count/${id}`), '3');
      }
      t.deepEqual(await Array.fromAsync(counts.range({ to: 'id1' }), ({ key }) => key), ['id0']);
      await mirror.sync();
      await oldClient.put('app/count/id0', 'not JSON');
      await mirror.sync();
      t.deepEqual([mirror.size, mirror.get('id0'), [...mirror.invalid.keys()]], [IDS.length, 3, ['id0']]);
      t.is(await counts.clear(), IDS.length);

      await oldClient.put('cfg/level', 'debug');
      const config = kv.namespace('cfg/');
      await t.throwsAsync(config.put('level', 'info'), FORBIDDEN);
      await t.throwsAsync(config.clear(), FORBIDDEN);
      await t.throwsAsync(config.lock('level'), FORBIDDEN);
      await t.throwsAsync(kv.namespace('other/').mirror(), FORBIDDEN);
      t.is(await config.get('level'), 'debug');

      const store = new KeyvalSessionStore(kv, { prefix: 'app/session', userOf: ({ user }) => user });
      for (const id of IDS) await store.set(id, sessionOf('ada', 3_600_000));
      for (const [id, session] of Object.entries(await store.sessionsOf('ada'))) await store.touch(id, session);
      t.deepEqual(Object.keys(await store.sessionsOf('ada')).sort(), IDS);
      t.is(await store.destroySessionsOf('ada', { except: 'id0' }), IDS.length - 1);
      t.deepEqual(Object.keys(await store.all()), ['id0']);
      t.like(JSON.parse((await oldClient.get('app/session/id0')) ?? ''), { user: 'ada' });
    },
  );
}
