/**
 * Tests the encoding of the store's commands and of its part of the cluster map. State directories contain these bytes,
 * so they must never change.
 */
import test from 'ava';
import { decodeCommand, decodeMap, encodeCommand, encodeMap } from '../../src/cluster/cluster-map-codec.ts';
import type { Command } from '../../src/cluster/commands.ts';
import { applyCommand } from '../../src/cluster/reducer.ts';
import { STORE_VERSION } from '../../src/cluster/versions.ts';
import { mapOf } from './support/cluster-maps.ts';

const log = [
  '["use-store","local","through",1,"auto",1790000100000]',
  '["ask-load",[[0,1790000000]],0]',
  '["load",[[0,1790000000,1,1790000005,1780000000,7,1780000000123,1780000000456,3,0]],1790000100000]',
  '["durable-sets",[[0,1790000007,2,[1,2]]]]',
  '["floors",[[0,1790000007,1790000007,9,1780000000999]]]',
  '["give-up-load",[[0,1790000007]],1790000100000]',
];
const decoded = (text: string) => decodeCommand(Buffer.from(text)) as Command;

test('a persistence-related cluster command fails to decode if it has a missing or extra field', (t) => {
  for (const text of [...log, '["use-store","",0,"stop",1]', '["load",[[0,1,1,0,""]],1]']) {
    t.is(`${Buffer.from(encodeCommand(decoded(text)))}`, text);
    t.falsy(decoded(JSON.stringify(JSON.parse(text).slice(0, -1))));
    t.falsy(decoded(text.replace(']', ',{}]')));
  }
});

test('replaying recorded persistence-related cluster commands produces the recorded cluster map', (t) => {
  let clusterMap = mapOf(3, { partitions: 1, clusterVersion: STORE_VERSION });
  for (const text of log) {
    const { version } = clusterMap;
    ({ clusterMap } = applyCommand(clusterMap, decoded(text)));
    t.is(clusterMap.version, version + 1, text);
    t.deepEqual(decodeMap(encodeMap(clusterMap)), clusterMap);
  }
  const floor = [1790000007, 9, 1780000000999];
  const source = [1780000000, 7, 1780000000123, 1780000000456, 3, 0];
  t.deepEqual(JSON.parse(`${Buffer.from(encodeMap(clusterMap))}`).slice(-3), [
    'local',
    'through',
    [[[1, 2], 5, ...floor, ...source, 1790000000, 0, [[1780000000, 7, 1790000006]]]],
  ]);
});

test('persistence-related cluster commands are rejected below protocol version 4', (t) => {
  const older = mapOf(3, { clusterVersion: STORE_VERSION - 1 });
  for (const text of log) t.is(applyCommand(older, decoded(text)).refused, 'the command requires cluster version 4');
});

test('version 10 records that the stores are being filled, and that the cluster was bootstrapped with it', (t) => {
  const text = '["use-store","local","filling",0,"empty",1790000100000]';
  t.is(`${Buffer.from(encodeCommand(decoded(text)))}`, text);
  const { clusterMap } = applyCommand(mapOf(3, { clusterVersion: 10 }), decoded(text));
  t.like(clusterMap, { store: { mode: 'behind', isFilling: true }, settings: { isBornDurable: true } });
  t.deepEqual(decodeMap(encodeMap(clusterMap)), clusterMap);
  const [format, , settings] = JSON.parse(`${Buffer.from(encodeMap(clusterMap))}`);
  t.deepEqual([format, settings.slice(8)], [10, [10, 'together', 0, 1, 1, '', 30_000, 'set-aside']]);
  t.is(applyCommand(mapOf(3, { clusterVersion: 9 }), decoded(text)).refused, 'the command requires cluster version 10');
});
