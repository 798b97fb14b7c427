/** Tests `keyval cluster …` against fake nodes that only serve a cluster map. */

import test, { type ExecutionContext } from 'ava';
import { membersText } from '../../../src/cli/cluster/members.ts';
import { partitionsText } from '../../../src/cli/cluster/partitions.ts';
import { longestLog } from '../../../src/cli/cluster/recover.ts';
import { parseSettingChange, settingsText, warningText } from '../../../src/cli/cluster/settings.ts';
import { bestView, statusText } from '../../../src/cli/cluster/status.ts';
import { handOver, handOversText } from '../../../src/cli/cluster/transfer.ts';
import { program } from '../../../src/cli/program.ts';
import type { ClusterAdmin } from '../../../src/client/admin/cluster-admin.ts';
import { type ClusterMap, NO_MEMBER } from '../../../src/cluster/cluster-map.ts';
import { KeyvalError } from '../../../src/errors.ts';
import type { ClusterSummary } from '../../../src/protocol/cluster-facts.ts';
import { PROTOCOL_VERSION } from '../../../src/protocol/limits.ts';
import { mapOf, withMember, withPartition } from '../../helpers/cluster-maps.ts';
import { connect } from '../../helpers/connect.ts';
import { MapNode } from '../../helpers/map-node.ts';
import { keyval, startKeyval } from '../../helpers/processes.ts';

function hosts(port: number): [string, string, string] {
  return [`127.0.0.1:${port}`, `127.0.0.2:${port}`, `127.0.0.3:${port}`];
}

/** Starts fake nodes that share a cluster map. */
function nodes(t: ExecutionContext, addresses: readonly string[], clusterMap: ClusterMap | null): Promise<MapNode[]> {
  return Promise.all(addresses.map((address) => MapNode.on(t, address, clusterMap)));
}

async function adminOf(t: ExecutionContext, addresses: readonly string[], timeoutMs = 30_000): Promise<ClusterAdmin> {
  const client = await connect(addresses, { timeoutMs });
  t.teardown(() => client.close());
  return client.admin();
}

/** Records a primary transfer in the cluster map of every node. */
function handsOver(all: readonly MapNode[], partition: number, to: number): null {
  for (const node of all) node.clusterMap = withPartition(node.clusterMap as ClusterMap, partition, { primary: to });
  return null;
}

test.serial(
  '`cluster status` and `cluster transfer` exit with 5 if a partition has too few in-sync replicas',
  async (t) => {
    const addresses = hosts(21_900);
    const [first, second, third] = addresses;
    let clusterMap = mapOf({ addresses, partitions: 8 });
    for (let at = 0; at < 8; at += 1) clusterMap = withPartition(clusterMap, at, { primary: 0, isr: [0, 1, 2] });
    const all = await nodes(t, addresses, withPartition(clusterMap, 5, { isr: [0] }));
    (all[0] as MapNode).handOver = (partition, to): string | null =>
      partition === 6 ? 'another is under way' : handsOver(all, partition, to);
    const endpoints = addresses.join();
    const status = await keyval(t, endpoints, ['cluster', 'status', '--output', 'json']);
    t.deepEqual([status.code, status.stderr], [5, '']);
    const shown = JSON.parse(status.stdout);
    t.like(shown, { commander: first, cluster: { canLose: 0, goesOnWithout: 0, partitions: { ok: 7, belowMin: 1 } } });
    const seen = shown.nodes.map(({ endpoint }: { endpoint: string }) => endpoint);
    t.deepEqual(seen.sort(), [...addresses]);
    const transfer = await keyval(t, endpoints, ['cluster', 'transfer', '--all-from', first]);
    t.deepEqual([transfer.code, transfer.stderr], [5, '']);
    t.deepEqual(transfer.stdout.trimEnd().split('\n'), [
      `moved 6 partitions: 4 to ${second}, 2 to ${third}`,
      'partition 5: no other in-sync replica is up',
      'partition 6: partition 6 cannot be handed over now: another is under way',
    ]);
  },
);

