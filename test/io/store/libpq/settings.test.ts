/** S23: the errors and warnings for PostgreSQL URLs. psql.slow.test.ts compares the connections with those of psql. */
import { chmodSync, chownSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import test from 'ava';
import { storeName } from '../../../../src/durable/store-url.ts';
import { resolveSettings } from '../../../../src/io/store/libpq/settings.ts';
import { nodeStore } from '../../../../src/io/store/node-store.ts';
import { needs } from '../../../helpers/needs.ts';
import { folderOf } from '../support/stores.ts';

const BASE = 'postgres://u@db.test/d?';

test('sslmode decides whether TLS is required and what it verifies, and a weak mode causes no warning', (t) => {
  const HOME = folderOf(t);
  const root = `sslrootcert=${join(HOME, 'ca.crt')}`;
  writeFileSync(join(HOME, 'ca.crt'), '');
  const cases: readonly (readonly [query: string, attempts: boolean[], verifies: string, env?: NodeJS.ProcessEnv])[] = [
    ['', [true, false], 'nothing'],
    ['sslmode=disable', [false], 'nothing'],
    ['sslmode=allow', [false, true], 'nothing'],
    ['sslmode=prefer', [true, false], 'nothing'],
    [root, [true, false], 'authority'],
    [root, [false], 'nothing', { PGSSLMODE: 'disable' }],
    ['sslmode=prefer&uselibpqcompat=true', [true, false], 'nothing'],
    ['sslmode=require', [true], 'nothing'],
    ['sslmode=no-verify', [true], 'nothing'],
    ['ssl=true&sslmode=require', [true], 'nothing'],
    ['', [true], 'nothing', { PGSSLMODE: 'require' }],
    [`sslmode=require&${root}`, [true], 'authority'],
    [`sslmode=verify-ca&${root}`, [true], 'authority'],
    ['sslrootcert=system', [true], 'host name'],
  ];
  for (const [query, attempts, verifies, env] of cases) {
    const { tls, warnings } = resolveSettings(BASE + query, { HOME, ...env });
    t.deepEqual([tls.attempts, tls.verifies, warnings], [attempts, verifies, []], query);
  }
});

test("sslmode=verify-ca and ssl=true also verify the server's host name if no root certificate is configured", (t) => {
  for (const query of ['sslmode=verify-ca', 'sslmode=verify-full', 'ssl=true', 'sslnegotiation=direct'])
    t.like(resolveSettings(BASE + query, { HOME: folderOf(t) }).tls, { attempts: [true], verifies: 'host name' });
});

test('an unsupported PostgreSQL URL parameter causes a warning, or an error if it affects security', (t) => {
  const HOME = folderOf(t);
  const warningsOf = (query: string, env = {}) => resolveSettings(BASE + query, { HOME, ...env }).warnings.join();
  t.regex(warningsOf('schema=app'), /^the parameter schema is unknown/);
  t.regex(warningsOf('keepalives_count=3'), /^keepalives_count has no effect/);
  t.regex(warningsOf('', { PGSSLROOTCERT: join(HOME, 'missing') }), /^PGSSLROOTCERT has no effect/);
  t.is(warningsOf('gssencmode=disable&client_encoding=UTF8&sslsni=1'), '');
  t.throws(() => warningsOf('', { PGGSSENCMODE: 'require' }), { message: /^PGGSSENCMODE cannot be honoured/ });
  t.throws(() => warningsOf('requirepeer=postgres'), { message: /^requirepeer cannot be honoured/ });
  t.throws(() => warningsOf('sslrootcert=system&sslmode=require'), { message: /requires sslmode=verify-full/ });
  t.throws(() => warningsOf('connect_timeout=5s'), { message: 'connect_timeout must be an integer, got 5s' });
});

test('a PostgreSQL URL can list several hosts, and defaults to the Unix socket and then localhost', (t) => {
  const serversOf = (url: string) =>
    resolveSettings(url, { HOME: folderOf(t), PGPORT: '7' }).servers.map(({ address, port }) => `${address} ${port}`);
  t.deepEqual(serversOf('postgresql://u@a:1,[::1]:2,b/d'), ['a 1', '::1 2', 'b 5432']);
  t.regex(serversOf('postgres://u@/d').join(), /^\/(?:tmp|var\/run\/postgresql) 7,localhost 7$/);
});

test('the password of a PostgreSQL URL never appears in a message, even if the URL is mistyped', (t) => {
  const queries = [
    'pass%77ord=hunter2',
    'PASSWORD=hunter2',
    'sslpassword=a+hunter2',
    'password=a&hunter2=b',
    'pwd=hunter2',
    'sslmode=require?password=hunter2',
    'host=h;password=hunter2',
  ];
  for (const url of queries.map((query) => BASE + query)) {
    t.is(storeName({ kind: 'shared', url }), 'postgres://u@db.test/d');
    try {
      t.notRegex(resolveSettings(url, { HOME: folderOf(t) }).warnings.join(), /hunter2/);
    } catch (error) {
      t.regex((error as Error).message, /^(?!.*hunter2)\w+ must be/);
    }
  }
});

test('a node reports problems with its PostgreSQL settings before it connects', async (t) => {
  const lines: string[] = [];
  const create = (query: string) =>
    nodeStore({ location: { kind: 'shared', url: BASE + query }, adopt: null, version: '1' }, null, {
      write: (level, event, fields) => void lines.push(`${level} ${event}: ${fields?.message}`),
    });
  await create('schema=app')?.close();
  t.regex(lines.join(), /^warn store settings need attention: the parameter schema is unknown/);
  t.throws(() => create('sslmode=on'), { code: 'KV_USAGE', message: /sslmode must be one of/ });
});

needs('linux')('an sslkey file that libpq would reject for its mode causes one warning with the fix', (t) => {
  const HOME = folderOf(t);
  const [cert, key] = [join(HOME, 'client.crt'), join(HOME, 'client.key')];
  const warningsOf = (mode = 'verify-full') =>
    resolveSettings(`${BASE}sslmode=${mode}&sslcert=${cert}&sslkey=${key}`, { HOME }).warnings;
  const warningsWith = (mode: number) => {
    chmodSync(key, mode);
    return warningsOf();
  };
  t.deepEqual(warningsOf(), [], 'the connection reports a missing file');
  writeFileSync(key, '');
  t.deepEqual(warningsWith(0o644), [
    `other users have access to the sslkey file ${key}; run chmod 600 on it, or chmod 640 if root owns it`,
  ]);
  t.deepEqual(warningsOf('disable'), [], 'the key is not used');
  t.is(warningsWith(0o660).length, 1);
  t.deepEqual(warningsWith(0o600), []);
  if (statSync(key).uid === 0) {
    t.deepEqual(warningsWith(0o640), []);
    chownSync(key, 65534, 65534);
  }
  t.is(warningsWith(0o640).length, 1);
});
