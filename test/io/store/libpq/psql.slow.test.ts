/** S23: psql and keyval connect to one real server with the same URL and environment, and must get the same session. */
import { execFile, execFileSync } from 'node:child_process';
import { once } from 'node:events';
import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { type AddressInfo, createConnection, createServer, type Server, type Socket } from 'node:net';
import { tmpdir, userInfo } from 'node:os';
import { dirname, join } from 'node:path';
import { promisify } from 'node:util';
import ava, { type ExecutionContext } from 'ava';
import { connect } from '../../../../src/io/store/libpq/connect.ts';
import { resolveSettings } from '../../../../src/io/store/libpq/settings.ts';
import { defaultLimits } from '../../../../src/io/store/messages.ts';
import { Postgres } from '../../../../src/io/store/postgres.ts';
import { PostgresServer, queryPostgres } from '../../../../tools/postgres.ts';
import { postgresProgram } from '../../../../tools/postgres-program.ts';
import { needs } from '../../../helpers/needs.ts';
import { folderOf } from '../support/stores.ts';

const test = needs('postgres', 'openssl').serial;
const ACCOUNT = userInfo().username;
const PASSWORD = 'hunter2:+@/';
const HBA = `local all all trust
  hostssl all tls_only 127.0.0.1/32 trust
  hostnossl all plain_only 127.0.0.1/32 trust
  hostssl all certified 127.0.0.1/32 cert
  host all tls_only,plain_only,certified 127.0.0.1/32 reject
  host all guarded 127.0.0.1/32 scram-sha-256
  host all cleartext 127.0.0.1/32 password
  host all all 127.0.0.1/32 trust\n`;
const SESSION = `SELECT concat_ws(' ', current_user, current_database(),
    CASE WHEN inet_client_addr() IS NULL THEN 'socket' WHEN ssl THEN 'tls' ELSE 'plain' END,
    nullif(version, 'TLSv1.3'), nullif(current_schema(), 'public'),
    nullif(nullif(current_setting('application_name'), 'psql'), 'keyval')) AS session
  FROM pg_stat_ssl WHERE pid = pg_backend_pid()`;

interface Setup {
  readonly env?: Readonly<Record<string, string>>;
  /** Files in the home directory. */
  readonly home?: Readonly<Record<string, string>>;
}
/** The outcome is the session as `SESSION` describes it, or a pattern for keyval's error if the connection must fail. */
type Case = readonly [url: string, outcome: string | RegExp, setup?: Setup];

let server: PostgresServer;
let certificates: string;
const listeners: Server[] = [];
/** The values of the `{NAME}` placeholders in the cases. */
const placeholders: Record<string, string | number> = {};

function createCertificates(): void {
  const openssl = (args: string): unknown =>
    execFileSync('openssl', args.split(' '), { cwd: certificates, stdio: 'pipe' });
  const request = (name: string): string =>
    `req -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout ${name}.key -subj /CN=${name}`;
  for (const name of ['ca', 'other']) openssl(`${request(name)} -x509 -days 2 -out ${name}.crt`);
  writeFileSync(join(certificates, 'names'), 'subjectAltName=DNS:db.test,DNS:localhost');
  for (const name of ['server', 'certified']) {
    openssl(`${request(name)} -out ${name}.csr`);
    openssl(
      `x509 -req -in ${name}.csr -CA ca.crt -CAkey ca.key -CAcreateserial -days 2 -extfile names -out ${name}.crt`,
    );
  }
  openssl('pkey -in certified.key -aes256 -passout pass:hunter2 -out locked.key');
  writeFileSync(join(certificates, 'index'), '');
  writeFileSync(join(certificates, 'ca.cnf'), '[ca]\ndefault_ca=own\n[own]\ndatabase=index\ndefault_md=sha256');
  const authority = 'ca -config ca.cnf -cert ca.crt -keyfile ca.key';
  openssl(`${authority} -gencrl -crldays 2 -out empty.crl`);
  openssl(`${authority} -revoke server.crt`);
  mkdirSync(join(certificates, 'lists'));
  openssl(`${authority} -gencrl -crldays 2 -out lists/revoked.crl`);
  openssl('rehash lists');
}

