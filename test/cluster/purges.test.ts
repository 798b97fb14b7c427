/** Q16: the cluster map records purges in a bounded list, which widens them instead of forgetting any. */
import test from 'ava';
import { purgeNameOf } from '../../src/base/purges.ts';
import type { ClusterMap } from '../../src/cluster/cluster-map.ts';
import { decodeCommand, decodeMap, encodeCommand, encodeMap } from '../../src/cluster/cluster-map-codec.ts';
import { PURGES_MAX, type PurgeCommand } from '../../src/cluster/purges.ts';
import { applyCommand } from '../../src/cluster/reducer.ts';
import { mapOf } from '../helpers/cluster-maps.ts';

const TTL_MS = 100_000;
const EMPTY = mapOf({ addresses: ['a:1', 'b:1', 'c:1'] });
const RECORDING = applyCommand(EMPTY, {
  kind: 'policy',
  prefix: 'c/',
  nowMs: 1,
  history: 3,
  historyTtlMs: TTL_MS,
}).clusterMap;

/** A name that ends with a slash is a prefix. */
function purgeOf(name: string, untilMs: number, scope = ''): PurgeCommand {
  const names = {
    name: purgeNameOf(Buffer.from(name), name.endsWith('/')),
    scope: purgeNameOf(Buffer.from(scope), true),
  };
  return { kind: 'purge', ...names, untilMs, nowMs: untilMs };
}

function after(commands: readonly PurgeCommand[], clusterMap = RECORDING): ClusterMap {
  return commands.reduce((before, command) => applyCommand(before, command).clusterMap, clusterMap);
}

function namesOf({ purges = [] }: ClusterMap): string[] {
  return purges.map(({ name }) => Buffer.from(name, 'hex').toString());
}

function isCovered({ purges = [] }: ClusterMap, { name, untilMs }: PurgeCommand): boolean {
  return purges.some((purge) => name.startsWith(purge.name) && purge.untilMs >= untilMs);
}

test('a purge replaces the marks that it covers, and changes nothing if it is covered itself', (t) => {
  const clusterMap = after([purgeOf('c/a/k', 10), purgeOf('c/a/late', 30), purgeOf('c/ab', 10), purgeOf('c/a/', 20)]);
  t.deepEqual(namesOf(clusterMap), ['c/a/', 'c/a/late\0', 'c/ab\0']);
  t.is(after([purgeOf('c/a/', 20), purgeOf('c/a/other', 15)], clusterMap), clusterMap);
});

test('a purge drops the marks that no TTL reaches back to, and leaves none without a history', (t) => {
  t.deepEqual(namesOf(after([purgeOf('c/a', 10), purgeOf('c/b', 11), purgeOf('c/c', TTL_MS + 10)])), [
    'c/b\0',
    'c/c\0',
  ]);
  t.is(after([purgeOf('c/a', 10)], EMPTY), EMPTY);
});

test('below cluster version 10, the reducer rejects a purge', (t) => {
  const held = { ...RECORDING, settings: { ...RECORDING.settings, clusterVersion: 9 } };
  t.regex(applyCommand(held, purgeOf('c/a', 10)).refused ?? '', /requires cluster version 10/);
});

test('after thousands of purges, a bounded list covers them all and spares distant keys', (t) => {
  const commands = Array.from({ length: 3000 }, (_, n) => purgeOf(`c/users/${(n * 7919) % 10_007}`, 10 + n));
  const clusterMap = after([purgeOf('c/flags', 5), ...commands]);
  t.true(namesOf(clusterMap).length <= PURGES_MAX);
  t.true(commands.every((command) => isCovered(clusterMap, command)));
  t.deepEqual(
    namesOf(clusterMap).filter((name) => !name.startsWith('c/users/')),
    ['c/flags\0'],
  );
  t.deepEqual(decodeMap(encodeMap(clusterMap)), clusterMap);
});

test("a restricted user's flood of purges widens no mark outside its own keys", (t) => {
  const others = ['c/bank/account/1', 'c/bank/account/2'];
  const flood = Array.from({ length: 1000 }, (_, n) => purgeOf(`c/s/${n}`, 10 + n, 'c/s/'));
  const clusterMap = after([...others.map((key) => purgeOf(key, 5)), ...flood]);
  t.deepEqual(
    namesOf(clusterMap).filter((name) => !name.startsWith('c/s/')),
    others.map((key) => `${key}\0`),
  );
});

test('with more scopes than marks, the list stays bounded and covers every purge', (t) => {
  const commands = Array.from({ length: 400 }, (_, n) => purgeOf(`c/${n}/k`, 10 + n, `c/${n}/`));
  const clusterMap = after(commands);
  t.true(namesOf(clusterMap).length <= PURGES_MAX);
  t.true(commands.every((command) => isCovered(clusterMap, command)));
});

test('the command of a purge survives encoding, unless its name is not hexadecimal bytes', (t) => {
  const command = purgeOf('c/ä', 10, 'c/');
  t.deepEqual(decodeCommand(encodeCommand(command)), command);
  t.is(decodeCommand(encodeCommand({ ...command, name: 'abc' })), null);
});
