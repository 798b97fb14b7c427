/** Operator requests that read or change the cluster map. */

import test from 'ava';
import { type ClusterMap, NO_MEMBER } from '../../../src/cluster/cluster-map.ts';
import { KeyvalError } from '../../../src/errors.ts';
import { type Right, User } from '../../../src/node/access/user.ts';
import {
  type ClusterHost,
  handleClusterRequest,
  PARTITIONS_PER_REPLY,
  requestOf,
} from '../../../src/node/admin/cluster-requests.ts';
import { authorize } from '../../../src/node/admin/command-rights.ts';
import type { ControlStatus } from '../../../src/node/control/host.ts';
import { Erasure } from '../../../src/node/durable/erasure.ts';
import type {
  ClusterRequest,
  ClusterSummary,
  MembersAnswer,
  PartitionsAnswer,
  StatusAnswer,
} from '../../../src/protocol/cluster-facts.ts';
import { PROTOCOL_VERSION } from '../../../src/protocol/limits.ts';
import { controlOf, mapOf, withMember, withPartition } from '../../helpers/cluster-maps.ts';
import fc from '../../helpers/fast-check.ts';

const addresses = ['10.0.0.1:6234', '10.0.0.2:6234', '10.0.0.3:6234'];
const three = mapOf({ addresses });

type Extras = Partial<Omit<ClusterHost, 'clusterMap'>> & { readonly control?: Partial<ControlStatus> };

function hostOf(clusterMap: ClusterMap | null, { control = {}, ...rest }: Extras = {}): ClusterHost {
  const controlStatus = (): ControlStatus => controlOf(clusterMap, control);
  const acts = { propose: () => undefined, requestTransfer: () => null, recover: () => null };
  const context = { ports: { clock: { unixMs: () => 1_790_000_000_000 } } };
  return {
    context,
    address: '10.0.0.2:6234',
    protocolVersion: PROTOCOL_VERSION,
    clusterMap,
    controlStatus,
    ...acts,
    ...rest,
  };
}

function ask<T>(clusterMap: ClusterMap | null, request: ClusterRequest, extras?: Extras): T {
  return handleClusterRequest(hostOf(clusterMap, extras), request) as T;
}

function summaryOf(clusterMap: ClusterMap, extras?: Extras): ClusterSummary {
  return ask<StatusAnswer>(clusterMap, { command: 'status' }, extras).cluster as ClusterSummary;
}

/** Returns the code and message of the error that `act` throws. */
function refusal(act: () => unknown): string {
  try {
    act();
    return 'nothing';
  } catch (error) {
    return error instanceof KeyvalError ? `${error.code}: ${error.message}` : String(error);
  }
}

test('status reports the node, members, partitions and settings of a healthy cluster', (t) => {
  const { node, cluster } = ask<StatusAnswer>(three, { command: 'status' });
  t.like(node, { address: '10.0.0.2:6234', state: 'member', role: 'follower', term: 3, commander: '10.0.0.1:6234' });
  t.like(cluster, {
    id: 'c1u573r',
    name: 'keyval',
    foundedAtMs: 1_700_000_000_000,
    voters: addresses,
    members: { total: 3, up: 3, down: 0, leaving: 0, witnesses: 0 },
    partitions: { total: 4, ok: 4, incomplete: 0, belowMin: 0, withoutPrimary: 0, lost: 0 },
    settings: { replicas: 3, min: 2, maxLeaseMs: 60_000, onLoss: 'stop' },
    canLose: 2,
    goesOnWithout: 1,
  });
});

test('status counts each partition in one health category only, the most severe one that applies', (t) => {
  let clusterMap = mapOf({ addresses, partitions: 8 });
  clusterMap = withPartition(clusterMap, 1, { isr: [0, 1] });
  clusterMap = withPartition(clusterMap, 2, { isr: [0], eligible: [1] });
  clusterMap = withPartition(clusterMap, 3, { primary: NO_MEMBER });
  const lost = { sinceMs: 5, keepers: addresses, waitMs: 0 };
  clusterMap = withPartition(clusterMap, 4, { primary: NO_MEMBER, isr: [], lost });
  const { partitions, canLose, goesOnWithout } = summaryOf(clusterMap);
  t.deepEqual(partitions, { total: 8, ok: 4, incomplete: 1, belowMin: 1, withoutPrimary: 1, lost: 1, copying: 3 });
  t.is(canLose, 0);
  t.is(goesOnWithout, 0);
});