test('cluster status suggests `keyval cluster recover` if the cluster has no Raft leader', async (t) => {
  const addresses = hosts(21_911);
  await nodes(t, addresses, mapOf({ addresses }));
  const views = await (await adminOf(t, addresses)).views();
  const leaderless = views.map((view) =>
    'answer' in view ? { ...view, answer: { ...view.answer, node: { ...view.answer.node, commander: '' } } } : view,
  );
  const text = statusText(leaderless);
  t.regex(text, /\nno commander: .*keyval cluster recover if they are permanently lost\nlast known state:\nvoters /);
  t.notRegex(text, /can lose/);
});

test('cluster status of a healthy cluster prints a summary and one row per node', async (t) => {
  const addresses = hosts(21_901);
  await nodes(t, addresses, mapOf({ addresses }));
  const admin = await adminOf(t, addresses);
  const [headline, rows, rest] = statusText(await admin.views()).split('\n\n');
  t.deepEqual(headline?.split('\n'), [
    'cluster keyval (c1u573r), created 2023-11-14T22:13:20Z, cluster map version 1',
    'commander 127.0.0.1:21901',
    `voters ${addresses.join(', ')}`,
    '3 members: 3 up',
    '4 partitions: 4 ok (3 replicas, min 2)',
    'can lose 1 node and stay available, 2 without losing a key',
  ]);
  const lines = (rows ?? '').split('\n');
  t.regex(lines[0] ?? '', /^NODE +STATE +RAFT +TERM +LOG +MAP +COMMANDER +DIRECTORY$/);
  t.true(
    lines.some((line) => /^127\.0\.0\.2:21901 +member +follower +3 +42 +1 +127.* +\/var\/lib\/keyval$/.test(line)),
  );
  t.is(lines.length, 4);
  t.is(rest, undefined);
});

test('cluster status of a degraded cluster lists the down nodes and under-replicated partitions', async (t) => {
  const addresses = hosts(21_902);
  let clusterMap = withMember(mapOf({ addresses }), 2, { health: 'down' });
  clusterMap = withPartition(clusterMap, 0, { primary: NO_MEMBER });
  clusterMap = withPartition(clusterMap, 1, { isr: [0, 1] });
  const [first, second] = (await nodes(t, addresses.slice(0, 2), clusterMap)) as [MapNode, MapNode];
  second.control = { leader: '' };
  first.control = { waitsFor: 'its copies' };
  const text = statusText(await (await adminOf(t, addresses.slice(0, 2), 3000)).views());
  t.regex(text, /\ncommander 127\.0\.0\.1:21902\n/);
  t.regex(text, /\n3 members: 2 up, 1 down\n/);
  t.regex(text, /\n4 partitions: 2 ok, 1 under-replicated, 1 without primary \(3 replicas, min 2\)\n/);
  t.regex(text, /\n127\.0\.0\.3:21902 +silent +- /);
  t.regex(text, /\n127\.0\.0\.3:21902 does not reply: KV_\w+: /);
  t.regex(text, /\n127\.0\.0\.1:21902 is member: it waits for its copies\n/);
});

test('cluster status shows what a node is waiting for while the cluster has not formed yet', async (t) => {
  const [address] = hosts(21_903);
  const [node] = (await nodes(t, [address], null)) as [MapNode];
  node.control = { waitsFor: 'promises of 127.0.0.2:21903' };
  const text = statusText(await (await adminOf(t, [address])).views());
  t.regex(text, /^no cluster yet: 127\.0\.0\.1:21903 is founding, waits for promises of 127\.0\.0\.2:21903\n/);
});

