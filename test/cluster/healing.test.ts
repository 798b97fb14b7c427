/** Tests when and how fast the replicas of an absent member move to others, and that no move loses one (H1 to H6). */

import test from 'ava';
import { absenceOf } from '../../src/cluster/absence.ts';
import type { ClusterMap } from '../../src/cluster/cluster-map.ts';
import { electorateOf, isUpDataMember, learnersOf, memberIn } from '../../src/cluster/electorate.ts';
import { Healing, REPLACE_AFTER_MS } from '../../src/cluster/healing.ts';
import { applyCommand } from '../../src/cluster/reducer.ts';
import { PROTOCOL_VERSION } from '../../src/protocol/limits.ts';
import fc from '../helpers/fast-check.ts';
import {
  after,
  down,
  founderOf,
  mapOf,
  mapWith,
  NOW_MS,
  partitionOf,
  placed,
  retarget,
  up,
  withHealth,
} from './support/cluster-maps.ts';

const SECOND = 1_000;
const PARTITIONS = 32;

/** Simulates a cluster under the healing policy, in which copying a replica takes a few seconds. */
class Ward {
  readonly healing = new Healing();
  clusterMap: ClusterMap;
  nowMs = 0;
  /** The highest observed numbers of concurrent copies out of one member and into one member. */
  out = 0;
  into = 0;
  moved = 0;
  readonly #fills = new Map<string, number>();

  constructor(clusterMap: ClusterMap) {
    this.clusterMap = clusterMap;
  }

  do(...commands: Parameters<typeof after>[1][]): void {
    this.clusterMap = after(this.clusterMap, ...commands);
  }

  get unixMs(): number {
    return NOW_MS + this.nowMs;
  }

  /** Runs the policy for `ms`. Copying a replica takes `fillMs`. */
  run(ms: number, fillMs = 2 * SECOND): void {
    for (const endMs = this.nowMs + ms; this.nowMs < endMs; this.nowMs += SECOND) {
      for (const command of this.healing.commands(this.clusterMap, this.nowMs, this.unixMs)) {
        const { clusterMap, refused } = applyCommand(this.clusterMap, command);
        if (refused !== null) throw new Error(refused);
        this.clusterMap = clusterMap;
        this.moved += 1;
      }
      this.#fill(fillMs);
    }
  }

  #fill(fillMs: number): void {
    const out = new Map<number, number>();
    const into = new Map<number, number>();
    for (const [index, partition] of this.clusterMap.partitions.entries()) {
      for (const slot of learnersOf(this.clusterMap, partition)) {
        out.set(partition.primary, (out.get(partition.primary) ?? 0) + 1);
        into.set(slot, (into.get(slot) ?? 0) + 1);
        const key = `${index} ${slot}`;
        const sinceMs = this.#fills.get(key) ?? this.nowMs;
        this.#fills.set(key, sinceMs);
        if (this.nowMs - sinceMs < fillMs) continue;
        const { incarnation } = memberIn(this.clusterMap, slot) as { incarnation: string };
        const { version, epoch, primary: by } = partitionOf(this.clusterMap, index);
        const members = [{ slot, incarnation }];
        this.clusterMap = after(this.clusterMap, { kind: 'expand', partition: index, version, epoch, by, members });
      }
    }
    this.out = Math.max(this.out, ...out.values());
    this.into = Math.max(this.into, ...into.values());
  }

  /** The lowest number of live in-sync replicas that any partition has. */
  get replicas(): number {
    const counts = this.clusterMap.partitions.map(
      ({ isr }) => isr.filter((slot) => isUpDataMember(this.clusterMap, slot)).length,
    );
    return Math.min(...counts);
  }

  keeps(slot: number): boolean {
    return this.clusterMap.partitions.some(({ target }) => target.includes(slot));
  }
}

