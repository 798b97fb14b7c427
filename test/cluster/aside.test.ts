import test from 'ava';
import { sickProblems } from '../../src/client/admin/health.ts';
import { isNeeded } from '../../src/cluster/aside.ts';
import { type ClusterMap, SICK_REASONS, type SickReason } from '../../src/cluster/cluster-map.ts';
import { decodeCommand, decodeMap, encodeCommand, encodeMap } from '../../src/cluster/cluster-map-codec.ts';
import type { Command } from '../../src/cluster/commands.ts';
import { applyCommand } from '../../src/cluster/reducer.ts';
import { clusterSummary } from '../../src/node/admin/cluster-facts.ts';
import {
  after,
  founderOf,
  incarnationOf,
  mapOf,
  mapWith,
  NOW_MS,
  partitionOf,
  restart,
} from './support/cluster-maps.ts';

function sick(slot: number, reason: SickReason | null, isAside = reason !== null): Command {
  return {
    kind: 'sickness',
    slot,
    incarnation: incarnationOf(slot + 1),
    reason,
    isAside,
    roundTripMs: 80,
    nowMs: NOW_MS,
  };
}

test('H29: a primary that is set aside is replaced in a new epoch, but a warning changes no partition', (t) => {
  const before = mapWith(3, {});
  const epoch = partitionOf(before).epoch + 1;
  t.like(partitionOf(after(before, sick(0, 'latency'))), { primary: 1, epoch });
  t.deepEqual(partitionOf(after(before, sick(0, 'latency'))).isr, [1, 2]);
  t.is(partitionOf(after(before, sick(0, 'latency', false))), partitionOf(before));
});

test('H18: at version 7, a sick primary stays in sync only if min needs it, or if latency alone would leave one replica', (t) => {
  const inSync = (min: number, replicas: number, reason: SickReason) =>
    partitionOf(after(mapWith(replicas, {}, { min, replicas, clusterVersion: 7 }), sick(0, reason))).isr;
  t.deepEqual(inSync(3, 3, 'disk'), [1, 0, 2]);
  t.deepEqual(inSync(1, 2, 'latency'), [1, 0]);
  t.deepEqual(inSync(1, 2, 'disk'), [1]);
  t.deepEqual(inSync(1, 1, 'disk'), [0]);
});

const inZones = (zones: string) => ({ members: [...zones].map((zone, slot) => ({ ...founderOf(slot + 1), zone })) });

test('H29: a sick primary stays in sync for any reason if it is the second replica or zone', (t) => {
  for (const reason of SICK_REASONS) {
    const inSync = (before: ClusterMap) => partitionOf(after(before, sick(0, reason))).isr;
    t.deepEqual(inSync(mapWith(2, {}, { min: 1 })), [1, 0]);
    t.deepEqual(inSync(mapWith(3, {}, inZones('abb'))), [1, 0, 2]);
    for (const zones of ['aab', 'abc', 'aaa']) t.deepEqual(inSync(mapWith(3, {}, inZones(zones))), [1, 2]);
  }
});

test('H18: version 7 removes a sick primary that is the second zone, but the new primary needs it again', (t) => {
  const clusterMap = after(mapWith(3, {}, { ...inZones('abb'), clusterVersion: 7 }), sick(0, 'latency'));
  t.deepEqual(partitionOf(clusterMap).isr, [1, 2]);
  t.true(isNeeded(clusterMap, partitionOf(clusterMap), 0));
});

test('the status says why writes wait for a member that is set aside', (t) => {
  const textOf = (before: ClusterMap) =>
    sickProblems(clusterSummary(after(before, sick(0, 'flapping')), { voters: [] } as never))[0]?.text ?? '';
  t.regex(textOf(mapWith(2, {}, { min: 1 })), /writes wait for it because they would otherwise be on only one node$/);
  t.regex(textOf(mapWith(3, {}, inZones('abb'))), /because they would otherwise be in only one zone$/);
  t.regex(textOf(mapWith(3, {}, { min: 3 })), /because too few other replicas are in sync$/);
  t.regex(textOf(mapWith(3, {})), /it keeps going silent$/);
});

test('H29: of two sick backups, the partition needs the one with the milder reason', (t) => {
  const clusterMap = after(mapWith(3, {}), sick(1, 'disk'), sick(2, 'latency'));
  t.false(isNeeded(clusterMap, partitionOf(clusterMap), 1));
  t.true(isNeeded(clusterMap, partitionOf(clusterMap), 2));
  t.true(isNeeded(clusterMap, partitionOf(clusterMap), 1, [2]));
});

test('H30: a restarted member is healthy, and a delayed command does not set it aside', (t) => {
  const restarted = after(mapWith(3, {}), sick(1, 'flapping'), restart(2));
  t.is(restarted.members[1]?.aside, undefined);
  t.regex(applyCommand(restarted, sick(1, 'flapping')).refused ?? '', /has restarted/);
});

test('sickness and slow-nodes survive encoding, and are rejected below cluster version 7', (t) => {
  const unchanged = { min: null, onLoss: null, primaries: null, replaceAfterMs: null, replicas: null };
  const setting: Command = { kind: 'settings', ...unchanged, slowNodes: 'ignore' };
  const commands = [sick(0, 'disk'), sick(1, 'latency', false), sick(2, null), setting];
  for (const command of commands) {
    t.deepEqual(decodeCommand(encodeCommand(command)), command);
    t.regex(applyCommand(mapOf(3, { clusterVersion: 6 }), command).refused ?? '', /requires cluster version 7/);
  }
  const clusterMap = after(mapWith(3, {}), ...commands);
  t.deepEqual(decodeMap(encodeMap(clusterMap)), clusterMap);
});
