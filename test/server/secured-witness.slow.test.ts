/** Two data nodes and a witness as real processes, with TLS, a restricted user and large values. */
import { setTimeout as delay } from 'node:timers/promises';
import test from 'ava';
import { Certificates } from '../../tools/certificates.ts';
import { loopbackAddresses } from '../../tools/cluster/addresses.ts';
import { until } from '../../tools/until.ts';
import { clusterFor } from '../helpers/process-cluster.ts';
import { keyval } from '../helpers/processes.ts';
import { secretFile } from '../helpers/secret-file.ts';
import { PASSWORD, usersText } from '../helpers/users.ts';

const PORT = 24_760;
const USER = { name: 'app', read: ['app/'], write: ['app/'], lock: ['app/'] };
const PATIENCE = { timeoutMs: 90_000, intervalMs: 50 };

const valueAt = (index: number): string => ''.padEnd(70_000, `${index},`);

test('H7, H29: a node that is set aside catches up over TLS, and takes over the keys and the lock of a user', async (t) => {
  using certificates = new Certificates();
  const access = ['--secret-file', secretFile(t, 'secret'), '--users', secretFile(t, usersText([USER]))];
  const args = [...certificates.args, ...access, '--partitions', '1', '--min', '1'];
  const cluster = clusterFor(t, { addresses: loopbackAddresses(3, PORT), args, hasState: true });
  await Promise.all(cluster.nodes.map((node, index) => node.start({ args: index === 2 ? ['--witness'] : [] })));
  const options = { tls: { caFile: certificates.authority.cert }, timeoutMs: 60_000, failFast: false };
  await using operator = await cluster.connect({ ...options, secret: 'secret' });
  await using kv = await cluster.connect({ ...options, user: USER.name, password: PASSWORD, leaseMs: 30_000 });
  const untilReplicas = (count: number): Promise<void> =>
    until(async () => (await operator.locate('app/0')).replicas.length === count, PATIENCE);
  await untilReplicas(2);
  const primaryIndex = cluster.endpoints.indexOf((await operator.locate('app/0')).primary as string);
  const [primary, backup] = [cluster.node(primaryIndex), cluster.node(1 - primaryIndex)];
  const lock = await kv.lock('app/lock');

  let written = 0;
  let isWriting = true;
  const write = async (): Promise<void> => {
    for (; isWriting; written += 1)
      await Promise.all([kv.put(`app/${written}`, valueAt(written), { fence: lock }), delay(40)]);
  };
  const pauseBackup = async (): Promise<boolean> => {
    void backup.signal('SIGSTOP');
    await delay(1500);
    void backup.signal('SIGCONT');
    await delay(1500);
    return cluster.logged('member set aside').some(({ address }) => address === backup.address);
  };
  const setBackupAside = async (): Promise<void> => {
    try {
      await until(pauseBackup, PATIENCE);
      await untilReplicas(2);
    } finally {
      isWriting = false;
    }
  };
  await Promise.all([write(), setBackupAside()]);
  const login = ['--secret-file', secretFile(t, 'secret'), '--tls-ca', certificates.authority.cert];
  const status = await keyval(t, primary.address, ['status', ...login]);
  t.regex(status.stdout.replaceAll(/\s+/g, ' '), /they would otherwise be on only one node/, status.stderr);

  await primary.kill();
  for (let index = 0; index < written; index += 1) t.true((await kv.get(`app/${index}`)) === valueAt(index));
  await t.notThrowsAsync(kv.put('app/last', 'value', { fence: lock }));
  await t.throwsAsync(kv.put('other', valueAt(0)), { code: 'KV_FORBIDDEN' });
  t.deepEqual(cluster.complaints, []);
});