async function listen(onSocket: (socket: Socket) => void): Promise<number> {
  const listener = createServer((socket) => onSocket(socket.on('error', () => {}))).listen(0, '127.0.0.1');
  listeners.push(listener);
  await once(listener, 'listening');
  return (listener.address() as AddressInfo).port;
}

/** Acts as a second host: it declines TLS, and redirects the database `main` to the read-only database `copy`. */
function serveAsReplica(near: Socket): void {
  near.once('data', (first: Buffer) => {
    if (first.length === 8) {
      near.write('N');
      return serveAsReplica(near);
    }
    const far = createConnection(server.port, '127.0.0.1').on('error', () => near.destroy());
    far.write(first.toString('latin1').replace('\0main\0', '\0copy\0'), 'latin1');
    near.pipe(far).pipe(near);
  });
}

ava.before(async () => {
  certificates = mkdtempSync(join(tmpdir(), 'keyval-psql-'));
  createCertificates();
  const read = (name: string): string => readFileSync(join(certificates, name), 'utf8');
  server = await PostgresServer.create({ syncs: false });
  for (const role of new Set(['app', 'tls_only', 'plain_only', 'certified', 'guarded', 'cleartext', ACCOUNT]))
    if (role !== 'keyval') await queryPostgres(server.url(), `CREATE ROLE "${role}" LOGIN PASSWORD '${PASSWORD}'`);
  for (const name of ['main', 'copy', 'app']) await queryPostgres(server.url(), `CREATE DATABASE ${name}`);
  await queryPostgres(server.url(), 'ALTER DATABASE copy SET default_transaction_read_only = on');
  await queryPostgres(server.url('main'), 'CREATE SCHEMA extra AUTHORIZATION app');
  await server.reconfigure({
    'pg_hba.conf': HBA,
    'postgresql.auto.conf': "ssl = on\nssl_ca_file = 'ca.crt'\n",
    ...Object.fromEntries(['server.crt', 'server.key', 'ca.crt'].map((name) => [name, read(name)])),
  });
  Object.assign(placeholders, {
    port: server.port,
    host: `127.0.0.1:${server.port}`,
    replica: `127.0.0.1:${await listen(serveAsReplica)}`,
    broken: `127.0.0.1:${await listen((socket) => socket.destroy())}`,
    silent: `127.0.0.1:${await listen((socket) => socket.resume())}`,
    socket: server.dataFolder,
    encodedSocket: encodeURIComponent(server.dataFolder),
    password: encodeURIComponent(PASSWORD),
    certs: certificates,
    ...Object.fromEntries(['ca.crt', 'other.crt', 'certified.crt', 'certified.key'].map((name) => [name, read(name)])),
  });
});

ava.after.always(async () => {
  for (const listener of listeners) listener.close();
  await server?.close();
  if (certificates) rmSync(certificates, { recursive: true, force: true });
});

function fill(text: string): string {
  return text.replaceAll(/\{([\w.]+)\}/g, (_, name) => String(placeholders[name]));
}

function environmentOf(t: ExecutionContext, { env = {}, home = {} }: Setup = {}): NodeJS.ProcessEnv {
  const HOME = folderOf(t);
  for (const [name, text] of Object.entries(home)) {
    mkdirSync(dirname(join(HOME, name)), { recursive: true });
    writeFileSync(join(HOME, name), fill(text), { mode: name.includes('public') ? 0o644 : 0o600 });
  }
  const variables = Object.entries(env).map(([name, value]) => [name, fill(value).replace('~', HOME)]);
  return { HOME, ...Object.fromEntries(variables) };
}

async function checkKeyval(t: ExecutionContext, [url, outcome]: Case, env: NodeJS.ProcessEnv): Promise<void> {
  const session = async (): Promise<string> => {
    const client = await connect(resolveSettings(fill(`postgres://${url}`), env), 30_000, new AbortController().signal);
    return (await client.query(SESSION).finally(() => client.end())).rows[0].session;
  };
  if (typeof outcome === 'string') t.is(await session(), outcome);
  else t.notRegex((await t.throwsAsync(session, { message: outcome })).message, /hunter/);
}

