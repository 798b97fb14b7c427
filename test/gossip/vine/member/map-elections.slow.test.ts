/** Elections without a cluster, on real gossip members in the simulator. */
import test from 'ava';
import { MapElections } from '../../../../src/gossip/vine/member/map-elections.ts';
import { MemberMap } from '../../../../src/gossip/vine/member/member-map.ts';
import { SharedVine } from '../../../../src/gossip/vine/shared-vine.ts';
import { SimGossip } from '../../../../tools/simulate/gossip/sim-gossip.ts';
import type { SimMember } from '../../../../tools/simulate/gossip/sim-member.ts';

type Three = [SimMember, SimMember, SimMember];

class Voters extends SimGossip {
  readonly told: { member: SimMember; value: unknown }[] = [];
  readonly expired: string[] = [];
  /** Runs in a voter's `quorum` listener. */
  act: (member: SimMember) => unknown = () => undefined;
  /** Returns true to hide the ballots of the writer `origin` from the elections of the member `at`. */
  isLate: (at: SimMember, origin: string) => boolean = () => false;
  readonly #vines = new Map<SimMember, SharedVine>();

  vineOf(member: SimMember): SharedVine {
    const vine = this.#vines.get(member) ?? this.#newVine(member);
    this.#vines.set(member, vine);
    return vine;
  }

  vote(member: SimMember, value: unknown, total = 3, expire = 60_000): void {
    this.vineOf(member).election({ topic: 't', total, expire }).vote('t', value);
  }

  get values(): unknown[] {
    return this.told.map(({ value }) => value);
  }

  #newVine(member: SimMember): SharedVine {
    const { timers, clock } = member.process;
    const map = new MemberMap(timers);
    this.watchers.add({
      changed: (at, change) => at === member && !this.isLate(at, change.origin) && map.changed(change),
    });
    map.attach(member.gossip);
    const elections = new MapElections(map, { clock, timers });
    return new SharedVine({ map, elections, timers, unixMs: () => clock.unixMs() })
      .on('expire', () => this.expired.push(member.name))
      .on('quorum', (_, value) => {
        this.told.push({ member, value });
        return this.act(member);
      });
  }
}

const forEver = (): Promise<never> => new Promise(() => undefined);

test.serial(
  "V24: when all members vote concurrently under packet loss, exactly one voter is notified of the election's result",
  async (t) => {
    for (let seed = 1; seed <= 12; seed += 1) {
      const sim = new Voters({ seed, loss: 0.3 });
      for (const [index, member] of (await sim.grow(5)).entries())
        sim.vote(member, index === 0 ? 'no' : 'yes', 5, 10_000);
      await sim.run(12_000);
      t.deepEqual([sim.values, sim.expired], [['yes'], []], `seed ${seed}`);
      t.not(sim.told[0]?.member.name, 'm1');
    }
  },
);

test.serial(
  "V24: while one voter is still handling an election's result, no second voter is notified of that result",
  async (t) => {
    for (let seed = 1; seed <= 8; seed += 1) {
      const sim = new Voters({ seed });
      sim.act = forEver;
      for (const member of await sim.grow(3)) {
        sim.vote(member, 'yes', 3, 5000);
        await sim.run(1000);
      }
      await sim.run(seed === 1 ? 90_000 : 6000);
      t.deepEqual([sim.values, sim.expired], [['yes'], []], `seed ${seed}`);
    }
  },
);

test.serial(
  "V24: only one voter is notified of an election's result, even if that voter's own vote reaches a peer late",
  async (t) => {
    const sim = new Voters();
    sim.act = forEver;
    const inOrder = (await sim.grow(3)).sort((one, other) => (one.incarnation < other.incarnation ? -1 : 1));
    const [late, acting, between] = inOrder as Three;
    sim.isLate = (at, origin) => at === late && origin === acting.name;
    sim.vineOf(late);
    for (const member of [acting, between, late]) {
      sim.vote(member, 'yes');
      await sim.run(2000);
    }
    t.deepEqual(
      sim.told.map(({ member }) => member.name),
      [acting.name],
    );
  },
);

