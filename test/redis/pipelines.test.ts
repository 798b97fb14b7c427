/** Pipelines in a numbered database, on a simulated cluster. */
import { scenario } from '../node/support/stored-cluster.ts';
import { pipelined } from './support/clients.ts';
import { SimGateway } from './support/simulated.ts';

scenario('SETs that arrive together in a numbered database share one commit', {}, async (t, c) => {
  const redis = await new SimGateway(c).connect();
  await redis.call('SELECT', 1);
  t.deepEqual(await pipelined(redis, 'SET a 1', 'SET b 2', 'SET c 3'), ['+OK', '+OK', '+OK']);
  const entries = await Array.fromAsync(c.client.scan({ prefix: 'redis/{db1}/' }));
  t.is(entries.length, 3);
  t.is(new Set(entries.map(({ revision }) => revision)).size, 1);
});