const CA = 'sslrootcert={certs}/ca.crt';
const OTHER_CA = 'sslrootcert={certs}/other.crt';
const CLIENT = 'sslcert={certs}/certified.crt&sslkey={certs}';
const UNTRUSTED = /certificate.*sslrootcert/;

const AS_IN_PSQL: readonly Case[] = [
  // sslmode
  ['app@{host}/main', 'app main tls'],
  ['app@{replica}/main', 'app copy plain'],
  ['plain_only@{host}/main', 'plain_only main plain'],
  ['app@{host}/main?sslmode=disable', 'app main plain'],
  ['tls_only@{host}/main?sslmode=disable', /pg_hba.conf rejects/],
  ['app@{host}/main?sslmode=allow', 'app main plain'],
  ['tls_only@{host}/main?sslmode=allow', 'tls_only main tls'],
  ['app@{replica}/main?sslmode=prefer', 'app copy plain'],
  [`app@{host}/main?sslmode=prefer&${OTHER_CA}`, 'app main plain'],
  ['app@{host}/main?sslmode=require', 'app main tls'],
  ['app@{replica}/main?sslmode=require', /does not support SSL/],
  ['app@{replica}/main?requiressl=1', /does not support SSL/],
  ['plain_only@{host}/main?sslmode=require', /pg_hba.conf rejects/],
  [`app@{host}/main?sslmode=require&${CA}`, 'app main tls'],
  [`app@{host}/main?sslmode=require&${OTHER_CA}`, UNTRUSTED],
  ['app@{host}/main?sslmode=require', UNTRUSTED, { home: { '.postgresql/root.crt': '{other.crt}' } }],
  ['app@{host}/main?sslmode=verify-ca', UNTRUSTED],
  [`app@{host}/main?sslmode=verify-ca&${CA}`, 'app main tls'],
  [`app@{host}/main?sslmode=verify-ca&${OTHER_CA}`, UNTRUSTED],
  ['app@{host}/main?sslmode=verify-ca', 'app main tls', { home: { '.postgresql/root.crt': '{ca.crt}' } }],
  ['app@localhost:{port}/main?sslmode=verify-full', UNTRUSTED],
  ['app@localhost:{port}/main?sslrootcert=system&sslmode=verify-full', UNTRUSTED],
  [`app@localhost:{port}/main?sslmode=verify-full&${CA}`, 'app main tls'],
  [`app@{host}/main?sslmode=verify-full&${CA}`, /does not match/],
  [`app@db.test:{port}/main?hostaddr=127.0.0.1&sslmode=verify-full&${CA}`, 'app main tls'],
  [`app@wrong.test:{port}/main?hostaddr=127.0.0.1&sslmode=verify-full&${CA}`, /does not match/],
  ['app@{host}/main?sslmode=verify-full&sslrootcert={certs}/missing', /sslrootcert: .* does not exist/],
  [`app@{host}/main?sslmode=verify-ca&${CA}&sslcrl={certs}/empty.crl`, 'app main tls'],
  [`app@{host}/main?sslmode=verify-ca&${CA}&sslcrl={certs}/lists/revoked.crl`, /revoked/],
  [`app@{host}/main?sslmode=verify-ca&${CA}&sslcrldir={certs}/lists`, /revoked/],
  ['app@{host}/main?ssl_max_protocol_version=TLSv1.2', 'app main tls TLSv1.2'],
  ['app@{host}/main?sslmode=required', /sslmode must be one of .* got required/],
  ['app@{host}/main', 'app main tls', { env: { PGSSLMODE: 'verify-ca', PGSSLROOTCERT: '{certs}/ca.crt' } }],
  ['app@{host}/main', UNTRUSTED, { env: { PGSSLMODE: 'require', PGSSLROOTCERT: '{certs}/other.crt' } }],
  ['app@{host}/main?sslmode=disable', 'app main plain', { env: { PGSSLMODE: 'verify-full' } }],
  // Client certificates
  ['certified@{host}/main', /requires a valid client certificate/],
  [`certified@{host}/main?${CLIENT}/certified.key`, 'certified main tls'],
  [`certified@{host}/main?${CLIENT}/locked.key&sslpassword=hunter2`, 'certified main tls'],
  [`certified@{host}/main?${CLIENT}/locked.key&sslpassword=hunter3`, /check sslcert, sslkey, sslpassword/],
  [
    'certified@{host}/main',
    'certified main tls',
    { home: { '.postgresql/postgresql.crt': '{certified.crt}', '.postgresql/postgresql.key': '{certified.key}' } },
  ],
  // Passwords
  ['guarded:{password}@{host}/main', 'guarded main tls', { env: { PGPASSWORD: 'hunter3' } }],
  ['guarded@{host}/main?password=hunter2:+%40/', 'guarded main tls'],
  ['guarded:hunter3@{host}/main', /^password authentication failed/],
  ['cleartext@{host}/main', /requires a password/],
  ['guarded@{host}/main', 'guarded main tls', { env: { PGPASSWORD: PASSWORD }, home: { '.pgpass': '*:*:*:*:no' } }],
  [
    'guarded@{host}/main',
    'guarded main tls',
    { home: { '.pgpass': '#*:*:*:*:no\n*:1:*:*:no\n*:*:copy:*:no\n{host}:main:guarded:hunter2\\:+@/\r\n*:*:*:*:no' } },
  ],
  [
    'guarded@[::1]:{port},{host}/main',
    'guarded main tls',
    { env: { PGPASSFILE: '~/own' }, home: { own: '\\:\\:1:*:*:*:no\n{host}:*:*:hunter2\\:+@/' } },
  ],
  ['guarded@{host}/main', /chmod 600/, { env: { PGPASSFILE: '~/public' }, home: { public: '*:*:*:*:hunter2\\:+@/' } }],
  ['guarded:{password}@{host}/main?channel_binding=require', 'guarded main tls'],
  ['guarded:{password}@{replica}/main?channel_binding=require', /channel_binding=require needs/],
  ['cleartext:{password}@{host}/main?channel_binding=require', /channel_binding=require needs/],
  ['app@{host}/main?channel_binding=require', /channel_binding=require needs/],
  // Several hosts
  ['app@[::1]:{port},{host}/main', 'app main tls'],
  ['app@{silent},{host}/main?connect_timeout=2', 'app main tls'],
  ['app@{replica},{host}/main', 'app copy plain'],
  ['app@{replica},{host}/main?target_session_attrs=read-write', 'app main tls'],
  ['app@{host},{replica}/main', 'app copy plain', { env: { PGTARGETSESSIONATTRS: 'read-only' } }],
  ['app@{replica},{host}/main?target_session_attrs=primary', 'app copy plain'],
  ['app@{host},{replica}/main?target_session_attrs=prefer-standby', 'app main tls'],
  ['app@{host},{replica}/main?target_session_attrs=standby', /read-write primary.*read-only primary/],
  ['tls_only@{replica},{host}/main', /pg_hba.conf rejects/],
  ['app@/main?host={socket}/missing,127.0.0.1&port={port}', 'app main tls'],
  ['app@/main?host=127.0.0.1&port={port},{port}', /port must be one port/],
  // Sockets, defaults and session settings
  ['app@{encodedSocket}:{port}/main', 'app main socket'],
  ['app@/main?host={socket}&port={port}&sslmode=verify-full', 'app main socket'],
  ['{host}/main', `${ACCOUNT} main tls`, { env: { USER: 'app' } }],
  ['app@{host}', 'app app tls'],
  ['', 'app main socket', { env: { PGHOST: '{socket}', PGPORT: '{port}', PGUSER: 'app', PGDATABASE: 'main' } }],
  ['nobody@{broken}/copy?user=app&dbname=main&port={port}', 'app main tls'],
  ['app@{host}/absent', /create the database first/],
  ['app@{host}/main?options=-c%20search_path%3Dextra&application_name=a+b', 'app main tls extra a+b'],
  ['app@{host}/main', 'app main tls extra named', { env: { PGOPTIONS: '-csearch_path=extra', PGAPPNAME: 'named' } }],
  [
    '/main?service=kv',
    'app main plain',
    {
      env: { PGSSLMODE: 'require' },
      home: {
        '.pg_service.conf':
          '[kv]\n# note\nhost=127.0.0.1\nport={port}\nuser=app\ndbname=copy\nsslmode=disable\n[next]\noptions=bad',
      },
    },
  ],
  ['app@{host}/main?service=absent', /service must be the name of a section/],
];

