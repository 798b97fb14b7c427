/** Replicas that apply the same entries have the same state, however the entries were delivered (R16, L1, R22). */
import test from 'ava';
import { Prng } from '../../src/base/prng.ts';
import { EPOCH, PartitionWorld } from '../node/support/partition.ts';
import { describeReplica } from '../node/support/replica-content.ts';
import { type GrantName, TestSession } from '../node/support/session.ts';

const SEEDS = 30;
const STEPS = 150;
const KEYS = ['a', 'b', 'n', 'key d', 'e'.repeat(400)];

/** Issues random requests from a few sessions and replicates the entries in random batches. */
class Schedule {
  readonly world: PartitionWorld = new PartitionWorld({ backups: 2 });
  readonly #random: Prng;
  readonly #sessions: TestSession[];
  #upload = 0;
  #epoch = EPOCH;
  epochs = 0;

  constructor(seed: number) {
    this.#random = new Prng(seed);
    this.#sessions = ['x', 'y', 'z'].map((name) => new TestSession(this.world, name, 2000));
    const starts = [0, 2 ** 31 - 20, 2 ** 30];
    for (const [index, session] of this.#sessions.entries()) session.sequence = starts[index] as number;
  }

  #pick<T>(choices: readonly T[]): T {
    return choices[this.#random.below(choices.length)] as T;
  }

  /** Elects a random replica as the primary, even while requests are in flight. The sessions continue on it. */
  #elect(): void {
    this.#epoch += 1 + this.#random.below(3);
    this.world.elect(this.#random.below(3), this.#epoch);
    if (this.#random.below(2) === 0) this.world.settle();
    this.epochs += 1;
  }

  step(): void {
    const { world } = this;
    if (this.#random.below(50) === 0) return this.#elect();
    const session = this.#pick(this.#sessions);
    switch (this.#random.below(12)) {
      case 0:
        return world.send(this.#random.below(2), 1 + this.#random.below(5));
      case 1:
        return world.acknowledge(this.#random.below(2));
      case 2:
        return world.tellCommit(this.#random.below(2));
      case 3:
        for (const name of this.#sessions) if (this.#random.below(10) > 0) world.primary.sessions.renew(name.id);
        return world.pass(this.#random.below(200));
      case 4:
        return this.#ofSession(session);
      default:
        return this.#request(session);
    }
  }

  #ofSession(session: TestSession): void {
    const drawn = this.#random.below(6);
    if (drawn === 0) this.world.primary.sessions.leave(session.id);
    else if (drawn === 1) session.attach();
    else session.cancel(this.#pick(KEYS), Math.max(1, session.sequence - this.#random.below(6)));
  }

  #request(session: TestSession): void {
    const key = this.#pick(KEYS);
    session.lowestUnanswered = Math.max(1, session.sequence - this.#random.below(8));
    const revision = `9.${2 + this.#random.below(this.world.primary.log.next)}`;
    const span = this.#pick([0, 0, 50, 400]);
    switch (this.#random.below(11)) {
      case 0:
        return void session.put(key, `${this.#random.u32()}`, { span });
      case 1:
        return void session.cas(key, this.#pick(['0.0', revision]), 'swapped', { span });
      case 2:
        return void session.del(key, { flags: this.#random.below(2), revision });
      case 3:
        return void session.incr('n', BigInt(this.#random.below(100)) - 50n);
      case 4:
        return this.#putUploaded(session, key);
      case 5:
        return void session.unlockGrant(key, this.#grantOf(key, session));
      case 6:
        return void session.get(key);
      case 7:
        return void session.convert(key, this.#grantOf(key, session), this.#random.below(6), this.#pick([0, 300]));
      default:
        return this.#lock(session, key);
    }
  }

  #putUploaded(session: TestSession, key: string): void {
    this.#upload += 1;
    this.world.uploads.set(this.#upload, new Uint8Array(40_000).fill(this.#upload));
    session.putUploaded(key, this.#upload);
  }

  /** Returns the session's grant of the lock, or another holder's grant if the session has none. */
  #grantOf(key: string, session: TestSession): GrantName {
    const { locks, attachments } = this.world.primary.state;
    const { requests } = locks;
    const bytes = Buffer.from(key);
    const slot = locks.find(bytes, 0, bytes.length);
    if (slot < 0) return { token: '9.3', sequence: 1 };
    const own = attachments.ofSession(session.hex)?.slot;
    let held = locks.firstGranted(slot);
    while (requests.attachment(held) !== own && locks.grantedAfter(held) >= 0) held = locks.grantedAfter(held);
    return {
      token: `${requests.tokenEpoch(held)}.${requests.tokenOperation(held)}`,
      sequence: requests.sequence(held),
    };
  }

  #lock(session: TestSession, key: string): void {
    const waitMs = this.#pick([0, 300, 2 ** 40]);
    const mode = this.#pick([3, 3, 3, 5, 5, 1, 2, 4, 0]);
    const lock = { flow: this.#random.below(4), delayMs: this.#pick([0, 0, 40, 900]), label: this.#pick(['', 'job']) };
    if (this.#random.below(4) === 0) session.lock(key, waitMs);
    else session.share(key, mode, waitMs, { lock });
  }
}

test('replicas end with identical state after random requests, failovers and replication batches', (t) => {
  let locksSeen = 0;
  let epochs = 0;
  for (let seed = 0; seed < SEEDS; seed += 1) {
    const schedule = new Schedule(seed);
    for (let step = 0; step < STEPS; step += 1) schedule.step();
    const { world } = schedule;
    world.settle();
    world.settle();
    const primary = describeReplica(world.primary.state);
    for (const { replica } of world.backups) t.deepEqual(describeReplica(replica.state), primary, `seed ${seed}`);
    locksSeen += world.primary.state.locks.size;
    epochs += schedule.epochs;
  }
  t.true(locksSeen > SEEDS);
  t.true(epochs > SEEDS);
});

test("a backup's state equals the primary's state at the same commit position", (t) => {
  let compared = 0;
  for (let seed = 0; seed < SEEDS / 4; seed += 1) {
    const schedule = new Schedule(seed);
    const { world } = schedule;
    const contents = new Map<number, unknown>();
    const follow = (): void => {
      const { applied, state } = world.primary;
      if (!contents.has(applied)) contents.set(applied, describeReplica(state));
      for (const { replica } of world.backups) {
        const known = contents.get(replica.core.commit);
        if (known === undefined) continue;
        compared += 1;
        t.deepEqual(describeReplica(replica.state), known, `seed ${seed}, ${replica.core.commit} entries`);
      }
    };
    for (let step = 0; step < STEPS; step += 1) {
      schedule.step();
      follow();
    }
  }
  t.true(compared > SEEDS);
});