test('`cluster members` prints a table of the nodes, and `cluster partitions` a filterable table of partitions', async (t) => {
  const addresses = hosts(21_904);
  const lost = { sinceMs: 1_700_000_001_000, keepers: addresses.slice(1), waitMs: 0 };
  const witnesses = addresses.slice(2);
  let clusterMap = withPartition(mapOf({ addresses, witnesses }), 3, { primary: NO_MEMBER, isr: [], lost });
  clusterMap = withMember(clusterMap, 0, { zone: 'eu' });
  await nodes(t, addresses, clusterMap);
  const admin = await adminOf(t, addresses);
  const members = membersText((await admin.members()).members);
  t.regex(members, /^SLOT +ADDRESS +ZONE +ROLE +HEALTH +RAFT +PRIMARIES +IN SYNC +LEARNING +INCARNATION\n/);
  t.regex(members, /\n0 +127\.0\.0\.1:21904 +eu +data +up +commander +\d+ +3 +\d+ +0000000000000001\n/);
  t.regex(members, /\n2 +127\.0\.0\.3:21904 +- +witness +up +voter +- +- +- +0000000000000003$/);
  const rowsOf = (text: string): string[] => text.split('\n').filter((line) => /^\d/.test(line));
  const all = partitionsText(await admin.partitions());
  t.regex(all, /^PARTITION +STATE +EPOCH +VERSION +PRIMARY +IN SYNC +ELIGIBLE +TARGET\n/);
  t.is(rowsOf(all).length, 4);
  const gone = partitionsText(await admin.partitions({ lost: true }));
  t.regex(rowsOf(gone).join(), /^3 +lost +\d+ +\d+ +- +- +- +127\S+ 127\S+$/);
  const keepers = '127.0.0.2:21904, 127.0.0.3:21904';
  t.true(gone.endsWith(`\npartition 3: all replicas were lost at 2023-11-14T22:13:21Z; it was hosted on ${keepers}`));
  t.is(partitionsText(await admin.partitions({ of: addresses[2] })), 'no partitions match');
  await t.throwsAsync(admin.partitions({ of: '127.0.0.9:1' }), {
    code: 'KV_USAGE',
    message: `127.0.0.9:1 is not a member of the cluster; the members are ${addresses.join(', ')}`,
  });
});

test("`cluster transfer` asks a partition's primary to hand over to another node, and waits for the handover", async (t) => {
  const addresses = hosts(21_905);
  const [, second, third] = addresses;
  const clusterMap = withPartition(mapOf({ addresses }), 2, { primary: 1, isr: [0, 1, 2] });
  const all = await nodes(t, addresses, clusterMap);
  for (const node of all) node.handOver = (partition, to): null => handsOver(all, partition, to);
  const requestTransfer = { what: { partition: 2 }, to: third };
  const outcomes = await handOver(await adminOf(t, addresses), requestTransfer, 30_000);
  t.is(handOversText(outcomes), `partition 2 moved from ${second} to ${third}`);
  t.deepEqual(
    all.map(({ transfers }) => transfers),
    [[], [[2, 2]], []],
  );
});

test('cluster transfer reports the reason when moving a primary times out or cannot start', async (t) => {
  const addresses = hosts(21_906);
  const [first, second] = addresses;
  const clusterMap = withPartition(mapOf({ addresses }), 0, { primary: 0, isr: [0, 1, 2], target: [0, 1, 2] });
  const all = await nodes(t, addresses, clusterMap);
  const admin = await adminOf(t, addresses);
  const outcomes = await handOver(admin, { what: { partition: 0 }, to: undefined }, 1);
  t.deepEqual(outcomes, [
    { partition: 0, from: first, to: second, moved: false, reason: 'the transfer did not finish in time' },
  ]);
  t.is(handOversText(outcomes), 'moved 0 partitions\npartition 0: the transfer did not finish in time');
  for (const node of all) node.handOver = (): string => 'it is leaving';
  await t.throwsAsync(handOver(admin, { what: { partition: 0 }, to: second }, 1), {
    code: 'KV_NO_QUORUM',
    message: 'partition 0 cannot be handed over now: it is leaving',
  });
  t.is(handOversText([]), 'nothing to move: the node is not the primary of any partition');
});