test('the number of node failures that the status says a cluster can tolerate depends on both its Raft voters and its partition replicas', (t) => {
  t.is(summaryOf(withMember(three, 2, { health: 'down' })).goesOnWithout, 0, 'two of three voters are the majority');
  const five = mapOf({ addresses: [...addresses, '10.0.0.4:6234', '10.0.0.5:6234'], replicas: 5, min: 2 });
  t.is(summaryOf(five).goesOnWithout, 1, 'three vote');
  const voters = five.members.map((member) => member?.address ?? '');
  t.is(summaryOf(five, { control: { voters } }).goesOnWithout, 2, 'five vote: two can go');
  t.is(summaryOf(mapOf({ addresses: ['10.0.0.1:6234'] })).goesOnWithout, 0);
  t.is(summaryOf(mapOf({ addresses, witnesses: ['10.0.0.3:6234'] })).goesOnWithout, 0, 'min is 2 of two keepers');
});

test('before bootstrap, status shows no cluster and other requests fail with KV_NO_QUORUM', (t) => {
  const control = { waitsFor: 'promises of 10.0.0.3:6234' };
  const { node, cluster } = ask<StatusAnswer>(null, { command: 'status' }, { control });
  t.is(cluster, null);
  t.like(node, { state: 'founding', waitsFor: 'promises of 10.0.0.3:6234', commander: '' });
  for (const request of [
    { command: 'members' },
    { command: 'partitions', from: 0 },
    { command: 'transfer', partition: 0 },
  ] as const)
    t.is(
      refusal(() => ask(null, request, { control })),
      'KV_NO_QUORUM: 10.0.0.2:6234 has not joined a cluster yet (founding): it is waiting for promises of 10.0.0.3:6234',
    );
});

test('members are listed oldest first, with their replica counts and Raft roles', (t) => {
  let clusterMap = withMember(three, 0, { joinedAt: 90, zone: 'eu' });
  clusterMap = withPartition(clusterMap, 0, { primary: 1, isr: [1, 2], target: [0, 1, 2] });
  const { members } = ask<MembersAnswer>(
    clusterMap,
    { command: 'members' },
    { control: { voters: addresses.slice(0, 2) } },
  );
  t.deepEqual(
    members.map(({ slot }) => slot),
    [1, 2, 0],
  );
  t.like(members[2], {
    address: addresses[0] as string,
    zone: 'eu',
    isCommander: true,
    isVoter: true,
    replicas: 3,
    learning: 1,
  });
  t.like(members[1], { isCommander: false, isVoter: false, replicas: 4, learning: 0, incarnation: '0000000000000003' });
  t.is(
    members.reduce((sum, { primaries }) => sum + primaries, 0),
    4,
  );
});

test("the partition list can show only one node's partitions, or only those that lost their data", (t) => {
  const lost = { sinceMs: 5, keepers: addresses.slice(1), waitMs: 9 };
  let clusterMap = mapOf({ addresses, replicas: 1, min: 1, partitions: 8 });
  clusterMap = withPartition(clusterMap, 3, { primary: NO_MEMBER, isr: [], lost });
  const all = ask<PartitionsAnswer>(clusterMap, { command: 'partitions', from: 0 });
  t.deepEqual([all.partitions.length, all.next, all.bookVersion], [8, null, clusterMap.version]);
  t.like(all.partitions[3], {
    partition: 3,
    state: 'lost',
    primary: null,
    lost: { sinceMs: 5, keepers: addresses.slice(1) },
  });
  const gone = ask<PartitionsAnswer>(clusterMap, { command: 'partitions', from: 0, lost: true });
  t.deepEqual(
    gone.partitions.map(({ partition }) => partition),
    [3],
  );
  const of = addresses[0] as string;
  const kept = ask<PartitionsAnswer>(clusterMap, { command: 'partitions', from: 0, of }).partitions;
  t.true(kept.length > 0 && kept.length < 8);
  t.true(kept.every(({ target }) => target.includes(of)));
  t.is(
    refusal(() => ask(clusterMap, { command: 'partitions', from: 0, of: '10.0.0.9:6234' })),
    `KV_USAGE: 10.0.0.9:6234 is not a member of the cluster; the members are ${addresses.join(', ')}`,
  );
});

