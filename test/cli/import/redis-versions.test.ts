import test from 'ava';
import { examineServer } from '../../../src/cli/import/redis/server-findings.ts';
import type { Target } from '../../../src/cli/import/redis/target-findings.ts';
import type { RedisClient } from '../../../src/io/net/redis-client.ts';

const TARGET: Target = { targetDatabase: 1, allowsFlush: false, splitsSlots: false };
const redis = {
  send: async ([[name]]: [string[]]) => [name === 'INFO' ? 'cmdstat_set:calls=1' : ['notify-keyspace-events', '']],
} as unknown as RedisClient;

test('a dry run says that it cannot see new options only if the server is newer than Redis 7.2', async (t) => {
  for (const [fields, newer] of [
    [['redis_version:6.4.0'], null],
    [['redis_version:7.2.11'], null],
    [['redis_version:7.2.4', 'valkey_version:7.2.9'], null],
    [['redis_version:7.4.1'], 'Redis 7.4.1'],
    [['redis_version:10.0.0'], 'Redis 10.0.0'],
    [['redis_version:7.2.4', 'valkey_version:8.1.3'], 'Valkey 8.1.3'],
  ] as const) {
    const { findings } = await examineServer(redis, [...fields, 'role:master', 'maxmemory:0'].join('\r\n'), TARGET);
    t.deepEqual(
      findings.map(({ level, message }) => [level, /cannot see .* newer ones that (.*) has/.exec(message)?.[1]]),
      newer === null ? [] : [['unchecked', newer]],
    );
  }
});
