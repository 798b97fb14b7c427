/** Tests `keyval import` as a restricted user over TLS while a node stops. Uses port 26795. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import test from 'ava';
import { Certificates } from '../../../tools/certificates.ts';
import { connect } from '../../helpers/connect.ts';
import { LocalCluster } from '../../helpers/local-cluster.ts';
import { noteWhere } from '../../helpers/notes.ts';
import { keyval, startKeyval } from '../../helpers/processes.ts';
import { PASSWORD, usersText } from '../../helpers/users.ts';

const SECRET = 'a6f1c09be27d4c58b3e19d70f4a2c8e5';

test('a CSV import by a non-admin user stores every row even if a primary stops midway', async (t) => {
  t.timeout(120_000);
  using certificates = new Certificates();
  const users = join(certificates.folder, 'users.json');
  writeFileSync(users, usersText([{ name: 'anna', read: ['a/'], write: ['a/'] }]), { mode: 0o600 });
  const cluster = await LocalCluster.on(26_795, { ...certificates.options, users, secret: SECRET, partitions: 4 });
  t.teardown(() => cluster.close());
  const endpoints = cluster.addresses.join();
  const env = { KEYVAL_USER: 'anna', KEYVAL_PASSWORD: PASSWORD, KEYVAL_TLS_CA: certificates.options.tlsCa };
  await using operator = await connect(cluster.addresses, { secret: SECRET, tls: { caFile: env.KEYVAL_TLS_CA } });

  const keys = Array.from({ length: 6000 }, (_, index) => `a/${index}`);
  const file = join(certificates.folder, 'rows.csv');
  writeFileSync(file, `key;value\r\n${keys.map((key) => `${key};value of ${key}\r\n`).join('')}`);
  const { primary } = await operator.locate('a/5999');
  const run = startKeyval(t, endpoints, ['import', '--rate', '1500', '--output', 'json', file], { env });
  await noteWhere<{ lines: number }>(`${file}.import-progress`, ({ lines }) => lines >= 1);
  await cluster.nodes.find(({ address }) => address === primary)?.close();
  const { code, stdout, stderr } = await run.ended;
  t.is(code, 0, stderr);
  t.like(JSON.parse(stdout), { rows: 6000, failed: 0, complete: true, format: 'csv' });
  t.deepEqual(
    await operator.getMany(keys),
    keys.map((key) => `value of ${key}`),
  );

  const input = '[{"key":"b/pool","flags":0,"value":"MjU="}]';
  const forbidden = await keyval(t, endpoints, ['import', '-'], { env, input });
  t.regex(forbidden.stderr, /KV_FORBIDDEN/);
  t.not(forbidden.code, 0);
  t.is(await operator.get('b/pool'), null);
});