for (const [index, one] of AS_IN_PSQL.entries())
  test(`keyval connects or fails exactly as psql does for URL ${index + 1}: postgres://${one[0]}`, async (t) => {
    const [url, outcome, setup] = one;
    const env = environmentOf(t, setup);
    const args = ['-XAtw', '-c', SESSION, fill(`postgres://${url}`)];
    const psql = promisify(execFile)(postgresProgram('psql'), args, { env: { ...env, PATH: process.env.PATH } });
    if (typeof outcome === 'string') t.is((await psql).stdout.trim(), outcome);
    else await t.throwsAsync(psql, { code: 2 });
    await checkKeyval(t, one, env);
  });

/** Forms that only the `pg` package accepts, and parameters that psql has only since version 16. */
const WITHOUT_PSQL: readonly Case[] = [
  [`app@localhost:{port}/main?ssl=true&${CA}`, 'app main tls'],
  ['app@localhost:{port}/main?ssl=true', UNTRUSTED],
  ['app@{host}/main?ssl=0', 'app main plain'],
  ['app@{host}/main?ssl=no-verify', 'app main tls'],
  [`app@{host}/main?sslmode=no-verify&${OTHER_CA}`, 'app main tls'],
  ['app@{host}/main?sslmode=require&uselibpqcompat=true', 'app main tls'],
  ['app@{host}/main?options=-c+search_path%3Dextra&schema=ignored&statement_timeout=9000', 'app main tls extra'],
  ['app@{host}/main?sslmode=require&sslrootcert={certs}/missing', /sslrootcert: .* does not exist/],
  ['guarded:{password}@{host}/main?require_auth=scram-sha-256', 'guarded main tls'],
  ['cleartext:{password}@{host}/main?require_auth=!password', /method password, which require_auth/],
  ['app@{host}/main?require_auth=md5,password', /method none, which require_auth/],
  [`certified@{host}/main?${CLIENT}/certified.key&sslcertmode=disable`, /requires a valid client certificate/],
  ['app@{broken},{host}/main?load_balance_hosts=random', 'app main tls'],
  // psql gives up at a host that closes the connection or lacks TLS. keyval tries the next one.
  ['app@{broken},{host}/main', 'app main tls'],
  ['app@{replica},{host}/main?sslmode=require', 'app main tls'],
];

