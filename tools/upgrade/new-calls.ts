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
  const calls = keys.flatMap((key) => [
    outcomeOf(`expire ${key}`, client.expire(key, TTL_MS)),
    outcomeOf(`incr ${key}`, client.incr(key, 1, { ttlMs: TTL_MS })),
  ]);
  const answers = await Promise.all(calls);
  return answers.filter(([, answer]) => answer !== expected).map(([call, answer]) => `${call}: ${answer}`);
}

async function outcomeOf(call: string, sent: Promise<unknown>): Promise<[call: string, answer: string]> {
  try {
    await sent;
    return [call, 'done'];
  } catch (error) {
    return [call, error instanceof KeyvalError ? error.code : String(error)];
  }
}