test('a long partition list is paged, and each partition appears exactly once', (t) => {
  const partitions = PARTITIONS_PER_REPLY * 4;
  const clusterMap = mapOf({ addresses, partitions });
  const seen: number[] = [];
  for (let from: number | null = 0; from !== null;) {
    const answer: PartitionsAnswer = ask(clusterMap, { command: 'partitions', from });
    t.true(JSON.stringify(answer).length < 2 ** 21, 'below the length of a frame');
    seen.push(...answer.partitions.map(({ partition }) => partition));
    from = answer.next;
  }
  t.deepEqual(
    seen,
    Array.from({ length: partitions }, (_, index) => index),
  );
  t.deepEqual(ask<PartitionsAnswer>(clusterMap, { command: 'partitions', from: 2 ** 40 }).partitions, []);
});

test('R17: a request to move a primary is accepted only if the destination node is up and in sync', (t) => {
  const asked: (readonly [number, number])[] = [];
  const requestTransfer = (partition: number, to: number): null => {
    asked.push([partition, to]);
    return null;
  };
  const clusterMap = withPartition(three, 1, { primary: 0, isr: [0, 1, 2], target: [0, 2, 1] });
  const to = (address?: string, other: ClusterMap = clusterMap): unknown =>
    ask(
      other,
      { command: 'transfer', partition: 1, ...(address === undefined ? {} : { to: address }) },
      { requestTransfer },
    );
  t.deepEqual(to('10.0.0.2:6234'), { partition: 1, from: addresses[0], to: addresses[1] });
  t.deepEqual(
    to(),
    { partition: 1, from: addresses[0], to: addresses[2] },
    'the default target is the next replica in the placement',
  );
  t.deepEqual(to(undefined, withMember(clusterMap, 2, { health: 'down' })), {
    partition: 1,
    from: addresses[0],
    to: addresses[1],
  });
  t.deepEqual(asked, [
    [1, 1],
    [1, 2],
    [1, 1],
  ]);
  const cannot = 'KV_NO_QUORUM: partition 1 cannot be handed over now:';
  for (const [act, message] of [
    [() => to(addresses[0]), `KV_USAGE: ${addresses[0]} is already primary of partition 1`],
    [() => to('10.0.0.9:6234'), /^KV_USAGE: 10\.0\.0\.9:6234 is not a member/],
    [() => to(addresses[2], withPartition(clusterMap, 1, { isr: [0, 1] })), `${cannot} ${addresses[2]} is not in sync`],
    [() => to(addresses[2], withMember(clusterMap, 2, { health: 'leaving' })), `${cannot} ${addresses[2]} is not up`],
    [() => to(undefined, withPartition(clusterMap, 1, { isr: [0] })), `${cannot} no other in-sync replica is up`],
    [
      () => to(undefined, withPartition(clusterMap, 1, { primary: NO_MEMBER })),
      `${cannot} it currently has no primary`,
    ],
    [
      () => ask(clusterMap, { command: 'transfer', partition: 4 }),
      'KV_USAGE: there is no partition 4; valid partitions are 0 to 3',
    ],
    [
      () => ask(clusterMap, { command: 'transfer', partition: 1 }, { requestTransfer: () => 'another is under way' }),
      `${cannot} another is under way`,
    ],
  ] as const) {
    const said = refusal(act);
    if (typeof message === 'string') t.is(said, message);
    else t.regex(said, message);
  }
  t.is(asked.length, 3, 'an impossible transfer is not requested');
});

