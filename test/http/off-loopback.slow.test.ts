/** Callers with a non-loopback address. The test runs in its own network namespace. */
import { execFile } from 'node:child_process';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { PATH_WITH_SBIN } from '../../tools/test/requirements.ts';
import { needs } from '../helpers/needs.ts';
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

needs('ip', 'user-namespaces')(
  'an unauthenticated caller from a non-loopback address gets 401 on every route except health probes',
  async (t) => {
    const users = join(folderFor(t), 'users.json');
    writeFileSync(users, usersText([{ name: 'anna', read: [''], write: [''], lock: [''] }]));
    const program = [process.execPath, join(import.meta.dirname, 'support/off-loopback.ts')];
    const { stdout } = await promisify(execFile)(
      'unshare',
      [...INSIDE, ...program, HOST, users, ...PROBES, ...OTHERS],
      {
        env: { ...process.env, PATH: PATH_WITH_SBIN },
      },
    );
    const [served, refused] = [200, 401].map((status) => [...PROBES.map(() => 200), ...OTHERS.map(() => status)]);
    t.deepEqual(JSON.parse(stdout), {
      open: { stranger: refused, user: refused, loopback: served },
      guarded: { stranger: refused, user: served, loopback: refused },
    });
  },
);
