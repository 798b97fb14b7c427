/** L14: counts the queries with which a client finds the locks that the notices of breaks refer to. */
import test from 'ava';
import type { Lock } from '../../../src/client/locks/lock.ts';
import type { LockBrokenListener, RenewalHost } from '../../../src/client/renewal/work.ts';
import { codes } from '../../../src/errors.ts';
import * as op from '../../../src/protocol/opcode.ts';
import { number } from '../../../tools/fuzz/world/frames.ts';
import { A, type Asked, ATTACHMENT, ClientWorld, NOTHING_THERE } from '../support/world.ts';

const LOCKS = 40;
const tokenOf = (index: number): bigint => ATTACHMENT + 10n + BigInt(index);
const UNKNOWN = tokenOf(LOCKS);

/** A client that holds `LOCKS` locks in the only partition of a scripted node. */
class Holder implements RenewalHost {
  readonly originMs = 0;
  readonly locks: Lock[] = [];
  /** The locks that the node no longer holds. */
  readonly broken: Set<number> = new Set();
  notifyThread: LockBrokenListener = () => undefined;
  #world!: ClientWorld;

  static async create(token: (index: number) => bigint = tokenOf): Promise<Holder> {
    const holder = new Holder();
    const world = await ClientWorld.connected({ version: 1, primaries: [0] }, {}, holder);
    holder.#world = world;
    await world.attach(A, 'job');
    for (let index = 0; index < LOCKS; index += 1) {
      const taking = world.client.lock(`<${index}>`);
      await world.rest();
      await world.end(A).say(op.LKDK, world.end(A).only().messageId, number(8, token(index)), NOTHING_THERE);
      holder.locks.push((await taking).on('lost', () => undefined));
    }
    return holder;
  }

  begin(_work: unknown, _failed: unknown, listener: LockBrokenListener): () => Promise<void> {
    this.notifyThread = listener;
    return () => Promise.resolve();
  }

  get lost(): number[] {
    return this.locks.flatMap(({ held }, index) => (held ? [] : [index]));
  }

  notify(token: bigint): Promise<void> {
    return this.#world.end(A).say(op.LOST, 0, number(2, 0), number(8, token), number(1, 1));
  }

  /** Replies to the queries that have been sent so far, and returns their number. */
  async replyOnce(): Promise<number> {
    await this.#world.rest();
    const requests = this.#world.end(A).asked();
    const queries = requests.filter(({ opcode }) => opcode === 'WANT');
    for (const query of queries) await this.#reply(query);
    return queries.length;
  }

  /** Replies until the client sends no more queries, and returns their number. */
  async replyAll(): Promise<number> {
    const count = await this.replyOnce();
    return count === 0 ? 0 : count + (await this.replyAll());
  }

  #reply(query: Asked): Promise<void> {
    const index = Number(/<(\d+)>/.exec(query.body.toString('latin1'))?.[1]);
    const node = this.#world.end(A);
    return this.broken.has(index) ? node.fail(query, codes.KV_NOT_HELD.wire) : node.done(query, tokenOf(index));
  }
}

for (const connection of ['its own', "the renewal thread's"])
  test(`a notice on ${connection} connection costs the client one query, however many locks it holds`, async (t) => {
    const holder = await Holder.create();
    for (let index = 0; index < 10; index += 1) {
      holder.broken.add(index);
      if (connection === 'its own') await holder.notify(tokenOf(index));
      else holder.notifyThread(0, tokenOf(index));
      t.is(await holder.replyOnce(), 1);
      t.deepEqual(holder.lost, [...holder.broken]);
    }
    t.is(await holder.replyAll(), 0);
  });

test('any number of old notices cost at most two queries for each lock', async (t) => {
  const holder = await Holder.create();
  for (let count = 0; count < 30; count += 1) await holder.notify(UNKNOWN + BigInt(count));
  t.is(await holder.replyAll(), 2 * LOCKS);
  t.deepEqual(holder.lost, []);
});

test('notices for locks that share a token cost at most three queries for each lock', async (t) => {
  const holder = await Holder.create(() => tokenOf(0));
  for (let index = 0; index < 30; index += 1) {
    holder.broken.add(index);
    await holder.notify(tokenOf(0));
  }
  t.true((await holder.replyAll()) <= 3 * LOCKS);
  t.deepEqual(holder.lost, [...holder.broken]);
});

test('the client verifies a named lock without waiting for a pass over all locks, and adds no further pass', async (t) => {
  const holder = await Holder.create();
  await holder.notify(UNKNOWN);
  holder.broken.add(3);
  await holder.notify(tokenOf(3));
  t.is(await holder.replyOnce(), LOCKS + 1);
  t.deepEqual(holder.lost, [3]);
  t.is(await holder.replyAll(), 0);
});

test('an unknown token that arrives during a pass over all locks causes another pass', async (t) => {
  const holder = await Holder.create();
  await holder.notify(UNKNOWN);
  await holder.notify(UNKNOWN + 1n);
  await holder.replyOnce();
  holder.broken.add(3);
  await holder.replyAll();
  t.deepEqual(holder.lost, [3]);
});

test('the client finds a broken lock if the token of the notice belongs to another lock that is still held', async (t) => {
  const holder = await Holder.create();
  holder.broken.add(3);
  await holder.notify(tokenOf(7));
  t.is(await holder.replyAll(), LOCKS);
  t.deepEqual(holder.lost, [3]);
});

test('a repeated notice makes the client find the broken locks whose notices were lost', async (t) => {
  for (const isConcurrent of [true, false]) {
    const holder = await Holder.create();
    holder.broken.add(3).add(7);
    await holder.notify(tokenOf(7));
    if (!isConcurrent) await holder.replyAll();
    await holder.notify(tokenOf(7));
    await holder.replyAll();
    t.deepEqual(holder.lost, [3, 7]);
  }
});
