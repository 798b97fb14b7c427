/** What a restore does with a cluster that has reached its memory limit. */
import test, { type ExecutionContext } from 'ava';
import { Restorer } from '../../../src/cli/backup/restorer.ts';
import { RowExpiry } from '../../../src/cli/backup/row-expiry.ts';
import { RateLimiter } from '../../../src/cli/bulk/rate-limiter.ts';
import { connect, startNode } from '../../../src/index.ts';

const VALUE = Buffer.alloc(20_000, 1);

function row(key: string, value: Buffer = VALUE) {
  return { key: Buffer.from(key), value, ttlMs: 0, epoch: 0, operation: 0 };
}

/** Returns a restorer for a full node that holds key0, key1 and more. */
async function restorerOfFullNode(t: ExecutionContext): Promise<Restorer> {
  const options = { port: 0, partitions: 1, maxMemoryBytes: 16 * 1024 * 1024 };
  const node = await startNode({ ...options, listen: '127.0.0.1', logLevel: 'silent', gossip: 'off' });
  t.teardown(() => node.close());
  await node.ready();
  const client = await connect(node.address, { codec: 'buffer' });
  t.teardown(() => client.close());
  const fill = async (): Promise<never> => {
    for (let index = 0; ; index += 1) await client.put(`key${index}`, VALUE);
  };
  await t.throwsAsync(fill, { code: 'KV_OUT_OF_MEMORY' });
  const limits = { timeoutMs: 20_000, retryForMs: 0, signal: new AbortController().signal };
  const expiry = new RowExpiry(false, Date.now);
  return new Restorer(client, { ...limits, pace: new RateLimiter(undefined), expiry, note: () => undefined });
}

test('a restore into a full node compares the keys that exist and fails only for a new key', async (t) => {
  const restorer = await restorerOfFullNode(t);
  const large = Buffer.alloc(60_000, 2);
  await restorer.restore([row('key0'), row('key1', large)]);
  t.deepEqual(restorer.counts, { restored: 0, same: 1, different: 1, expired: 0 });
  const many = Array.from({ length: 100 }, (_, index) => row(`new${index}`, large));
  await t.throwsAsync(restorer.restore(many), { code: 'KV_OUT_OF_MEMORY' });
});