for (const [title, act, count] of [
  ['a second voter is told the election result if the first dies while handling it', forEver, 2],
  ['no second voter is told the election result if the first dies after handling it', () => undefined, 1],
] as const) {
  test.serial(`V24: ${title}`, async (t) => {
    const sim = new Voters();
    sim.act = act;
    for (const member of await sim.grow(3)) sim.vote(member, 'yes');
    await sim.run(2000);
    sim.told[0]?.member.kill();
    await sim.run(40_000);
    t.is(sim.told.length, count);
  });
}

test.serial('V24: a vote still counts after its voter has shut down', async (t) => {
  const sim = new Voters();
  const end = (member: SimMember): Promise<void> =>
    sim
      .vineOf(member)
      .end()
      .then(() => member.end());
  sim.act = end;
  const [a, ...others] = (await sim.grow(3)) as Three;
  sim.vote(a, 'yes', 5);
  await sim.finish(end(a));
  for (const member of others) sim.vote(member, 'yes', 5);
  await sim.run(70_000);
  t.deepEqual([sim.values, sim.expired], [['yes'], []]);
});

test.serial(
  'V23: an election reaches a result on the majority side of a network partition and expires on the other',
  async (t) => {
    const sim = new Voters();
    const [a, b, c] = (await sim.grow(3)) as Three;
    sim.cut([a]);
    for (const member of [a, b, c]) sim.vote(member, member === a ? 'no' : 'yes');
    await sim.run(61_000);
    t.deepEqual([sim.values, sim.expired], [['yes'], [a.name]]);
  },
);

test.serial('V23: a member that restarts cannot vote a second time', async (t) => {
  const sim = new Voters();
  const [, b] = (await sim.grow(3)) as Three;
  sim.vote(b, 'yes');
  await sim.run(1000);
  sim.vote(sim.restart(b), 'yes');
  await sim.run(61_000);
  t.deepEqual([sim.values, sim.expired], [[], [b.name]]);
});

test.serial(
  'V23: an election ignores further votes once the expected number of voters (`total`) has voted',
  async (t) => {
    const sim = new Voters();
    for (const [index, member] of (await sim.grow(4)).entries()) {
      sim.vote(member, index % 3, 3, 20_000 - index * 2000);
      await sim.run(1000);
    }
    await sim.run(20_000);
    t.deepEqual([sim.values, sim.expired.length], [[], 4]);
  },
);

test.serial("a new member's vote counts even if its clock is a year behind and it has not synced yet", async (t) => {
  const sim = new Voters();
  sim.vote(sim.start(), 'yes');
  await sim.run(1000);
  sim.vote(sim.start({ clockOffsetMs: -365 * 86_400_000 }), 'yes');
  await sim.run(5000);
  t.deepEqual(sim.values, ['yes']);
});

test.serial('an election topic can be reused only after the previous election on it has expired', async (t) => {
  const sim = new Voters();
  const [a, b, c] = (await sim.grow(3)) as Three;
  for (const value of ['first', 'too soon', 'second']) {
    for (const member of [a, b, c]) sim.vote(member, value, 3, 10_000);
    await sim.run(6000);
  }
  t.deepEqual([sim.values, sim.expired], [['first', 'second'], []]);
  a.gossip.set('\0vote/garbage', Uint8Array.of(2, 49));
  c.kill();
  await sim.run(90_000);
  t.deepEqual([a.gossip.size.keys, b.gossip.size.keys], [0, 0]);
});

test.serial('votes for objects that differ only in the order of their properties count as equal', async (t) => {
  const sim = new Voters({ seed: 1 });
  const [first, second, third] = (await sim.grow(3)) as Three;
  sim.vote(first, { id: 1, tag: 'x' });
  sim.vote(second, { tag: 'x', id: 1 });
  sim.vote(third, { id: 2, tag: 'x' });
  await sim.run(5000);
  t.deepEqual(sim.values, [{ id: 1, tag: 'x' }]);
});
