/** Tests rolling upgrades: the cluster version increases only when every member supports the new version. */

import { createHash } from 'node:crypto';
import { readFileSync } from 'node:fs';
import test from 'ava';
import { type Bootstrap, bootstrapMap } from '../../src/cluster/bootstrap-map.ts';
import type { ClusterMap } from '../../src/cluster/cluster-map.ts';
import { decodeCommand, decodeMap, encodeCommand, encodeMap } from '../../src/cluster/cluster-map-codec.ts';
import type { Command, UpgradeCommand } from '../../src/cluster/commands.ts';
import { lossPolicyOf, minOf, wantedMin } from '../../src/cluster/electorate.ts';
import type { Observation, OwnOptions } from '../../src/cluster/failure-detector.ts';
import { applyCommand } from '../../src/cluster/reducer.ts';
import { upgradeOf } from '../../src/cluster/upgrade.ts';
import { GUARDED_UPGRADE_VERSION, HEALING_VERSION, SETTINGS_VERSION } from '../../src/cluster/versions.ts';
import { PROTOCOL_VERSION } from '../../src/protocol/limits.ts';
import {
  after,
  down,
  expand,
  founderOf,
  join,
  mapOf,
  mapWith,
  memberOfSlot,
  NOW_MS,
  partitionOf,
  placed,
  restart,
  retarget,
  shrink,
  up,
} from './support/cluster-maps.ts';

const usual: OwnOptions = { protocolVersion: PROTOCOL_VERSION, min: null, onLoss: null };

/** Returns a cluster map as nodes of version 1 bootstrap it. */
function formerMap(count: number, options: Parameters<typeof mapOf>[1] = {}): ClusterMap {
  const members = Array.from({ length: count }, (_, index) => ({ ...founderOf(index + 1), protocolVersion: 1 }));
  return mapOf(count, { clusterVersion: 1, members, ...options });
}

/** Returns the observation of a commander in slot 0, to which the members have reported these protocol versions. */
function seen(clusterMap: ClusterMap, versions: readonly number[], own: OwnOptions = usual): Observation {
  const members = versions.map((protocolVersion, slot) => {
    const incarnation = clusterMap.members[slot]?.incarnation ?? null;
    return { heardMs: 0, isStalled: false, incarnation, protocolVersion };
  });
  return { nowMs: 0, unixMs: NOW_MS, own, self: 0, members };
}

function upgraded(clusterMap: ClusterMap, own: OwnOptions = usual): ClusterMap {
  const [command] = upgradeOf(
    clusterMap,
    seen(
      clusterMap,
      clusterMap.members.map(() => own.protocolVersion),
      own,
    ),
  );
  return after(clusterMap, command as Command);
}

test('replaying recorded protocol version 1 commands produces the recorded cluster map', (t) => {
  const url = new URL('./golden/version-1.json', import.meta.url);
  const golden = JSON.parse(readFileSync(url, 'utf8')) as { first: string; commands: string[]; last: string };
  const bytesOf = (text: string): Uint8Array => new TextEncoder().encode(text);
  const first = decodeMap(bytesOf(golden.first)) as ClusterMap;
  const last = golden.commands.reduce(
    (clusterMap, command) => applyCommand(clusterMap, decodeCommand(bytesOf(command)) as Command).clusterMap,
    first,
  );
  t.true(last.version > first.version + 10);
  t.is(new TextDecoder().decode(encodeMap(last)), golden.last);
});

const replaysLogs = test.macro((t, version: number) => {
  const url = new URL(`./golden/version-${version}.json`, import.meta.url);
  const logs = JSON.parse(readFileSync(url, 'utf8')) as { bootstrap: Bootstrap; log: string; sha256: string }[];
  for (const { bootstrap, log, sha256 } of logs) {
    let clusterMap = bootstrapMap(bootstrap);
    const hash = createHash('sha256').update(encodeMap(clusterMap));
    for (const entry of log.split(' ')) {
      const command = decodeCommand(Buffer.from(entry)) as Command;
      t.is(Buffer.from(encodeCommand(command)).toString(), entry);
      clusterMap = applyCommand(clusterMap, command).clusterMap;
      hash.update(encodeMap(clusterMap));
      t.deepEqual(decodeMap(encodeMap(clusterMap)), clusterMap, 'the snapshot contains the complete cluster map');
    }
    t.is(clusterMap.settings.clusterVersion, version);
    t.is(hash.digest('hex'), sha256);
  }
});