function ward(members: number, zones: readonly string[] = []): Ward {
  const founders = Array.from({ length: members }, (_, i) => ({ ...founderOf(i + 1), zone: zones[i] ?? '' }));
  return new Ward(mapOf(members, { partitions: PARTITIONS, members: founders }));
}

test('H1, H2: the replicas of a down member move to others only after the --replace-after time', (t) => {
  const five = ward(5);
  five.do(down(4, five.unixMs));
  five.run(REPLACE_AFTER_MS - SECOND);
  t.is(five.moved, 0);
  t.is(five.replicas, 2);
  five.run(3 * REPLACE_AFTER_MS);
  t.is(five.replicas, 3);
  t.false(five.keeps(4));
  const { moved } = five;
  five.run(REPLACE_AFTER_MS);
  t.is(five.moved, moved, 'nothing moves after the healing is complete');
});

test('H4: while the replicas of a down member are rebuilt elsewhere, each member sends at most 2 and receives at most 4 partitions at a time', (t) => {
  const five = ward(5);
  five.do(down(4, five.unixMs));
  five.run(REPLACE_AFTER_MS + 2 * SECOND, 100 * SECOND);
  t.true(five.keeps(4), 'most copies have not started');
  t.true(five.moved > 0 && five.moved <= 8, `${five.moved}`);
  t.true(five.out <= 2 && five.into <= 4, `${five.out} out, ${five.into} into`);
  five.do(up(4, five.unixMs));
  const { moved } = five;
  five.run(REPLACE_AFTER_MS);
  t.is(five.moved, moved, 'nothing moves after the member has returned');
});

test('H2: when a partition has too few live replicas to accept writes, it gets a stand-in long before the --replace-after delay', (t) => {
  const five = ward(5);
  five.do(down(3, five.unixMs), down(4, five.unixMs));
  t.is(five.replicas, 1);
  five.run(SECOND);
  t.is(five.moved, 0);
  five.run(REPLACE_AFTER_MS / 6);
  t.is(five.replicas, 2, 'all partitions accept writes again');
  five.run(4 * REPLACE_AFTER_MS);
  t.is(five.replicas, 3);
});

test('H2: the wait before down members are replaced is ten times as long if their entire zone is down', (t) => {
  const six = ward(6, ['a', 'a', 'b', 'b', 'c', 'c']);
  six.do(down(4, six.unixMs), down(5, six.unixMs));
  six.run(9 * REPLACE_AFTER_MS);
  t.is(six.moved, 0);
  six.run(6 * REPLACE_AFTER_MS);
  t.is(six.replicas, 3);
});

test('H2: a partition that rejects writes gets a new replica after a second, whether or not an entire zone is down', (t) => {
  for (const second of [1, 2]) {
    const four = ward(4, ['a', 'a', 'b', 'b']);
    four.do(down(0, four.unixMs), down(second, four.unixMs));
    four.run(SECOND);
    t.is(four.moved, 0);
    four.run(SECOND);
    t.true(four.moved > 0);
  }
});

test('H4: a member sends up to 8 partitions at a time if they reject writes', (t) => {
  const four = new Ward(mapOf(4, { partitions: PARTITIONS, replicas: 2 }));
  four.do(down(3, four.unixMs));
  four.run(REPLACE_AFTER_MS / 2);
  t.deepEqual([four.out, four.replicas], [8, 2]);
});

test('H2: a new commander does not restart the wait of a partition that a zone outage blocks', (t) => {
  const four = ward(4, ['a', 'a', 'b', 'b']);
  // An earlier outage must not shorten the wait.
  four.do(down(0, four.unixMs), up(0, four.unixMs + 5 * SECOND));
  four.run(10 * SECOND);
  four.do(down(0, four.unixMs), down(1, four.unixMs));
  t.deepEqual(new Healing().commands(four.clusterMap, 0, four.unixMs + SECOND - 1), []);
  t.not(new Healing().commands(four.clusterMap, 0, four.unixMs + SECOND).length, 0);
});

