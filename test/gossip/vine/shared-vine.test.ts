/** The values, listeners and async iterators of a vine with one member. */
import { type EventEmitter, once } from 'node:events';
import test from 'ava';
import { decodeValue } from '../../../src/gossip/vine/values.ts';
import fc from '../../helpers/fast-check.ts';
import { idle, listening, settled } from './support/vines.ts';

test('get returns a copy of the value that was set, with the same type', async (t) => {
  const vine = await listening(t);
  for (const value of [
    '',
    '1',
    '\ufeffé😀',
    '\ud800',
    1,
    null,
    false,
    [1, { a: null }],
    Buffer.from('a'),
    Uint8Array.of(0),
  ])
    t.deepEqual(vine.set('k', value).get('k'), value);
  const bytes = Uint8Array.of(1);
  vine.set('k', bytes).get<Uint8Array>('k')?.fill(2);
  bytes.fill(3);
  t.deepEqual(vine.get('k'), Uint8Array.of(1));
});

test('decodeValue accepts arbitrary bytes from another member without throwing or returning undefined', async (t) => {
  for (const bytes of await fc.sample(fc.uint8Array({ max: 4 }), { seed: 1, numRuns: 50 }))
    t.not(decodeValue(bytes), undefined);
});

test('the gossip map rejects invalid keys, values and event names', async (t) => {
  const vine = idle(t);
  const circle: unknown[] = [];
  circle.push(circle);
  for (const value of [
    undefined,
    1n,
    Number.NaN,
    new Map(),
    { at: new Date() },
    [Buffer.of()],
    [undefined],
    () => 1,
    circle,
  ])
    t.throws(() => vine.set('k', value), { code: 'KV_USAGE', message: /'k'/ });
  t.throws(() => vine.set('k', 'x'.repeat(65_537)), { code: 'KV_TOO_LARGE' });
  for (const key of ['', 1, 'é'.repeat(257), '\ud800', '\0vote/'])
    t.throws(() => vine.set(key as string, 1), { code: 'KV_BAD_KEY' });
  await t.throwsAsync(vine.set('', 1, {}), { code: 'KV_BAD_KEY' });
  t.throws(() => vine.on('date' as 'data', () => 1), { message: /unknown vine event 'date'/ });
  t.throws(() => vine.on('member', 'k' as never), { message: /must be a function/ });
  t.deepEqual(vine.keys(), []);
});

test("V18: writes made before listen() count towards the gossip map's memory limit", async (t) => {
  const vine = idle(t);
  const value = new Uint8Array(64 * 1024);
  let count = 0;
  const fill = (): void => {
    for (; count < 2000; count += 1) vine.set(`${count}`, value);
  };
  t.throws(fill, { code: 'KV_OUT_OF_MEMORY' });
  t.is((await vine.listen('127.0.0.1').ready()).keys().length, count);
});

test("V19: a 'data' listener gets the key's current value first, and then only changes", async (t) => {
  const vine = await listening(t, { name: 'a' });
  const heard: unknown[] = [];
  const all: string[] = [];
  vine.set('k', 1).on('data', 'k', (value) => heard.push(value));
  vine.on('gossip', (key, value, { origin }) => all.push(`${key}=${value} ${origin}`));
  t.deepEqual(heard, []);
  await settled();
  t.deepEqual(heard, [1]);
  for (const step of [
    () => vine.set('k', 1).set('other', 1),
    () => vine.set('k', 2).set('k', 3),
    () => vine.set('k', 4).set('k', 3),
    () => vine.delete('k'),
    () => vine.set('k', 3),
  ]) {
    step();
    await settled();
  }
  t.deepEqual(heard, [1, 3, undefined, 3]);
  t.deepEqual(all, ['k=1 a', 'other=1 a', 'k=3 a', 'k=undefined a', 'k=3 a']);
});

test("V19: a slow async iterator over a key's changes gets only the newest value", async (t) => {
  const vine = await listening(t);
  const values = vine.on('data', 'k')[Symbol.asyncIterator]();
  for (const value of [1, 2, 3]) {
    vine.set('k', value);
    await settled();
  }
  t.deepEqual(await values.next(), { done: false, value: 3 });
  const [deleted, last] = [values.next(), values.next()];
  vine.delete('k');
  t.deepEqual(await deleted, { done: false, value: undefined });
  const waiting = t.throwsAsync(vine.once('data', 'k'), { code: 'KV_CLOSED' });
  await vine.end();
  await waiting;
  t.true((await last).done);
  t.throws(() => vine.get('k'), { code: 'KV_CLOSED' });
});

test('a once() listener is called only once, and a listener removed with off() gets no already queued event', async (t) => {
  const vine = await listening(t);
  const heard: unknown[] = [];
  const hear = (value: unknown): number => heard.push(value);
  vine
    .once('data', (key) => heard.push(key))
    .on('data', 'a', hear)
    .on('data', 'b', hear);
  vine.set('a', 1).set('b', 2).off('gossip', 'a', hear);
  await settled();
  vine.off('data', 'b').set('b', 3);
  await settled();
  t.deepEqual(heard, ['a', 2]);
});

test('an error thrown by a listener or logger becomes an error event and does not affect other listeners', async (t) => {
  const heard: unknown[] = [];
  const fail = (message: string) => (): never => {
    throw new Error(message);
  };
  const vine = idle(t, { logLevel: 'warn', log: fail('log') }).on('error', ({ message }) => heard.push(message));
  vine.on('data', 'k', fail('thrown')).on('data', 'k', async () => fail('rejected')());
  await vine
    .on('data', 'k', (value) => heard.push(value))
    .listen('127.0.0.1')
    .ready();
  for (const value of [1, 2]) {
    vine.set('k', value);
    await settled();
  }
  t.deepEqual(heard, ['log', 'thrown', 'rejected', 1, 'thrown', 'rejected', 2]);
});

test('V23: vote() throws if the topic has no election or the member has already voted differently', async (t) => {
  const vine = await listening(t);
  t.throws(() => vine.vote('t', 1), { message: /no election 't'/ });
  vine
    .election({ topic: 't', total: 1, expire: new Date(0) })
    .vote('t', 1)
    .vote('t', 1);
  t.throws(() => vine.vote('t', 2), { message: /final/ });
  t.throws(() => vine.election({ topic: 't', total: 1 }), { message: /still open/ });
  t.deepEqual(await once(vine as unknown as EventEmitter, 'expire'), ['t']);
  t.notThrows(() => vine.vote('t', 2));
});
