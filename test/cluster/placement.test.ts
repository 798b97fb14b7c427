import test from 'ava';
import { AssertionError } from '../../src/base/assert.ts';
import { type Placement, place } from '../../src/cluster/placement.ts';
import fc from '../helpers/fast-check.ts';

function membersOf(count: number, name = 'node'): string[] {
  return Array.from({ length: count }, (_, i) => `${name}-${i + 1}`);
}

/** Counts, for each member, the partitions in which it has a replica index that `counted` accepts. */
function loads(placement: Placement, counted: (place: number) => boolean): number[] {
  const load = placement.members.map(() => 0);
  for (const replicas of placement.replicas) {
    for (const [at, member] of replicas.entries()) if (counted(at)) load[member] = (load[member] as number) + 1;
  }
  return load;
}

/** For each partition the ids of its members, primary first. */
function byId(placement: Placement): string[][] {
  return placement.replicas.map((replicas) => replicas.map((member) => placement.members[member] as string));
}

const memberLists = fc.uniqueArray(fc.string({ maxLength: 24 }), { minLength: 1, maxLength: 20, size: 'max' });
const partitionCounts = fc.constantFrom(1, 16, 256, 1_024);
const replicaCounts = fc.integer({ min: 1, max: 5 });

test('each partition is placed on as many distinct members as it has replicas, or on all if there are fewer', async (t) => {
  await fc.assert(
    fc.property(memberLists, partitionCounts, replicaCounts, (members, partitions, replicas) => {
      const placement = place(members, partitions, replicas);
      const expected = Math.min(replicas, members.length);
      t.is(placement.replicas.length, partitions);
      t.true(placement.replicas.every((kept) => kept.length === expected && new Set(kept).size === expected));
      t.deepEqual(placement.members, [...members].sort());
    }),
  );
});

test('no member gets more than its rounded-up share of the replicas or of the primaries', async (t) => {
  await fc.assert(
    fc.property(memberLists, partitionCounts, replicaCounts, (members, partitions, replicas) => {
      const placement = place(members, partitions, replicas);
      const each = Math.min(replicas, members.length);
      t.true(Math.max(...loads(placement, () => true)) <= Math.ceil((partitions * each) / members.length));
      t.true(Math.max(...loads(placement, (at) => at === 0)) <= Math.ceil(partitions / members.length));
    }),
  );
});

test('placement does not depend on the order in which the members are listed', async (t) => {
  const shuffled = memberLists.chain((members) =>
    fc.tuple(fc.constant(members), fc.shuffledSubarray(members, { minLength: members.length })),
  );
  await fc.assert(
    fc.property(shuffled, fc.constantFrom(16, 256), replicaCounts, ([members, others], partitions, replicas) => {
      t.deepEqual(place(others, partitions, replicas), place(members, partitions, replicas));
    }),
  );
});

test('the placement matches recorded values, because nodes of different versions must agree on it', (t) => {
  const members = [1, 2, 3, 4, 5].map((host) => `127.0.0.${host}:6234`);
  t.deepEqual(place(members, 8, 3).replicas, [
    [1, 0, 4],
    [4, 1, 0],
    [4, 0, 3],
    [1, 4, 0],
    [3, 1, 2],
    [2, 0, 3],
    [3, 1, 2],
    [2, 4, 3],
  ]);
});

/** Counts the replicas on members that did not have the partition before. */
function copied(before: Placement, after: Placement): number {
  const old = byId(before);
  return byId(after).reduce((sum, kept, p) => sum + kept.filter((id) => !old[p]?.includes(id)).length, 0);
}

/** Counts the partitions whose primary has changed. */
function movedPrimaries(before: Placement, after: Placement): number {
  const old = byId(before);
  return byId(after).filter((kept, p) => kept[0] !== old[p]?.[0]).length;
}

function without(members: readonly string[], left: string): string[] {
  return members.filter((member) => member !== left);
}

for (const { from, partitions, replicas, timesMost } of [
  { from: 4, partitions: 256, replicas: 3, timesMost: 1.1 },
  { from: 5, partitions: 256, replicas: 3, timesMost: 1.25 },
  { from: 8, partitions: 256, replicas: 3, timesMost: 1.4 },
  { from: 12, partitions: 256, replicas: 3, timesMost: 1.5 },
  { from: 20, partitions: 1_024, replicas: 3, timesMost: 1.5 },
  { from: 5, partitions: 1_024, replicas: 1, timesMost: 1.25 },
]) {
  test(`when 1 of ${from} members is removed, at most ${timesMost} times as many replicas are copied as it held (${partitions} partitions, ${replicas} replicas)`, (t) => {
    const members = membersOf(from);
    const before = place(members, partitions, replicas);
    const keptByOne = (partitions * replicas) / from;
    for (const left of members) {
      const count = copied(before, place(without(members, left), partitions, replicas));
      t.true(count >= Math.floor(keptByOne) - 1, `without ${left}: ${count} copies, it kept ${keptByOne}`);
      t.true(count <= timesMost * Math.ceil(keptByOne), `without ${left}: ${count} copies, it kept ${keptByOne}`);
    }
  });
}

test('removing a member changes the primary of only a few partitions besides those for which that member was primary', (t) => {
  const members = membersOf(5);
  const before = place(members, 256, 3);
  for (const left of members) {
    const count = movedPrimaries(before, place(without(members, left), 256, 3));
    // The member has at most 52 primaries, and less than a tenth of the others may move.
    t.true(count <= 52 + 20, `without ${left}: ${count}`);
  }
});

test('removing a member copies nothing if every member has every partition', (t) => {
  const members = membersOf(3);
  const before = place(members, 256, 3);
  for (const left of members) t.is(copied(before, place(without(members, left), 256, 3)), 0);
});

test('with two replicas, the backups of each primary are spread over all other members', (t) => {
  const placement = place(membersOf(5), 1_024, 2);
  for (const dead of placement.members.keys()) {
    const heirs = placement.replicas.filter((kept) => kept[0] === dead).map((kept) => kept[1]);
    for (const heir of placement.members.keys()) {
      if (heir === dead) continue;
      const count = heirs.filter((each) => each === heir).length;
      t.true(count >= 25 && count <= 80, `${heir} would take ${count} of ${heirs.length}`);
    }
  }
});

test('place() throws an AssertionError for no or duplicate members, or zero partitions or replicas', (t) => {
  const one = 'a';
  const bug = { instanceOf: AssertionError };
  t.throws(() => place([], 16, 1), bug);
  t.throws(() => place([one, one], 16, 1), bug);
  t.throws(() => place([one], 0, 1), bug);
  t.throws(() => place([one], 16, 0), bug);
});
