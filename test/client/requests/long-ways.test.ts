/** L3, L4: tests short leases on a high-latency connection. */
import test from 'ava';
import type { Lock } from '../../../src/client/locks/lock.ts';
import * as op from '../../../src/protocol/opcode.ts';
import { number } from '../../../tools/fuzz/world/frames.ts';
import { A, type Asked, ATTACHMENT, ClientWorld, NOTHING_THERE } from '../support/world.ts';

const STEP_MS = 4;
const SHORT_MS = 100;

interface Answer {
  readonly atMs: number;
  readonly to: Asked;
}

/** A scripted node that replies to every request after `roundTripMs`. */
class FarNode {
  readonly world: ClientWorld;
  readonly #roundTripMs: number;
  readonly #underWay: Answer[] = [];

  constructor(world: ClientWorld, roundTripMs: number) {
    this.world = world;
    this.#roundTripMs = roundTripMs;
  }

  static async at(roundTripMs: number): Promise<FarNode> {
    const world = await ClientWorld.connected({ version: 1, primaries: [0] }, { leaseMs: SHORT_MS });
    return new FarNode(world, roundTripMs);
  }

  async pass(ms: number): Promise<void> {
    for (let passed = 0; passed < ms; passed += STEP_MS) {
      await this.world.pass(STEP_MS);
      const nowMs = this.world.time.monotonicMs();
      for (const to of this.world.end(A).asked()) this.#underWay.push({ atMs: nowMs + this.#roundTripMs, to });
      while ((this.#underWay[0]?.atMs ?? Number.POSITIVE_INFINITY) <= nowMs)
        await this.#answer((this.#underWay.shift() as Answer).to);
    }
  }

  async #answer(asked: Asked): Promise<void> {
    const node = this.world.end(A);
    if (asked.opcode === 'KEEP') return node.kept(asked, [0], []);
    if (asked.opcode === 'LCKK') return node.say(op.LKDK, asked.messageId, number(8, ATTACHMENT + 5n), NOTHING_THERE);
    return node.done(asked, ATTACHMENT);
  }
}

test('a lock with a 100 ms lease can be acquired and renewed when the round-trip time is 80 ms', async (t) => {
  const node = await FarNode.at(80);
  let lock: Lock | null = null;
  void node.world.client.lock('job').then((taken) => {
    lock = taken;
  });
  await node.pass(200);
  const held = lock as Lock | null;
  t.true(held?.held);
  await node.pass(2000);
  t.true(held?.held);
  t.false(held?.signal.aborted);
});

test('lock() fails and suggests a higher leaseMs if the round-trip time exceeds the lease', async (t) => {
  const node = await FarNode.at(120);
  const refused = t.throwsAsync(node.world.client.lock('job'), { code: 'KV_LOCK_LOST' });
  await node.pass(500);
  const { message } = (await refused) as Error;
  t.is(
    message,
    "the lock on 'job' was granted after its lease of 100 ms had expired; if the round trip to its node is slow, increase leaseMs",
  );
});
