/** Chooses the Raft voters and learners, one change at a time. */

import test from 'ava';
import { NEVER_ABSENT } from '../../../src/cluster/absence.ts';
import { type ClusterMap, type MapMember, NO_MEMBER } from '../../../src/cluster/cluster-map.ts';
import { type MembershipView, nextChange } from '../../../src/node/control/membership.ts';
import { PROTOCOL_VERSION } from '../../../src/protocol/limits.ts';

interface Case {
  readonly voters: readonly number[];
  readonly learners?: readonly number[];
  /** The member IDs in the cluster map. A negative ID is down, and IDs from 100 are witnesses. */
  readonly clusterMap: readonly number[];
  readonly askingForVotes?: readonly number[];
  readonly silent?: readonly number[];
  /** Members in `away` have been down long enough to lose their vote. Members in `lost` are not expected back. */
  readonly away?: readonly number[];
  readonly lost?: readonly number[];
  /** Removed by an operator. */
  readonly leaving?: readonly number[];
  readonly standby?: number;
  /** The zone of each slot, as one letter. */
  readonly zones?: string;
}

function memberOf(number: number, slot: number): MapMember {
  const id = Math.abs(number);
  return {
    slot,
    id,
    incarnation: '00'.repeat(8),
    former: '',
    address: `n${id}:1`,
    zone: '',
    role: id >= 100 ? 'witness' : 'data',
    ...NEVER_ABSENT,
    joinedAt: id,
    health: number < 0 ? 'down' : 'up',
    failuresMs: [],
    protocolVersion: PROTOCOL_VERSION,
  };
}

function changeOf(given: Case): string {
  const {
    voters,
    learners = [],
    clusterMap,
    askingForVotes = [],
    silent = [],
    away = [],
    lost = [],
    leaving = [],
  } = given;
  const drained = (member: MapMember): MapMember =>
    leaving.includes(member.id) ? { ...member, drainTo: NO_MEMBER } : member;
  const view: MembershipView = {
    self: 1,
    configuration: { voters, learners },
    clusterMap: {
      members: clusterMap
        .map(memberOf)
        .map(drained)
        .map((member) => (member.id === given.standby ? { ...member, role: 'standby' } : member))
        .map((member) => ({ ...member, zone: given.zones?.[member.slot] ?? '' })),
    } as unknown as ClusterMap,
    isHeard: (id) => !silent.includes(id),
    isAway: (id) => away.includes(id) || lost.includes(id),
    isLost: (id) => lost.includes(id),
    isReadyToVote: (id) => askingForVotes.includes(id),
  };
  const change = nextChange(view);
  return change === null ? 'none' : `${change.kind} ${change.id}`;
}

test('a member that is missing from the Raft configuration is added as a learner', (t) => {
  t.is(changeOf({ voters: [1, 2, 3], clusterMap: [1, 2, 3, 4] }), 'add-learner 4');
  t.is(changeOf({ voters: [1, 2, 3], learners: [4], clusterMap: [1, 2, 3, 4] }), 'none');
});

test('members that have left the cluster are removed from Raft in order: learners, other voters, the leader', (t) => {
  t.is(changeOf({ voters: [1, 2, 3], learners: [4], clusterMap: [1, 2] }), 'remove 4');
  t.is(changeOf({ voters: [1, 2, 3], clusterMap: [2] }), 'remove 3');
  t.is(changeOf({ voters: [1, 2], clusterMap: [2] }), 'remove 1');
});

test('a voter is not removed if the remaining voters would lack a responsive majority', (t) => {
  t.is(changeOf({ voters: [1, 2, 3], clusterMap: [1, 2], silent: [2] }), 'none');
  t.is(changeOf({ voters: [1, 2, 3], clusterMap: [1, 2], silent: [3] }), 'remove 3');
});

test('a standby member is promoted after the data members, so that the number of voters is odd', (t) => {
  const given = { clusterMap: [1, 2, 3], askingForVotes: [2, 3], standby: 2 };
  t.is(changeOf({ ...given, voters: [1], learners: [2, 3] }), 'add-voter 3');
  t.is(changeOf({ ...given, voters: [1, 3], learners: [2] }), 'add-voter 2');
});

test('learners are promoted only if that can result in an odd number of voters', (t) => {
  t.is(changeOf({ voters: [1], learners: [2], clusterMap: [1, 2], askingForVotes: [2] }), 'none');
  t.is(changeOf({ voters: [1], learners: [2, 3], clusterMap: [1, 2, 3], askingForVotes: [2, 3] }), 'add-voter 2');
  t.is(changeOf({ voters: [1, 2], learners: [3], clusterMap: [1, 2, 3], askingForVotes: [3] }), 'add-voter 3');
  t.is(changeOf({ voters: [1, 2], learners: [3], clusterMap: [1, 2, 3], askingForVotes: [] }), 'none');
  t.is(changeOf({ voters: [1, 2, 3], learners: [4], clusterMap: [1, 2, 3, 4], askingForVotes: [4] }), 'none');
  const five = { learners: [4, 5], clusterMap: [1, 2, 3, 4, 5], askingForVotes: [4, 5] };
  t.is(changeOf({ voters: [1, 2, 3], ...five }), 'add-voter 4');
  t.is(changeOf({ voters: [1, 2, 3], ...five, clusterMap: [1, 2, 3, 4, -5] }), 'none');
});