test('R9: forced recovery is rejected if the cluster has a Raft leader or the node has no state directory', (t) => {
  let recoveries = 0;
  const recover = (isTrial: boolean): null => {
    if (!isTrial) recoveries += 1;
    return null;
  };
  const act = (isTrial: boolean, extras: Extras): unknown => ask(three, { command: 'reform', isTrial }, extras);
  t.regex(
    refusal(() => act(false, { recover })),
    /^KV_USAGE: the cluster has a commander, 10\.0\.0\.1:6234, .*nothing needs to be recovered$/,
  );
  t.regex(
    refusal(() => act(false, { recover, control: { leader: '', directory: '' } })),
    /^KV_USAGE: 10\.0\.0\.2:6234 has no state directory/,
  );
  const control = { leader: '' };
  t.like(act(true, { recover, control }), { isBegun: false, obstacle: null });
  const wait = 'ask again in 9 s';
  t.like(act(true, { recover: () => wait, control }), { isBegun: false, obstacle: wait });
  t.is(recoveries, 0);
  const { steps, isBegun } = act(false, { recover, control }) as { steps: string[]; isBegun: boolean };
  t.true(isBegun);
  t.is(recoveries, 1);
  t.regex(steps.join('\n'), /10\.0\.0\.2:6234 becomes the only voter of cluster keyval \(c1u573r\)/);
  t.regex(steps.join('\n'), /other voters \(10\.0\.0\.1:6234, 10\.0\.0\.3:6234\) must be stopped permanently/);
  t.is(
    refusal(() => act(false, { recover: () => 'it is still joining', control })),
    'KV_NO_QUORUM: the cluster cannot be recovered by force: it is still joining',
  );
});

function body(document: unknown): Uint8Array {
  return new TextEncoder().encode(typeof document === 'string' ? document : JSON.stringify(document));
}

test('valid cluster admin requests are parsed with their fields intact, and unknown fields are ignored', (t) => {
  const requests: readonly ClusterRequest[] = [
    { command: 'status' },
    { command: 'members' },
    { command: 'partitions', from: 0 },
    { command: 'partitions', from: 7, of: 'a:1', lost: true },
    { command: 'transfer', partition: 3 },
    { command: 'transfer', partition: 3, to: 'a:1' },
    { command: 'reform', isTrial: false },
  ];
  for (const request of requests) t.deepEqual(requestOf(body({ ...request, later: 1 })), request);
});

test('a malformed cluster request fails with KV_BAD_REQUEST', async (t) => {
  const bad = [
    ...['', '{', 'null', '[]', '7', '"status"', '{}', '\u0000'],
    ...[{ command: 'stop' }, { command: null }, { command: 'partitions' }, { command: 'partitions', from: -1 }],
    ...[{ command: 'partitions', from: 0.5 }, { command: 'partitions', from: 0, of: 1 }, { command: 'transfer' }],
    ...[{ command: 'transfer', partition: '1' }, { command: 'transfer', partition: 1, to: {} }, { command: 'reform' }],
    ...[
      { command: 'status', filler: 'x'.repeat(5000) },
      { command: 'partitions', from: 0, lost: 'yes' },
    ],
  ];
  for (const document of bad)
    t.regex(
      refusal(() => requestOf(body(document))),
      /^KV_BAD_REQUEST: /,
      JSON.stringify(document),
    );
  t.regex(
    refusal(() => requestOf(Uint8Array.of(0xff, 0xfe))),
    /^KV_BAD_REQUEST: /,
  );
  await fc.assert(
    fc.property(fc.oneof(fc.json(), fc.string()), (text) => {
      t.regex(
        refusal(() => requestOf(body(text))),
        /^(KV_BAD_REQUEST: |nothing$)/,
      );
    }),
  );
});

test('a settings change is rejected if a value is out of range or the cluster version has yet to be raised', (t) => {
  const extras = { propose: () => t.fail() };
  for (const change of [{ replicas: 0 }, { replicas: 8 }, { replaceAfterMs: 2 ** 32 }]) {
    t.throws(() => ask(three, { command: 'settings', ...change }, extras), { code: 'KV_USAGE' });
  }
  const older = { ...three, settings: { ...three.settings, clusterVersion: 2 } };
  t.throws(() => ask(older, { command: 'settings', replicas: 2 }, extras), { code: 'KV_NO_QUORUM' });
  t.throws(() => ask(older, { command: 'remove', address: '10.0.0.1:6234' }, extras), { code: 'KV_NO_QUORUM' });
});

