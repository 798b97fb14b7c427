/** R9: while a restarted cluster grants no locks, `lock` waits and `tryLock` fails with the reason. */

import test from 'ava';
import { codes } from '../../../src/errors.ts';
import { tooEarlyText } from '../../../src/protocol/error-texts.ts';
import * as op from '../../../src/protocol/opcode.ts';
import { WRITE_SPAN } from '../../../src/protocol/write.ts';
import { number } from '../../../tools/fuzz/world/frames.ts';
import { A, type Asked, ATTACHMENT, ClientWorld, NOTHING_THERE, writeIn } from '../support/world.ts';

const WHY = /^no lock is granted for another \d+ s .*--new/;
const STEP_MS = 100;

/** A scripted node that grants locks only from `fromMs` on, by the client's clock. */
class YoungNode {
  readonly world: ClientWorld;
  readonly fromMs: number;
  readonly locks: Asked[] = [];

  private constructor(world: ClientWorld, forMs: number) {
    this.world = world;
    this.fromMs = world.time.monotonicMs() + forMs;
  }

  static async granting(forMs: number): Promise<YoungNode> {
    const world = await ClientWorld.connected({ version: 1, primaries: [0] });
    await world.attach(A, 'anything');
    return new YoungNode(world, forMs);
  }

  async pass(ms: number): Promise<void> {
    for (let passed = 0; passed < ms; passed += STEP_MS) {
      await this.answer();
      await this.world.pass(STEP_MS);
    }
    await this.answer();
  }

  async answer(): Promise<void> {
    await this.world.rest();
    const node = this.world.end(A);
    for (const asked of node.asked()) {
      if (asked.opcode === 'KEEP') await node.kept(asked, [0], []);
      else if (asked.opcode === 'LCKK') await this.#lock(asked);
      else await node.done(asked, ATTACHMENT);
    }
  }

  #lock(asked: Asked): Promise<void> {
    this.locks.push(asked);
    const node = this.world.end(A);
    const leftMs = this.fromMs - this.world.time.monotonicMs();
    if (leftMs <= 0) return node.say(op.LKDK, asked.messageId, number(8, ATTACHMENT + 5n), NOTHING_THERE);
    return node.say(op.FAIL, asked.messageId, number(2, codes.KV_NO_QUORUM.wire), tooEarlyText(leftMs));
  }
}

const spanOf = ({ body }: Asked): number => body.readUIntBE(WRITE_SPAN, 6);

test('lock() sends only a few retries while it waits for a restarted cluster to grant locks again', async (t) => {
  const node = await YoungNode.granting(45_300);
  const lock = node.world.client.lock('first', { waitMs: 60_000 });
  const soon = node.world.client.lock('second', async ({ held }) => held);
  await node.pass(45_000);
  t.true(node.locks.length <= 6, `${node.locks.length} requests`);
  await node.pass(1000);
  t.true((await lock).held);
  t.true(await soon);
  const [first, ...later] = node.locks.filter((asked) => spanOf(asked) <= 60_000) as [Asked, ...Asked[]];
  t.is(spanOf(first), 60_000);
  const last = later.at(-1) as Asked;
  t.true(spanOf(last) > 14_000 && spanOf(last) < 15_000, 'the retry carries the remaining wait time');
  t.true(writeIn(last).lowestUnanswered > writeIn(first).sequence, 'later writes do not wait for the rejected request');
});

test('tryLock() fails with an explanation while a restarted cluster does not grant locks yet', async (t) => {
  const node = await YoungNode.granting(60_000);
  const { client } = node.world;
  const tried = t.throwsAsync(client.tryLock('a'), { code: 'KV_NO_QUORUM', message: WHY });
  const once = t.throwsAsync(client.lock('b', { waitMs: 0 }), { code: 'KV_NO_QUORUM', message: WHY });
  await node.answer();
  await Promise.all([tried, once]);
  t.is(node.locks.length, 2);
  const waited = t.throwsAsync(client.lock(['c', 'd'], { waitMs: 7000 }), { code: 'KV_NO_QUORUM', message: WHY });
  await node.pass(6900);
  t.is(node.locks.length, 3);
  await node.pass(200);
  await waited;
});

test('an abort or close() ends a lock() call that is waiting for a restarted cluster to grant locks again', async (t) => {
  const node = await YoungNode.granting(60_000);
  const { client } = node.world;
  const stop = new AbortController();
  const aborted = t.throwsAsync(client.lock('a', { signal: stop.signal }), { code: 'KV_ABORTED' });
  const closed = t.throwsAsync(client.lock('b'), { code: 'KV_CLOSED' });
  await node.pass(1000);
  stop.abort();
  await aborted;
  void client.close();
  await closed;
  await node.pass(70_000);
  t.is(node.locks.length, 2);
});