test('H3: a member is replaced if several short outages add up to the --replace-after time', (t) => {
  const five = ward(5);
  for (let round = 0; round < 3; round += 1) {
    five.do(down(4, five.unixMs));
    five.run(REPLACE_AFTER_MS / 2);
    five.do(up(4, five.unixMs));
    five.run(5 * SECOND);
  }
  t.true(five.moved > 0, 'the member is replaced although no single outage lasted a minute');
  const member = memberIn(after(mapOf(3), down(2), up(2, NOW_MS + 20 * SECOND)), 2);
  t.is(member && absenceOf(member, NOW_MS + 20 * SECOND), 20 * SECOND);
  t.is(member && absenceOf(member, NOW_MS + 120 * SECOND), 10 * SECOND);
});

test('H3: a new cluster leader does not replace a down member early, even if its clock is a year ahead', (t) => {
  const five = ward(5);
  five.do(down(4, NOW_MS - 365 * 86_400 * SECOND));
  five.run(REPLACE_AFTER_MS / 6 - SECOND);
  t.is(five.moved, 0);
});

test('H5: the in-sync set is unchanged if a replacement replica fails while it is catching up', (t) => {
  const four = ward(4);
  four.do(down(3, four.unixMs));
  four.run(REPLACE_AFTER_MS + SECOND, 1_000 * SECOND);
  const partition = four.clusterMap.partitions.findIndex((entry) => learnersOf(four.clusterMap, entry).length > 0);
  const before = partitionOf(four.clusterMap, partition);
  const [filled = -1] = learnersOf(four.clusterMap, before);
  four.do(down(filled, four.unixMs));
  const { isr } = partitionOf(four.clusterMap, partition);
  t.deepEqual(isr, before.isr);
});

test('H5: a replica that is being replaced stays in sync if its replacement fails before catching up', (t) => {
  const four = ward(4);
  const { version, target, isr } = partitionOf(four.clusterMap, 0);
  const successor = [0, 1, 2, 3].find((slot) => !target.includes(slot)) as number;
  four.do({ kind: 'retarget', partition: 0, version, target: [...target.slice(0, 2), successor] });
  t.deepEqual(learnersOf(four.clusterMap, partitionOf(four.clusterMap, 0)), [successor]);
  four.do(down(successor, four.unixMs));
  t.deepEqual(partitionOf(four.clusterMap, 0).isr, isr);
});

test('H6: a partition stays under-replicated if no other member can take the replica', (t) => {
  const three = ward(3);
  three.do(down(2, three.unixMs));
  three.run(10 * REPLACE_AFTER_MS);
  t.is(three.moved, 0);
  t.true(three.keeps(2));
});

test('H6: a replacement replica goes to a zone that has no other replica of the partition', (t) => {
  const nine = ward(9, [...'abcabcabc']);
  nine.do(down(8, nine.unixMs));
  nine.run(3 * REPLACE_AFTER_MS);
  t.false(nine.keeps(8));
  for (const { target } of nine.clusterMap.partitions)
    t.deepEqual(target.map((slot) => memberIn(nine.clusterMap, slot)?.zone).sort(), ['a', 'b', 'c']);
});

test('under random member outages, each partition keeps two in-sync replicas and ends up with three', async (t) => {
  const step = fc.record({
    slot: fc.integer({ min: 0, max: 5 }),
    isDown: fc.boolean(),
    ms: fc.integer({ min: 1, max: 90 }),
  });
  await fc.assert(
    fc.property(fc.array(step, { maxLength: 12 }), (steps) => {
      const six = ward(6);
      for (const { slot, isDown, ms } of steps) {
        const downs = six.clusterMap.members.filter((member) => member?.health === 'down').length;
        const isThere = isUpDataMember(six.clusterMap, slot);
        if (isDown && isThere && downs < 1) six.do(down(slot, six.unixMs));
        if (!isDown && !isThere) six.do(up(slot, six.unixMs));
        const held = six.clusterMap.partitions.map((partition) => electorateOf(partition).length);
        six.run(ms * SECOND);
        t.true(six.clusterMap.partitions.every((entry, at) => entry.isr.length >= Math.min(2, held[at] as number)));
      }
      for (const { slot, health } of six.clusterMap.members.filter((member) => member !== null)) {
        if (health === 'down') six.do(up(slot, six.unixMs));
      }
      six.run(10 * REPLACE_AFTER_MS);
      t.is(six.replicas, 3);
    }),
    { numRuns: 30 },
  );
});

