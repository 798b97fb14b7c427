/** S23: which server `keyval backup --store` reads if the URL names a PostgreSQL standby. */
import { join } from 'node:path';
import ava from 'ava';
import { defaultLimits } from '../../../../src/io/store/messages.ts';
import { Postgres } from '../../../../src/io/store/postgres.ts';
import { PostgresServer, queryPostgres } from '../../../../tools/postgres.ts';
import { needs } from '../../../helpers/needs.ts';
import { keyval } from '../../../helpers/processes.ts';
import { folderOf } from '../support/stores.ts';

const test = needs('postgres').serial;
const servers: Record<string, PostgresServer> = {};

ava.before(async () => {
  for (const name of ['primary', 'standby']) {
    const server = await PostgresServer.create({ syncs: false });
    servers[name] = server;
    await queryPostgres(server.url(), "CREATE ROLE reader LOGIN PASSWORD 'secret'");
    await queryPostgres(server.url(), 'ALTER ROLE reader SET default_transaction_read_only = on');
  }
  await servers.standby?.reconfigure({ 'standby.signal': '' });
});
ava.after.always(() => Promise.all(Object.values(servers).map((server) => server.close())));

/** Returns the URL of the named servers. The host `absent` is a Unix socket that does not exist. */
function urlOf(names: string, query = ''): string {
  const hosts = names
    .split(',')
    .map((name) => (name === 'absent' ? '%2Fnonexistent' : `127.0.0.1:${servers[name]?.port}`));
  return `postgres://reader:secret@${hosts.join()}/postgres?${query}`;
}

for (const [names, query, expected, warningCount] of [
  ['standby,primary', '', 'primary', 0],
  ['absent,standby', '', 'standby', 1],
  ['standby', '', 'standby', 1],
  ['standby,primary', 'target_session_attrs=any', 'standby', 0],
  ['primary,standby', 'target_session_attrs=prefer-standby', 'standby', 0],
] as const)
  test(`a backup with a read-only role reads the ${expected} of ${names}?${query}, and ${warningCount === 0 ? 'does not warn' : 'warns'}`, async (t) => {
    const warnings: string[] = [];
    const limits = { ...defaultLimits, replyMs: 30_000 };
    const postgres = new Postgres(urlOf(names, query), limits, true, (message) => warnings.push(message));
    t.teardown(() => postgres.close());
    await postgres.begin('read');
    t.deepEqual(await postgres.query('SELECT inet_server_port()'), [[servers[expected]?.port]]);
    t.is(warnings.length, warningCount);
  });

test('keyval backup --store names the standby that it reads on standard error', async (t) => {
  const args = ['backup', '--store', urlOf('absent,standby'), join(folderOf(t), 'keys.kvb')];
  const { stderr } = await keyval(t, '127.0.0.1', args);
  t.regex(
    stderr,
    new RegExp(`^keyval: --store: .*the standby 127.0.0.1 port ${servers.standby?.port}, which may lack`),
  );
});
