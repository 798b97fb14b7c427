/** Tests a client whose routing table is from a previous cluster with more partitions. */
import { nodeOf } from '../../node/support/coordination.ts';
import { scenario } from '../../node/support/stored-cluster.ts';

scenario('with a table of too many partitions, a write is retried and a listing must start again', {}, async (t, c) => {
  const { client: kv, process } = c.sim.addClient({ timeoutMs: 20_000 });
  await kv.get('a');
  const { table } = nodeOf(c.primary).context;
  const primaries = new Uint16Array(32).fill(table.primaries[0] as number);
  for (const link of kv.dispatcher.links)
    kv.dispatcher.tablePushed(link, { ...table, version: table.version + 100, partitions: 32, primaries });
  // After it reconnects, the client at first ignores the real table, whose version is lower.
  for (const { host } of c.seats) c.sim.network.reset(process.host, host);
  await c.sleep(1000);
  t.is(kv.partitions, 32);
  await Promise.all([
    kv.incr('a'),
    t.throwsAsync(Array.fromAsync(kv.scan({ prefix: 'x' })), { code: 'KV_RESTARTED' }),
    t.throwsAsync(Array.fromAsync(kv.range({ prefix: 'x' })), { code: 'KV_RESTARTED' }),
  ]);
  t.deepEqual([kv.partitions, await kv.get('a')], [1, '1']);
});