// The logs of versions 7 and 8 are random commands that releases 0.3.0 and 0.4.0 applied, with witnesses, zones and
// sick members.
for (const version of [SETTINGS_VERSION, 7, 8])
  test(
    `H18, H20: replaying recorded protocol version ${version} commands produces the recorded cluster maps`,
    replaysLogs,
    version,
  );

test('H20: the upgrade to version 9 and its cluster map have encodings that earlier releases reject', (t) => {
  const decoded = (bytes: Uint8Array): unknown[] => JSON.parse(Buffer.from(bytes).toString());
  const starts = [GUARDED_UPGRADE_VERSION - 1, GUARDED_UPGRADE_VERSION].map((protocolVersion) => {
    const clusterMap = formerMap(1);
    const [command] = upgradeOf(clusterMap, seen(clusterMap, [protocolVersion], { ...usual, protocolVersion }));
    const next = after(clusterMap, command as Command);
    t.deepEqual(decodeCommand(encodeCommand(command as Command)), command);
    t.deepEqual(decodeMap(encodeMap(next)), next);
    return [decoded(encodeCommand(command as Command))[0], decoded(encodeMap(next))[0]];
  });
  t.deepEqual(starts, [
    ['upgrade', 5],
    ['raise-version', 9],
  ]);
});

test('a cluster upgraded via protocol version 2 has the same settings as one upgraded directly', (t) => {
  const between = upgraded(formerMap(3), { ...usual, protocolVersion: SETTINGS_VERSION });
  t.deepEqual(upgraded(between).settings, upgraded(formerMap(3)).settings);
});

test('the cluster leader proposes a protocol upgrade only once every member supports the new version', (t) => {
  const clusterMap = formerMap(3);
  t.deepEqual(upgradeOf(clusterMap, seen(clusterMap, [2, 2, 1])), []);
  t.deepEqual(upgradeOf(clusterMap, seen(clusterMap, [2, 2])), [], 'one member has not reported yet');
  t.deepEqual(upgradeOf(clusterMap, seen(clusterMap, [2, 2, 2], { ...usual, protocolVersion: 1 })), []);
  const restarted = after(clusterMap, restart(2));
  const former = seen(clusterMap, [2, 2, 2]);
  t.deepEqual(upgradeOf(restarted, former), [], 'the report of a previous incarnation does not count');
  const isDown = after(clusterMap, down(1));
  t.deepEqual(upgradeOf(isDown, seen(isDown, [2, 1, 2])), [], 'a member that is down may return with its old version');
  const [command] = upgradeOf(clusterMap, seen(clusterMap, [2, 2, 2]));
  t.is(after(clusterMap, command as Command).settings.clusterVersion, 2);
});

test('a protocol upgrade is rejected if a member joined or restarted after it was proposed', (t) => {
  const clusterMap = formerMap(2);
  const [command] = upgradeOf(clusterMap, seen(clusterMap, [2, 2])) as [UpgradeCommand];
  for (const change of [restart(2), join(3)]) {
    const changed = after(clusterMap, { ...change, protocolVersion: 1 });
    const { refused, clusterMap: same } = applyCommand(changed, command);
    t.regex(refused ?? '', /is not known to support protocol version 2/);
    t.is(same, changed);
  }
});