test('cluster recover picks the node with the most up-to-date Raft log', async (t) => {
  const addresses = hosts(21_907);
  const clusterMap = mapOf({ addresses });
  const all = (await nodes(t, addresses, clusterMap)) as [MapNode, MapNode, MapNode];
  const [first, second] = all;
  const recovered: string[] = [];
  for (const node of all) {
    node.control = {
      leader: '',
      lastIndex: node === second ? 50 : 99,
      lastTerm: node === second ? 4 : 3,
      directory: node === all[2] ? '' : '/state',
    };
    node.recover = (isTrial): string | null => {
      if (!isTrial) recovered.push(node.address);
      return node === first ? 'not this one' : null;
    };
  }
  const admin = await adminOf(t, addresses);
  const chosen = longestLog(await admin.views());
  t.is(chosen, second.address);
  /** Simulates that the other nodes were restarted with empty data directories. */
  const alone = (node: MapNode): void => {
    for (const one of all) one.clusterMap = one === node ? clusterMap : null;
  };
  const answers = `${first.address}, ${all[2].address} are still reachable; permanently stop every other member of the cluster first`;
  t.like(await admin.recover(chosen, true), { obstacle: answers, isBegun: false });
  const refused = await keyval(t, addresses.join(), ['cluster', 'recover', chosen, '--yes']);
  t.deepEqual(
    [refused.code, refused.stderr],
    [5, `keyval: KV_NO_QUORUM: the cluster cannot be recovered by force: ${answers}\n`],
  );
  alone(second);
  t.like(await admin.recover(chosen, true), { obstacle: null, isBegun: false });
  alone(first);
  t.like(await admin.recover(first.address, true), { obstacle: 'not this one', isBegun: false });
  alone(second);
  t.deepEqual(recovered, []);
  t.true((await admin.recover(chosen, false)).isBegun);
  t.deepEqual(recovered, [chosen]);
  alone(first);
  await t.throwsAsync(admin.recover(first.address, false), {
    message: 'the cluster cannot be recovered by force: not this one',
  });
  await t.throwsAsync(admin.recover('127.0.0.9:1', true), { message: '127.0.0.9:1 is not a node of the cluster' });
  t.throws(() => longestLog([]), { message: /^no reachable node has cluster state on disk/ });
});

test('cluster settings shows and changes settings, and accepts their names in any letter case', async (t) => {
  const addresses = hosts(21_913);
  const clusterMap = mapOf({ addresses, min: 0 });
  await nodes(t, addresses.slice(0, 1), clusterMap);
  const admin = await adminOf(t, addresses.slice(0, 1));
  const summary = async (): Promise<ClusterSummary> => bestView(await admin.views())?.cluster as ClusterSummary;
  const before = await summary();
  t.regex(settingsText(before), /min +2 +derived from the number of members\non-loss +stop +set explicitly/);
  const delays = ['2M', 'Immediate', 'auto'].map((value) => parseSettingChange(`store-merge=${value}`).storeMergeMs);
  t.deepEqual(delays, [120_000, 0, 30_000]);
  t.throws(() => parseSettingChange('store-merge=120'), { code: 'KV_USAGE', message: /from 1s to 5m/ });
  await admin.changeSettings(parseSettingChange('MIN = 1'));
  const after = await summary();
  t.like(after.settings, { min: 1, asked: ['min', 'on-loss'] });
  t.regex(
    settingsText(after),
    /\nprimaries +together *\nreplicas +3 .*\nttl-downtime +count *\neviction +none *\nstore-merge +30s *\nslow-nodes +set-aside *\npartitions +4 /,
  );
  await admin.changeSettings(parseSettingChange('Primaries=SPREAD'));
  t.is((await summary()).settings.primaries, 'spread');
  t.notRegex(statusText(await admin.views()), /ttl-downtime/);
  await admin.changeSettings(parseSettingChange('ttl-downtime=pause'));
  t.is((await summary()).settings.ttlDowntime, 'pause');
  t.regex(statusText(await admin.views()), /TTLs are paused while the cluster is down/);
  await admin.changeSettings(parseSettingChange('eviction=ttl'));
  t.regex(statusText(await admin.views()), /evicted near the memory limit \(eviction=ttl\)/);
  t.regex(
    warningText(before, after),
    /^min is lower than before \(2\): an acknowledged write .* lost if one node fails\.$/,
  );
  t.is(warningText(after, before), '');
  await t.throwsAsync(admin.changeSettings({ min: 4 }), {
    code: 'KV_USAGE',
    message: /min must not exceed replicas \(3\)/,
  });
});

