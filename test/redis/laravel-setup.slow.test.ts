/** Runs Laravel's cache with the settings that the manual gives. */
import { execFile } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { parseEnv, promisify } from 'node:util';
import { startNode } from '../../src/index.ts';
import { needs } from '../helpers/needs.ts';

const withLaravel = needs('php', 'phpredis', 'laravel-cache', 'laravel-redis');

withLaravel(
  "Cache::flush() leaves held locks with the manual's setup, but not with a database in the URL",
  async (t) => {
    await using node = await startNode({ port: 0, logLevel: 'silent', partitions: 4 });
    await node.ready();
    const block = /^REDIS_URL=[^`]+/m.exec(readFileSync('docs/guide/redis.md', 'utf8'))?.[0] ?? '';
    const survivors = async (address: string): Promise<unknown> => {
      const env = { ...process.env, ...parseEnv(block.replace('HOST:6234', address)) };
      const { stdout } = await promisify(execFile)('php', ['test/redis/support/libraries/laravel-flush.php'], { env });
      return JSON.parse(stdout);
    };
    t.deepEqual(await survivors(node.address), { lock: true, entry: false });
    t.deepEqual(await survivors(`${node.address}/1`), { lock: false, entry: false });
  },
);