test('a learner that is down or unresponsive is not promoted', (t) => {
  t.is(changeOf({ voters: [1, 2], learners: [3], clusterMap: [1, 2, -3], askingForVotes: [3] }), 'none');
  t.is(changeOf({ voters: [1, 2], learners: [3], clusterMap: [1, 2, 3], askingForVotes: [3], silent: [3] }), 'none');
});

test('a witness (vote-only node) becomes a voter even if that makes the number of voters even', (t) => {
  t.is(
    changeOf({ voters: [1, 2, 3], learners: [100], clusterMap: [1, 2, 3, 100], askingForVotes: [100] }),
    'add-voter 100',
  );
  const seven = [1, 2, 3, 4, 5, 6, 7];
  t.is(changeOf({ voters: seven, learners: [100], clusterMap: [...seven, 100], askingForVotes: [100] }), 'none');
});

test('H14: when a Raft voter has been down for a long time, it loses its vote first, and only then is a learner promoted to replace it', (t) => {
  const five = { voters: [1, 2, 3], clusterMap: [1, 2, -3, 4], silent: [3], learners: [4], askingForVotes: [4] };
  t.is(changeOf(five), 'none');
  t.is(changeOf({ ...five, away: [3] }), 'remove 3');
  const without = { voters: [1, 2], learners: [4], clusterMap: [1, 2, -3, 4], askingForVotes: [4], silent: [3] };
  t.is(changeOf({ ...without, away: [3] }), 'add-learner 3');
  t.is(changeOf({ ...without, learners: [3, 4], away: [3] }), 'add-voter 4');
});

test('H10: a voter that an operator is decommissioning is removed from Raft only once a learner can replace it', (t) => {
  const four = { voters: [1, 2, 3], clusterMap: [1, 2, 3, 4], learners: [4], leaving: [3] };
  t.is(changeOf(four), 'none');
  t.is(changeOf({ ...four, askingForVotes: [4] }), 'remove 3');
  t.is(changeOf({ ...four, leaving: [1], askingForVotes: [4] }), 'none', 'the leader hands over first');
});

test('H14: a permanently failed voter without a replacement is removed only if at least three voters remain', (t) => {
  const five = { voters: [1, 2, 3, 4, 5], clusterMap: [1, 2, 3, -4, 5], silent: [4] };
  t.is(changeOf({ ...five, away: [4] }), 'none');
  t.is(changeOf({ ...five, lost: [4] }), 'remove 4');
  t.is(changeOf({ voters: [1, 2, 3], clusterMap: [1, 2, -3], silent: [3], lost: [3] }), 'none');
});

test('H14: no voter is removed unless a majority of the remaining voters is reachable', (t) => {
  const three = { voters: [1, 2, 3], clusterMap: [1, -2, -3, 4], silent: [2, 3], learners: [4], askingForVotes: [4] };
  t.is(changeOf({ ...three, lost: [2, 3] }), 'none');
});

/** Returns the zones of the voters after all changes. Initially, the first `count` members vote. */
function votingZones(zones: string, count: number, silent: readonly number[] = []): string {
  const all = [...zones].map((_, slot) => slot + 1);
  let voters = all.slice(0, count);
  for (let step = 0; step < 20; step += 1) {
    const learners = all.filter((id) => !voters.includes(id));
    const [kind, id] = changeOf({ voters, learners, clusterMap: all, askingForVotes: learners, zones, silent }).split(
      ' ',
    );
    if (kind === 'none')
      return voters
        .map((one) => zones[one - 1])
        .sort()
        .join('');
    voters = kind === 'remove' ? voters.filter((one) => one !== Number(id)) : [...voters, Number(id)];
  }
  return 'no end';
}

test('H15: voters are spread over three zones so that no zone has a majority', (t) => {
  t.is(votingZones('aabc', 3), 'abc');
  t.is(votingZones('aaabc', 3), 'abc');
  t.is(votingZones('aaabc', 5), 'abc');
  t.is(votingZones('aaabbbccc', 3), 'aabbc');
  t.is(votingZones('aaaaabb', 5), 'aaabb');
  t.is(votingZones('aab', 1), 'aab');
  t.is(votingZones('aabc', 3, [3]), 'aab', 'no vote moves while a voter is silent');
});

test('H14: if a silent voter blocks the removal of one that has left the map, a learner is promoted before either goes', (t) => {
  const given = { clusterMap: [1, -2, 4], askingForVotes: [4], silent: [2], away: [2] };
  t.is(changeOf({ ...given, voters: [1, 2, 3], learners: [4] }), 'add-voter 4');
  t.is(changeOf({ ...given, voters: [1, 2, 3, 4] }), 'remove 3');
});