test('cluster status during an upgrade names the node that still runs the old protocol version', async (t) => {
  const addresses = hosts(21_916);
  const all = await nodes(t, addresses, mapOf({ addresses }));
  for (const node of all) if (node !== all[1]) node.protocolVersion = PROTOCOL_VERSION + 1;
  const admin = await adminOf(t, addresses);
  t.regex(
    statusText(await admin.views()),
    new RegExp(
      `uses protocol version ${PROTOCOL_VERSION} until 127.0.0.2:21916 is upgraded,\\s+then ${PROTOCOL_VERSION + 1}`,
    ),
  );
});

const mistakes: readonly (readonly [readonly string[], string])[] = [
  [['statsu'], "unknown action 'statsu'; did you mean status?"],
  [
    ['burn'],
    "unknown action 'burn'; expected one of status, members, partitions, transfer, settings, remove, replace, load, recover",
  ],
  [['status', 'x'], "unexpected argument 'x'; usage: keyval cluster status"],
  [['members', '--lost'], '--lost applies to cluster partitions, not to cluster members'],
  [['partitions', '--to', 'a'], '--to applies to cluster transfer, not to cluster partitions'],
  [['transfer', '--yes', '1'], '--yes applies to cluster remove, not to cluster transfer'],
  [
    ['transfer'],
    'pass either PARTITION or --all-from ADDRESS; usage: keyval cluster transfer PARTITION [--to ADDRESS]',
  ],
  [
    ['settings', 'max=2'],
    "invalid setting 'max=2'; expected NAME=VALUE with one of these names: min (a positive integer or auto), on-loss (stop, empty, load or auto), replace-after (a duration of at least 1s, or auto), primaries (together or spread), replicas (a positive integer), ttl-downtime (count or pause), eviction (none, lru or ttl), store-merge (size, a duration from 1s to 5m, immediate or auto), slow-nodes (set-aside, warn or ignore)",
  ],
  [['settings', 'primaries=alone'], "primaries must be together or spread, got 'alone'"],
  [['remove'], 'missing ADDRESS; usage: keyval cluster remove ADDRESS'],
  [['remove', 'a:1', '--yes'], '--yes requires --lost'],
  [
    ['remove', 'a:1', 'b:1'],
    "unexpected argument 'b:1'; usage: keyval cluster remove ADDRESS [--lost [--yes]] [--keep] [--force]",
  ],
  [['replace', 'a:1'], 'missing OLD or NEW; usage: keyval cluster replace OLD NEW'],
  [['settings', 'replace-after=1'], "replace-after must be a duration of at least 1s, or auto, got '1'"],
  [['settings', 'min=none'], "min must be a positive integer or auto, got 'none'"],
  [['transfer', 'one'], "PARTITION must be a partition number from `keyval cluster partitions`, got 'one'"],
];
for (const [args, message] of mistakes) {
  test(`invalid arguments fail with KV_USAGE before connecting: cluster ${args.join(' ')}`, async (t) => {
    const started = program(['cluster', ...args, '--endpoints', '127.0.0.1:21949']);
    await t.throwsAsync(started, { instanceOf: KeyvalError, code: 'KV_USAGE', message });
  });
}

const facts = {
  ...{
    address: '',
    id: '1',
    incarnation: '1',
    version: '0',
    protocol: PROTOCOL_VERSION,
    pid: 1,
    uptimeMs: 1000,
    cpuMicros: 1,
  },
  memory: { usedBytes: 1, maxBytes: 0, residentBytes: 1 },
  ...{ heldKeys: 0, clients: 1 },
  workers: { threads: 0, threadsMax: 0, tasks: 0, failed: 0, inline: 0, queued: 0, refused: 0 },
  ...{ keptIn: 'memory', keys: 0, locks: 0, waiters: 0, sessions: 0, connections: 1, connectionBytes: 0 },
  ...{ partitions: { total: 4, primary: 4, backup: 0, serving: 4 }, obstacle: null, peers: [] },
};