test('H15: if a replica is reassigned away from a member that has just recovered, the cluster is marked as needing a rebalance', (t) => {
  const founded = mapOf(4, { partitions: PARTITIONS, clusterVersion: PROTOCOL_VERSION });
  const slot = partitionOf(founded).target[2] as number;
  const back = placed(after(founded, down(slot), up(slot, NOW_MS + REPLACE_AFTER_MS)));
  t.is(back.unplacedSince, 0);
  t.not(after(back, retarget(...[0, 1, 2, 3].filter((other) => other !== slot))).unplacedSince, 0);
});

/** Returns the assignment of a partition on slots 0 to 2 after the members in `lost` have been down for two minutes. */
function targetAfterLoss(zones: string, lastMember: object, lost: number[]): readonly number[] {
  const members = [...zones].map((zone, slot) => ({ ...founderOf(slot + 1), zone }));
  const ward = new Ward(withHealth(mapWith(zones.length, {}, { members }), zones.length - 1, lastMember));
  for (const slot of lost) ward.do(down(slot));
  ward.run(2 * REPLACE_AFTER_MS);
  return partitionOf(ward.clusterMap).target;
}

const FLAPPING = { failuresMs: [NOW_MS, NOW_MS, NOW_MS] };

test('H3: a flapping member gets a replica if the partition would otherwise reject writes', (t) => {
  t.deepEqual(targetAfterLoss('abba', FLAPPING, [1, 2]), [0, 1, 2, 3]);
  t.deepEqual(targetAfterLoss('abba', FLAPPING, [2]), [0, 1, 2]);
});

test('H6: a replica goes to the second zone even if its only member is flapping or set aside', (t) => {
  const aside = { aside: { reason: 'latency', roundTripMs: 80, sinceMs: NOW_MS } };
  for (const sick of [FLAPPING, aside]) {
    t.deepEqual(targetAfterLoss('aabab', sick, [2]), [0, 1, 4]);
    t.deepEqual(targetAfterLoss('abcac', sick, [2]), [0, 1, 3]);
  }
});

test('H33: healing does not repeat its commands while no copy finishes, whichever members are down or set aside', async (t) => {
  const aside = { aside: { reason: 'disk', roundTripMs: 0, sinceMs: NOW_MS } } as const;
  const member = fc.record({ state: fc.constantFrom('up', 'down', 'aside', 'flapping'), isInSync: fc.boolean() });
  await fc.assert(
    fc.property(fc.integer({ min: 2, max: 5 }), fc.array(member, { minLength: 5, maxLength: 5 }), (replicas, drawn) => {
      // The member in slot 0 is the primary, and the last one is a spare.
      const target = Array.from({ length: replicas }, (_, slot) => slot);
      const isr = target.filter((slot) => slot === 0 || drawn[slot - 1]?.isInSync);
      const cluster = new Ward(mapWith(7, { target, isr, primary: 0 }, { replicas }));
      for (const [index, { state }] of drawn.entries()) {
        if (state === 'down') cluster.do(down(index + 1));
        else if (state !== 'up')
          cluster.clusterMap = withHealth(cluster.clusterMap, index + 1, state === 'aside' ? aside : FLAPPING);
      }
      cluster.run(40 * SECOND, Number.POSITIVE_INFINITY);
      t.true(cluster.moved <= replicas, `${cluster.moved} commands`);
    }),
    { numRuns: 1000 },
  );
});