test('a node with an older protocol version cannot join an upgraded cluster', (t) => {
  const clusterMap = upgraded(formerMap(3));
  const { refused } = applyCommand(clusterMap, { ...restart(3), protocolVersion: 1 });
  t.regex(
    refused ?? '',
    new RegExp(`supports protocol version 1, but the cluster requires ${PROTOCOL_VERSION}; upgrade that node`),
  );
  t.is(memberOfSlot(after(clusterMap, restart(3)), 2).protocolVersion, PROTOCOL_VERSION);
});

test('the cluster map keeps its old encoding until the cluster upgrades its protocol version', (t) => {
  const formatOf = (clusterMap: ClusterMap): unknown => JSON.parse(new TextDecoder().decode(encodeMap(clusterMap)))[0];
  const clusterMap = formerMap(3);
  t.is(formatOf(clusterMap), 1);
  for (const protocolVersion of [SETTINGS_VERSION, HEALING_VERSION])
    t.is(formatOf(upgraded(clusterMap, { ...usual, protocolVersion })), protocolVersion);
  t.deepEqual(decodeMap(encodeMap(upgraded(clusterMap))), upgraded(clusterMap));
});

test('when the cluster upgrades its protocol, the settings for minimum in-sync replicas and data loss switch to automatic unless they were set explicitly', (t) => {
  const settingsOf = (clusterMap: ClusterMap, own?: OwnOptions): unknown[] => {
    const { min, onLoss } = upgraded(clusterMap, own).settings;
    return [min, onLoss];
  };
  t.deepEqual(settingsOf(formerMap(3)), [0, 'auto']);
  t.deepEqual(settingsOf(formerMap(3, { min: 3 })), [3, 'auto'], 'a min of 3 is never a default');
  t.deepEqual(settingsOf(formerMap(3), { ...usual, min: 2, onLoss: 'empty' }), [2, 'empty']);
});

test('R8: the default minimum number of in-sync replicas depends on the number of members', (t) => {
  const witnessed = [founderOf(1), founderOf(2), founderOf(3, 'witness')];
  const minima = (clusterVersion: number): number[] =>
    [
      ...[1, 2, 3, 5].map((count) => mapOf(count, { min: 0, clusterVersion })),
      mapOf(3, { min: 0, clusterVersion, members: witnessed }),
    ].map(wantedMin);
  t.deepEqual(minima(10), [1, 2, 2, 2, 2]);
  t.deepEqual(minima(9), [1, 1, 2, 2, 1], 'an older cluster with two data nodes stays available when one stops');
  t.is(wantedMin(after(mapOf(3, { min: 0 }), down(1), down(2))), 2, 'members that are down still count');
  t.is(wantedMin(mapOf(2, { min: 2 })), 2, 'an explicit min is unchanged');
});

test('R8: when cluster growth raises the minimum number of in-sync replicas, a partition keeps the old minimum until it has enough replicas in sync', (t) => {
  const two = mapWith(2, { isr: [0], min: 1 }, { min: 0 });
  const three = after(two, join(3));
  t.is(wantedMin(three), 2);
  const minNow = (clusterMap: ClusterMap): number => minOf(clusterMap, partitionOf(clusterMap));
  t.is(minNow(three), 1, 'only one replica is in sync');
  const risen = after(three, expand(1));
  t.is(minNow(risen), 2);
  t.regex(applyCommand(risen, shrink(1)(risen)).refused ?? '', /fewer than 2 in-sync members/);
});

test('after a protocol upgrade, the cluster switches to the new partition placement by itself only if no data has to be copied between nodes', (t) => {
  const setsOf = ({ partitions }: ClusterMap): number =>
    new Set(partitions.map(({ target }) => target.toSorted().join())).size;
  const three = placed(upgraded(formerMap(3, { partitions: 64 })));
  t.is(three.settings.primaries, 'together');
  t.is(new Set(three.partitions.map(({ target }) => target[0])).size, 1);
  const six = upgraded(formerMap(6, { partitions: 64 }));
  t.deepEqual([six.settings.primaries, six.unplacedSince], ['spread', 0]);
  t.true(setsOf(six) > 6);
  const asked = placed(after(six, { kind: 'settings', min: null, onLoss: null, primaries: 'together' }));
  t.is(setsOf(asked), 2);
});

