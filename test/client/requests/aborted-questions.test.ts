/** Status and admin requests honour their AbortSignal like all other requests, and leak nothing. */
import { getEventListeners } from 'node:events';
import test from 'ava';
import type { Client } from '../../../src/client/client.ts';
import type { RequestOptions } from '../../../src/client/input/request-options.ts';
import { codes } from '../../../src/errors.ts';
import * as op from '../../../src/protocol/opcode.ts';
import { A, ATTACHMENT, B, C, ClientWorld } from '../support/world.ts';

type Ask = (client: Client, options: RequestOptions) => Promise<unknown>;

const questions: Readonly<Record<string, Ask>> = {
  ping: (client, options) => client.ping(undefined, options),
  status: (client, options) => client.status(options),
  connections: (client, options) => client.connections(options),
  digest: (client, options) => client.digest('key', options),
  check: (client, options) => client.check(options)[Symbol.asyncIterator]().next(),
  'admin().views': (client, options) => client.admin(options).views(),
  'admin().members': (client, options) => client.admin(options).members(),
  'admin().partitions': (client, options) => client.admin(options).partitions(),
  'admin().locks': (client, options) => client.admin(options).locks(),
  'admin().waitedLocks': (client, options) => client.admin(options).waitedLocks(),
  'admin().lock': (client, options) => client.admin(options).lock('key'),
  'admin().recover, on trial': (client, options) => client.admin(options).recover(B, true),
  'admin().recover, while it asks the others': (client, options) => client.admin(options).recover(B, false),
};

const changes: Readonly<Record<string, Ask>> = {
  'admin().transfer': (client, options) => client.admin(options).transfer(0, B),
  'admin().breakLock': (client, options) => client.admin(options).breakLock('key', { token: ATTACHMENT }),
};

function connected(): Promise<ClientWorld> {
  return ClientWorld.connected({ version: 1, primaries: [0, 1, 2, 0, 1, 2, 0, 1, 2, 0, 1, 2, 0, 1, 2, 0] });
}

function asked(world: ClientWorld): number {
  return [A, B, C].reduce((sum, endpoint) => sum + world.end(endpoint).asked().length, 0);
}

function unanswered({ client }: ClientWorld): number {
  return client.dispatcher.links.reduce((sum, { pending }) => sum + pending.size, 0);
}

for (const [name, ask] of Object.entries({ ...questions, ...changes })) {
  test(`aborting a client call that is waiting for its reply rejects the call and leaves no request or abort listener behind (${name})`, async (t) => {
    const world = await connected();
    const stop = new AbortController();
    const code = name in changes ? 'KV_AMBIGUOUS' : 'KV_ABORTED';
    const asking = t.throwsAsync(ask(world.client, { signal: stop.signal }), { code });
    await world.rest();
    t.true(asked(world) > 0);
    t.true(unanswered(world) > 0);
    const reason = new Error('the user has left');
    stop.abort(reason);
    const error = await asking;
    if (code === 'KV_ABORTED') t.is(error?.cause, reason);
    t.is(unanswered(world), 0);
    t.is(getEventListeners(stop.signal, 'abort').length, 0);
    await world.pass(5000);
    t.is(asked(world), 0);
  });

  test(`a client call whose signal is already aborted fails without sending a request (${name})`, async (t) => {
    const world = await connected();
    const signal = AbortSignal.abort('too late');
    const asking = t.throwsAsync(ask(world.client, { signal }), { code: 'KV_ABORTED' });
    await world.rest();
    const error = await asking;
    t.is(error?.cause, 'too late');
    t.is(asked(world), 0);
  });
}

for (const [name, ask] of Object.entries(changes)) {
  test(`R24: ${name} fails with KV_AMBIGUOUS if it was sent but no reply arrives in time`, async (t) => {
    const world = await connected();
    const asking = t.throwsAsync(ask(world.client, { timeoutMs: 300 }), { code: 'KV_AMBIGUOUS' });
    await world.rest();
    t.true(asked(world) > 0);
    await world.pass(400);
    t.regex((await asking)?.message ?? '', /did not reply before the deadline, after it had been sent/);
  });
}

test('R24: admin().recover fails with KV_AMBIGUOUS if it was sent but no reply arrives in time', async (t) => {
  const world = await connected();
  const asking = t.throwsAsync(world.client.admin({ timeoutMs: 300 }).recover(B, false), { code: 'KV_AMBIGUOUS' });
  await world.rest();
  for (const address of [A, C]) await world.end(address).fail(world.end(address).only(), codes.KV_UNKNOWN_OPCODE.wire);
  const alone = { node: { address: B, commander: '' }, cluster: { id: 'c1' } };
  await world.end(B).say(op.CLUD, world.end(B).only().messageId, JSON.stringify(alone));
  await world.rest();
  t.is(world.end(B).only().body.toString(), '{"command":"reform","isTrial":false}');
  await world.pass(400);
  await asking;
});

test('a completed request removes its listener from the AbortSignal', async (t) => {
  const world = await connected();
  const { signal } = new AbortController();
  const asking = world.client.ping(A, { signal });
  await world.rest();
  t.is(getEventListeners(signal, 'abort').length, 1);
  await world.end(A).say(op.PONG, world.end(A).only().messageId);
  t.is((await asking).length, 1);
  t.is(getEventListeners(signal, 'abort').length, 0);
});
