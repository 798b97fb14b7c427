/** Real callers whose address is not of loopback, in a network namespace of their own. */
import { execFile, spawnSync } from 'node:child_process';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import test from 'ava';
import { folderFor } from '../helpers/notes.ts';
import { usersText } from '../helpers/users.ts';

const HOST = '192.0.2.1';
const SET_UP = `ip link set lo up; ip address add ${HOST}/32 dev lo; exec "$@"`;
const INSIDE = ['--map-root-user', '--net', 'sh', '-ec', SET_UP, 'sh'];
const PROBES = ['GET /livez', 'GET /readyz'];
const OTHERS = [
  'PUT /kv/a',
  'GET /kv/a',
  'GET /kv/',
  'DELETE /kv/a',
  'POST /lock/NAME',
  'GET /metrics',
  'GET /openapi.json',
];

const withNamespaces = spawnSync('unshare', [...INSIDE, 'true']).status === 0 ? test : test.skip;

withNamespaces('without a user nothing but the probes answers off loopback', async (t) => {
  const users = join(folderFor(t), 'users.json');
  writeFileSync(users, usersText([{ name: 'anna', read: [''], write: [''], lock: [''] }]));
  const program = [process.execPath, join(import.meta.dirname, 'support/off-loopback.ts')];
  const { stdout } = await promisify(execFile)('unshare', [...INSIDE, ...program, HOST, users, ...PROBES, ...OTHERS]);
  const [served, refused] = [200, 401].map((status) => [...PROBES.map(() => 200), ...OTHERS.map(() => status)]);
  t.deepEqual(JSON.parse(stdout), {
    open: { stranger: refused, user: refused, loopback: served },
    guarded: { stranger: refused, user: served, loopback: refused },
  });
});
