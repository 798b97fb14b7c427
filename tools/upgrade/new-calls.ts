/**
 * Tests operations that old nodes do not support. Every node must reject them until all nodes are upgraded.
 */
import { type Client, KeyvalError } from '../../src/index.ts';

const KEYS = 20;
const TTL_MS = 3_600_000;

/**
 * Sends two operations that old nodes do not support, `expire` and `incr` with a TTL, to keys on all nodes. Lists each
 * result that differs from `expected`, which is `done` or an error code. Also checks cached reads, which must work in
 * every version.
 */
export async function unexpectedReplies(client: Client, expected: string): Promise<string[]> {
  const keys = Array.from({ length: KEYS }, (_, index) => `new:${index}`);
  await Promise.all(keys.map((key) => client.put(key, '1')));
  const cached = await client.getMany(keys, { reads: 'cached' });
  if (cached.some((value) => value !== '1')) return [`cached reads: ${cached}`];
  const mismatchOf = async (call: string, sent: Promise<unknown>): Promise<string[]> => {
    const reply = await sent.then(
      () => 'done',
      (error) => (error instanceof KeyvalError ? error.code : String(error)),
    );
    return reply === expected ? [] : [`${call}: ${reply}`];
  };
  const calls = keys.flatMap((key) => [
    mismatchOf(`expire ${key}`, client.expire(key, TTL_MS)),
    mismatchOf(`incr ${key}`, client.incr(key, 1, { ttlMs: TTL_MS })),
  ]);
  return (await Promise.all(calls)).flat();
}