test('the settings for minimum in-sync replicas and data loss can be changed later, but a minimum above the replica count is rejected', (t) => {
  const change = { kind: 'settings', min: null, onLoss: null, primaries: null } as const;
  const clusterMap = mapOf(3, { min: 0, onLoss: 'auto' });
  t.is(applyCommand(clusterMap, change).clusterMap, clusterMap);
  const one = after(clusterMap, { ...change, min: 1, onLoss: 'empty' });
  t.is(minOf(one, partitionOf(one)), 1);
  t.is(lossPolicyOf(one), 'empty');
  t.is(lossPolicyOf(after(one, { ...change, onLoss: 'auto' })), 'stop');
  t.is(lossPolicyOf(mapOf(1, { onLoss: 'auto' })), 'empty', 'a single node restarts empty');
  const capped = mapOf(3, { min: 4, onLoss: 'auto' });
  t.is(after(capped, { ...change, onLoss: 'stop' }).settings.min, 4, 'the min from the bootstrap is unchanged');
  t.regex(applyCommand(clusterMap, { ...change, min: 4 }).refused ?? '', /min must not exceed replicas \(3\), got 4/);
});

test('R8: when the minimum of in-sync replicas is lowered so that writes can resume, the out-of-sync replicas can no longer be elected primary', (t) => {
  const clusterMap = mapWith(3, { isr: [0], eligible: [1, 2], min: 2 });
  const lower = after(clusterMap, { kind: 'settings', min: 1, onLoss: null, primaries: null });
  t.deepEqual([partitionOf(lower).min, partitionOf(lower).eligible], [1, []]);
});

test('R8: when the minimum of in-sync replicas is lowered while a partition has no primary, its failed replicas can still be elected on their return', (t) => {
  const away = after(mapWith(5, { min: 2 }, { replicas: 2 }), down(0), down(1));
  const { isr, eligible } = partitionOf(away);
  t.deepEqual([isr, eligible], [[1], [0]]);
  const lower = after(away, { kind: 'settings', min: 1, onLoss: null, primaries: null });
  t.deepEqual(partitionOf(lower).eligible, [0]);
  const back = partitionOf(after(lower, up(0)));
  t.deepEqual([back.primary, back.isr, back.eligible], [0, [0], []], 'entries now commit without the other replica');
});

test('H18: from protocol version 3 on, when a replica is reassigned to a node that is down, the old replica stays in the in-sync set', (t) => {
  const inSyncAt = (clusterVersion: number): readonly number[] =>
    partitionOf(after(mapWith(4, {}, { clusterVersion }), down(3), retarget(0, 1, 3))).isr;
  t.deepEqual(inSyncAt(SETTINGS_VERSION), [0, 1]);
  t.deepEqual(inSyncAt(HEALING_VERSION), [0, 1, 2]);
});

test('H15: an upgrade from a version that ignored zones moves a replica only if its partition has a single zone', (t) => {
  const targetAfter = (zones: readonly string[], protocolVersion: number): readonly number[] => {
    const members = zones.map((zone, index) => ({ ...founderOf(index + 1), zone, protocolVersion: 1 }));
    const before = mapWith(4, { target: [0, 1] }, { clusterVersion: 1, members, replicas: 2 });
    return partitionOf(placed(upgraded(before, { ...usual, protocolVersion }))).target;
  };
  const zones = ['a', 'a', 'b', 'b'];
  t.deepEqual(
    targetAfter(zones, PROTOCOL_VERSION)
      .map((slot) => zones[slot])
      .sort(),
    ['a', 'b'],
  );
  t.deepEqual(targetAfter(['a', 'b', 'a', 'b'], PROTOCOL_VERSION), [0, 1]);
  t.deepEqual(targetAfter(['', '', '', ''], PROTOCOL_VERSION), [0, 1]);
  t.deepEqual(targetAfter(zones, 7), [0, 1], 'released nodes must compute the same map');
});
