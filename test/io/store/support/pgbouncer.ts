/** Runs PgBouncer in front of a test's PostgreSQL server. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { chmodSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { ExecutionContext } from 'ava';
import type { PostgresServer } from '../../../../tools/postgres.ts';
import { reservePort } from '../../../../tools/reserve-port.ts';
import { PATH_WITH_SBIN } from '../../../../tools/test/requirements.ts';
import { folderOf } from './stores.ts';

/** Creates a database, and returns a URL through which the transactions of all clients share one server connection. */
export async function pooledDatabase(t: ExecutionContext, server: PostgresServer): Promise<string> {
  const url = new URL(await server.createDatabase());
  url.port = `${await reservePort()}`;
  const folder = folderOf(t);
  chmodSync(folder, 0o755);
  const lines = [
    '[databases]',
    `* = host=127.0.0.1 port=${server.port}`,
    '[pgbouncer]',
    'listen_addr = 127.0.0.1',
    `listen_port = ${url.port}`,
    'unix_socket_dir =',
    'auth_type = scram-sha-256',
    'auth_file = users',
    'pool_mode = transaction',
    'default_pool_size = 1',
  ];
  writeFileSync(join(folder, 'pgbouncer.ini'), `${lines.join('\n')}\n`);
  writeFileSync(join(folder, 'users'), `"keyval" "${server.password}"\n`);
  // PgBouncer does not run as root.
  const account = process.getuid?.() === 0 ? { uid: 65534, gid: 65534 } : {};
  const child = spawn('pgbouncer', ['pgbouncer.ini'], { cwd: folder, env: { PATH: PATH_WITH_SBIN }, ...account });
  const closed = once(child, 'close');
  t.teardown(async () => {
    child.kill('SIGKILL');
    await closed;
  });
  let log = '';
  await new Promise<void>((resolve, reject) => {
    child.stderr.on('data', (chunk) => {
      log += chunk;
      if (log.includes('process up')) resolve();
    });
    closed.then(() => reject(new Error(`PgBouncer has exited: ${log}`)), reject);
  });
  return url.href;
}