test('H15: status names a zone whose loss would leave the voters without a majority', (t) => {
  const criticalOf = (zones: string): unknown =>
    summaryOf([...zones].reduce((clusterMap, zone, slot) => withMember(clusterMap, slot, { zone }), three))
      .criticalZones;
  t.deepEqual(['aab', 'abc', 'aaa'].map(criticalOf), [['a'], [], []]);
});

test('S41: a node proposes one erasure a second for users who may write, any number for an admin, and none for others', (t) => {
  const clusterMap = { ...three, settings: { ...three.settings, clusterVersion: PROTOCOL_VERSION } };
  const context = { nowMs: 0 };
  const tokens: unknown[] = [];
  const erasure = new Erasure(context as never, null as never);
  const host = hostOf(clusterMap, { erasure, propose: (one) => void tokens.push('token' in one && one.token) });
  const request = (token: number, ...rights: Right[]): void => {
    const user = new User('user', Object.fromEntries(rights.map((right) => [right, [right === 'admin' ? '' : 'a/']])));
    handleClusterRequest(host, authorize(user, { command: 'erase', token }), user);
  };
  t.throws(() => request(1, 'read'), { code: 'KV_FORBIDDEN' });
  for (const token of [2, 3]) request(token, 'write');
  for (const token of [4, 5]) request(token, 'write', 'admin');
  context.nowMs += 1000;
  request(6, 'write');
  t.deepEqual(tokens, [2, 4, 5, 6]);
});

test('a trial of raise-epochs, which is not audited, proposes nothing', (t) => {
  const clusterMap = { ...three, settings: { ...three.settings, clusterVersion: PROTOCOL_VERSION } };
  for (const isTrial of [true, false]) {
    const proposals: unknown[] = [];
    const request = { command: 'raise-epochs', above: 0, isAboveClock: true, isTrial } as const;
    t.like(ask(clusterMap, request, { propose: (one) => void proposals.push(one) }), { isDone: false });
    t.is(proposals.length, isTrial ? 0 : 1);
  }
});

test('Q16: a restricted user marks and sees only purges of its own keys, at a limited rate and time', (t) => {
  const hex = (text: string): string => Buffer.from(text).toString('hex');
  const untilMs = Number.MAX_SAFE_INTEGER;
  const policies = [{ prefix: 'c/', history: 1, historyTtlMs: 1000, historySinceMs: 0 }];
  const purges = ['c/', 'c/a/k\0', 'c/b/k\0'].map((name, at) => ({ name: hex(name), scope: '', untilMs: at }));
  const clusterMap = { ...three, policies, purges, settings: { ...three.settings, clusterVersion: PROTOCOL_VERSION } };
  const proposals: unknown[] = [];
  const host = hostOf(clusterMap, {
    context: { ports: { clock: { unixMs: () => 1 } } },
    erasure: new Erasure({ nowMs: 0 } as never, null as never),
    propose: (one) => void proposals.push(one),
  });
  const user = new User('user', { read: ['c/a/'], write: ['c/a/'] });
  const purge = (name: string) =>
    handleClusterRequest(host, authorize(user, { command: 'purge', name: hex(name), untilMs }), user);
  for (const name of ['c/', 'c/b/k\0', 'c/a\0']) t.throws(() => purge(name), { code: 'KV_FORBIDDEN' });
  for (const name of [`c/a/${'x'.repeat(1000)}\0`, 'c/a/too-soon\0']) purge(name);
  t.deepEqual(proposals, [
    { kind: 'purge', name: hex(`c/a/${'x'.repeat(252)}`), scope: hex('c/a/'), untilMs: 120_000, nowMs: 1 },
  ]);
  const purgesOf = (name: string) => handleClusterRequest(host, { command: 'policies', purgesOf: hex(name) }, user);
  t.like(purgesOf('c/a/'), { purges: { length: 2, 0: { name: hex('c/') }, 1: { name: hex('c/a/k\0') } } });
  for (const name of ['c/', 'c/b/k\0']) t.like(purgesOf(name), { purges: { length: 0 } });
});