test.serial('keyval status shows the Raft leader and how many node failures the cluster tolerates', async (t) => {
  const [address] = hosts(21_908);
  const [node] = (await nodes(t, [address], mapOf({ addresses: [address] }))) as [MapNode];
  node.facts = facts;
  const { stdout } = await keyval(t, address, ['status']);
  t.deepEqual(stdout.split('\n').slice(0, 2), [
    'cluster keyval: 1 node, 1 up; 4 of 4 partitions accept writes',
    `commander ${address}; add two nodes for high availability`,
  ]);
  node.isOld = true;
  const old = await keyval(t, address, ['status', '--output', 'json']);
  t.like(JSON.parse(old.stdout), { commander: null, canLose: null, goesOnWithout: null });
  await t.throwsAsync((await adminOf(t, [address])).members(), { code: 'KV_UNKNOWN_OPCODE' });
});

test('`cluster remove` and `cluster replace` start moving the partitions off a node', async (t) => {
  const addresses = [1, 2, 3, 4].map((host) => `127.0.0.${host}:21951`);
  const [first = '', second = '', third = '', fourth = ''] = addresses;
  const node = await MapNode.on(t, first, mapOf({ addresses }));
  const begun = await keyval(t, first, ['cluster', 'remove', second, '--timeout', '3s']);
  t.is(begun.code, 5);
  t.regex(
    begun.stdout,
    /^127\.0\.0\.2:21951 is being removed in the background: \d+ partitions still have to be copied\n$/,
  );
  t.is(node.clusterMap?.members[1]?.drainTo, NO_MEMBER);
  t.is((await keyval(t, first, ['cluster', 'remove', second, '--keep'])).stdout, `${second} stays in the cluster\n`);
  t.is(node.clusterMap?.members[1]?.drainTo, null);
  await keyval(t, first, ['cluster', 'replace', third, fourth, '--timeout', '3s']);
  t.is(node.clusterMap?.members[2]?.drainTo, 3);
  const unknown = await keyval(t, first, ['cluster', 'remove', '127.0.0.9:1']);
  t.is(unknown.code, 2);
  t.regex(unknown.stderr, /127\.0\.0\.9:1 is not a member of the cluster; the members are 127\.0\.0\.1:21951, /);
  const isUp = await keyval(t, first, ['cluster', 'remove', fourth, '--lost']);
  t.is(isUp.code, 2);
  t.regex(isUp.stderr, /only a member that is down can be removed with --lost/);
});

test('cluster commands accept a node address without the default port and in any letter case', async (t) => {
  const entry = '127.0.0.1:21957';
  const addresses = [entry, '127.0.0.2:21957', '127.77.0.3:6234', 'localhost:21958'];
  const node = await MapNode.on(t, entry, mapOf({ addresses }));
  // Without direct routing, the command cannot reach a developer's node that listens on port 6234.
  const cluster = (...args: string[]) => keyval(t, entry, ['cluster', ...args, '--direct-routing', 'off']);
  const partitions = await cluster('partitions', '--of', '127.77.0.3');
  t.is(partitions.code, 0, partitions.stderr);
  t.is(partitions.stdout, (await cluster('partitions', '--of', '127.77.0.3:6234')).stdout);
  const transfer = await cluster('transfer', '--all-from', '127.77.0.3', '--to', '127.77.0.3');
  t.regex(transfer.stderr, /--to is the same node as --all-from/);
  const replace = startKeyval(t, entry, [
    'cluster',
    'replace',
    '127.77.0.3',
    'LocalHost:21958',
    '--direct-routing',
    'off',
  ]);
  await replace.printed(/^127\.77\.0\.3:6234 is being removed/);
  replace.child.kill('SIGKILL');
  await replace.ended;
  t.is(node.clusterMap?.members[2]?.drainTo, 3);
  t.is((await cluster('remove', '127.77.0.3', '--keep')).stdout, '127.77.0.3:6234 stays in the cluster\n');
  t.is(node.clusterMap?.members[2]?.drainTo, null);
});