for (const one of WITHOUT_PSQL)
  test(`for a URL on which keyval is not compared with psql, keyval connects or fails as the test case specifies: postgres://${one[0]}`, (t) =>
    checkKeyval(t, one, environmentOf(t, one[2])));

for (const [url, database] of [
  ['app@{replica},{host}/main', 'main'],
  ['app@{replica},{host}/main?target_session_attrs=any', 'main'],
  ['app@{broken},{replica}/main', 'copy'],
  ['plain_only@{replica},{host}/main?sslmode=disable&target_session_attrs=read-only', 'copy'],
] as const)
  test(`among several PostgreSQL hosts, a node picks a writable or read-only one as needed: postgres://${url} reaches the database '${database}'`, async (t) => {
    const limits = { ...defaultLimits, replyMs: 30_000 };
    const postgres = new Postgres(fill(`postgres://${url}`), limits, false, () => undefined);
    t.teardown(() => postgres.close());
    await postgres.begin('read');
    t.deepEqual(await postgres.query('SELECT current_database()::text'), [[database]]);
  });

test("with sslrootcert=system, `keyval backup` verifies the PostgreSQL server against the system's trust store", async (t) => {
  const backUp = (host: string): Promise<unknown> => {
    const url = fill(`postgres://app@${host}:{port}/main?sslrootcert=system`);
    const env = environmentOf(t, { env: { SSL_CERT_FILE: '{certs}/ca.crt' } });
    const args = ['src/cli/bin/keyval.js', 'backup', '--store', url, join(folderOf(t), 'keys.kvb')];
    return promisify(execFile)(process.execPath, args, { env });
  };
  await t.throwsAsync(backUp('localhost'), { message: /the database contains no keyval store/ });
  await t.throwsAsync(backUp('127.0.0.1'), { message: /does not match/ });
});
