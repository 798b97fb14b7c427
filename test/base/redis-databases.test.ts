/** X18: the database to which a native key belongs. */
import test from 'ava';
import { DATABASE_PREFIXES, databasePrefixOf } from '../../src/base/redis-databases.ts';

test('a key belongs to a numbered database only if it starts with its exact prefix', (t) => {
  for (const prefix of DATABASE_PREFIXES) t.is(databasePrefixOf(`${prefix}5`), prefix);
  for (const tag of ['db', 'db0', 'db01', 'db16', 'db100', 'db-1', 'db 1', 'db1x'])
    t.is(databasePrefixOf(`redis/{${tag}}/key`), '', tag);
});
