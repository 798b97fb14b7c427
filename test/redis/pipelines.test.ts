/** Pipelines in a numbered database, on a simulated cluster. */
import { mock } from 'node:test';
import { Attempt } from '../../src/client/transactions/attempt.ts';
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

scenario('a watched block of plain SETs reads only its watched keys, and fails if one changes', {}, async (t, c) => {
  const gateway = new SimGateway(c);
  const redis = await gateway.connect();
  const exec = async (value: number) =>
    (await pipelined(redis, 'MULTI', `SET first ${value}`, `SET second ${value}`, 'EXEC')).at(-1);
  await redis.call('WATCH', 'w');
  const reads = mock.method(Attempt.prototype, 'readEntries');
  t.teardown(() => reads.mock.restore());
  t.deepEqual(await exec(1), ['+OK', '+OK']);
  t.deepEqual(
    reads.mock.calls.flatMap((call) => call.arguments[0]),
    ['w'],
  );
  await redis.call('WATCH', 'w');
  const changed = gateway.duringCommit(() => c.client.put('w', 'new'));
  t.is(await exec(2), null);
  await changed;
  t.deepEqual(await c.content(), { first: '1', second: '1', w: 'new' });
});

scenario('a SET with the word GET as its TTL fails alone in a block of plain SETs', {}, async (t, c) => {
  const redis = await new SimGateway(c).connect();
  const replies = await pipelined(redis, 'MULTI', 'SET a 1', 'SET b 2 EX get', 'EXEC');
  t.deepEqual(replies.at(-1), ['+OK', '-ERR value is not an integer or out of range']);
});

scenario('a pipeline of 1,000 SETs in a numbered database needs few commits', {}, async (t, c) => {
  const redis = await new SimGateway(c).connect();
  await redis.call('SELECT', 1);
  await redis.pipeline(...Array.from({ length: 1000 }, (_, at) => ['SET', `k${at}`, 1]));
  const entries = await Array.fromAsync(c.client.scan({ prefix: 'redis/{db1}/' }));
  t.is(entries.length, 1000);
  t.true(new Set(entries.map(({ revision }) => revision)).size <= 3);
});

scenario('in a large batch that is rejected, only the command at fault fails', {}, async (t, c) => {
  const redis = await new SimGateway(c).connect();
  await redis.call('SELECT', 1);
  await using _ = await c.client.register('redis/{db1}/k700', 'ephemeral');
  const replies = await redis.pipeline(...Array.from({ length: 1000 }, (_, at) => ['SET', `k${at}`, 1]));
  t.deepEqual(
    replies.flatMap((reply, at) => (reply === '+OK' ? [] : [at])),
    [700],
  );
  const entries = await Array.fromAsync(c.client.scan({ prefix: 'redis/{db1}/' }));
  t.is(entries.length, 1000);
  t.true(new Set(entries.map(({ revision }) => revision)).size < 200, 'the other commands still share commits');
});
