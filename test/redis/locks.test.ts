import test from 'ava';
import { reservePort } from '../../tools/reserve-port.ts';
import type { RespClient } from '../../tools/resp-client.ts';
import { FileNode, readyNode } from '../helpers/node.ts';
import { inTurn, pipelined, redisClient } from './support/clients.ts';
import { untilMetric } from './support/metrics.ts';

const shared = new FileNode();
const connected = async (t: Parameters<typeof redisClient>[0]) => redisClient(t, (await shared.node()).address);
type Grant = [token: string, handle: string, leaseMs: number, waitedMs: number, slot?: number];
const lock = (client: RespClient, words: string) => client.call('KV.LOCK', ...words.split(' ')) as Promise<Grant>;

test('KV.LOCK with READ admits other readers but no writer, and with LIMIT that many holders', async (t) => {
  const client = await connected(t);
  const grants = [];
  for (const words of ['r READ', 'r READ', 'r', 's LIMIT 2', 's LIMIT 2', 's LIMIT 2'])
    grants.push(await lock(client, `${words} LEASE 60000`));
  t.deepEqual(
    grants.map((grant) => grant?.length),
    [4, 4, undefined, 5, 5, undefined],
  );
  t.not(grants[3]?.[4], grants[4]?.[4]);
});

test('the LABEL of KV.LOCK appears in lock listings, and its handle works on another connection', async (t) => {
  const [, handle, leaseMs] = await lock(await connected(t), 'labelled LABEL nightly-report LEASE 60000');
  t.is(leaseMs, 60_000);
  t.regex(await (await fetch(`http://${(await shared.node()).address}/locks`)).text(), /nightly-report/);
  const lines = ['RENEW other', 'RENEW labelled', 'UNLOCK labelled', 'RENEW labelled'].map(
    (line) => `KV.${line} ${handle}`,
  );
  t.deepEqual(await inTurn(await connected(t), ...lines), [0, 1, 1, 0]);
});

test('L20: a lock or permit that is released through Redis or HTTP is not recorded as lost', async (t) => {
  const client = await connected(t);
  const url = `http://${(await shared.node()).address}`;
  for (const words of ['', ' READ', ' LIMIT 2']) {
    const [, first] = await lock(client, `released LEASE 60000${words}`);
    t.is(await client.call('KV.UNLOCK', 'released', first), 1);
    const [, second] = await lock(client, `released LEASE 60000${words}`);
    t.true((await fetch(`${url}/lock/released`, { method: 'DELETE', headers: { 'Lock-Session': second } })).ok);
  }
  t.deepEqual(((await (await fetch(`${url}/locks?key=released`)).json()) as { losses: unknown[] }).losses, []);
});

test('KV.LOCK rejects invalid options', async (t) => {
  const client = await connected(t);
  for (const words of [
    'LEASE',
    'LEASE 0',
    'LEASE x',
    'WAIT -1',
    'WAIT 1 WAIT 1',
    'LIMIT 0',
    'LIMIT 2 READ',
    'NX',
    `LABEL ${'x'.repeat(5000)}`,
  ])
    t.regex(`${await lock(client, `invalid ${words}`)}`, /^-ERR /);
});

test('KV.LOCK returns nil when its WAIT ends, and a waiter that disconnects leaves the queue', async (t) => {
  const { address } = await readyNode(t);
  const holder = await redisClient(t, address);
  const [token, handle] = await lock(holder, 'k LEASE 60000');
  const next = await redisClient(t, address);
  t.is(await next.call('KV.LOCK', 'k', 'WAIT', 10), null);
  const gone = await redisClient(t, address);
  gone.send(['KV.LOCK', 'k', 'WAIT', 60_000, 'LEASE', 60_000]);
  await untilMetric(address, 'keyval_lock_waiters', 1);
  const waiting = lock(next, 'k WAIT 60000');
  await untilMetric(address, 'keyval_lock_waiters', 2);
  gone.socket.destroy();
  await untilMetric(address, 'keyval_lock_waiters', 1);
  await holder.call('KV.UNLOCK', 'k', handle);
  t.true(BigInt((await waiting)[0]) > BigInt(token));
});

test('a waiter that disconnects leaves the queue although its connection has too many pending commands', async (t) => {
  const { address } = await readyNode(t);
  await lock(await redisClient(t, address), 'k LEASE 60000');
  const wait = ['KV.LOCK', 'k', 'WAIT', 600_000, 'LEASE', 60_000];
  for (const [waiters, commands] of [
    [1024, Array(1100).fill(wait)],
    [1, [wait, ...Array(20_000).fill(['PING'])]],
  ] as const) {
    const gone = await redisClient(t, address);
    gone.send(...commands);
    await untilMetric(address, 'keyval_lock_waiters', waiters);
    gone.socket.destroy();
    await t.notThrowsAsync(untilMetric(address, 'keyval_lock_waiters', 0));
  }
});

test('KV.UNLOCK in a block releases the lock after the fenced writes, and before a pipelined KV.LOCK', async (t) => {
  const client = await connected(t);
  const [token, handle] = await lock(client, '{job} LEASE 60000');
  const block = ['MULTI', `KV.FENCE {job} ${token}`, `KV.UNLOCK {job} ${handle}`, 'INCR {job}:runs', 'EXEC'];
  const [result, next] = (await pipelined(client, ...block, 'KV.LOCK {job} LEASE 60000')).slice(-2) as [unknown, Grant];
  t.deepEqual(result, ['+OK', 1, 1]);
  t.deepEqual(await inTurn(client, 'MULTI', `KV.UNLOCK {job} ${next[1]}`, 'EXEC'), ['+OK', '+QUEUED', [1]]);
});

test('KV.UNLOCK in a block retains the lock if the block is discarded, aborted by WATCH or fenced off', async (t) => {
  const client = await connected(t);
  const [token, handle] = await lock(client, 'held LEASE 60000');
  const unlock = `KV.UNLOCK held ${handle}`;
  await inTurn(client, 'MULTI', unlock, 'DISCARD');
  t.is((await inTurn(client, 'WATCH other', 'SET other 1', 'MULTI', 'GET other', unlock, 'EXEC')).at(-1), null);
  const fenced = await inTurn(client, 'MULTI', `KV.FENCE held ${BigInt(token) + 1n}`, 'SET held 1', unlock, 'EXEC');
  t.regex(`${fenced.at(-1)}`, /^-FENCED/);
  t.is(await client.call('KV.RENEW', 'held', handle), 1);
});

test('a node behind a port mapping serves locks and scripts although it cannot reach its advertised address', async (t) => {
  const listen = `127.0.0.1:${await reservePort()}`;
  await readyNode(t, { listen, advertise: `127.0.0.1:${await reservePort()}` });
  const client = await redisClient(t, listen);
  t.is((await lock(client, 'k')).length, 4);
  t.is(await client.call('EVAL', "return redis.call('incr', KEYS[1])", 1, 'k'), 1);
});
