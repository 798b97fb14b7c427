/** The log of the clients that still use the second secret of a rotation. */
import test from 'ava';
import type { Log } from '../../../src/base/ports.ts';
import { AcceptedSecretLog } from '../../../src/node/access/accepted-secret-log.ts';

test('during a secret rotation, a node logs each client that still uses the old secret once, except for its own built-in clients', (t) => {
  const logged: unknown[] = [];
  const write: Log['write'] = (_level, _event, fields) => void logged.push(fields?.client);
  const log = new AcceptedSecretLog({ write } as Log, () => ['db1:6234']);
  const clients = [
    'shop',
    'shop',
    'db1:6234 (HTTP)',
    'anna@db1:6234 (HTTP)',
    'db1:6234 (in process)',
    'db2:6234 (HTTP)',
  ];
  for (const client of clients) log.onLogin('10.0.0.1:40000', client);
  t.deepEqual(logged, ['shop', 'db2:6234 (HTTP)']);
});
