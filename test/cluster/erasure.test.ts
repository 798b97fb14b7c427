import test from 'ava';
import { decodeCommand, decodeMap, encodeCommand, encodeMap } from '../../src/cluster/cluster-map-codec.ts';
import { applyCommand } from '../../src/cluster/reducer.ts';
import { mapOf } from '../helpers/cluster-maps.ts';

const EMPTY = mapOf({ addresses: ['a:1', 'b:1', 'c:1'] });
const ERASE = { kind: 'erase', token: 7 } as const;

test('S41: the map records an erasure once, and only from cluster version 10', (t) => {
  const { clusterMap } = applyCommand(EMPTY, ERASE);
  t.deepEqual(clusterMap.erasure, { version: EMPTY.version + 1, tokens: [7] });
  t.is(applyCommand(clusterMap, ERASE).clusterMap, clusterMap);
  const tokens = Array.from({ length: 64 }, (_, index) => 100 + index);
  const later = tokens.reduce((map, token) => applyCommand(map, { ...ERASE, token }).clusterMap, clusterMap);
  t.deepEqual(later.erasure, { version: EMPTY.version + 65, tokens });
  const held = { ...EMPTY, settings: { ...EMPTY.settings, clusterVersion: 9 } };
  t.regex(applyCommand(held, ERASE).refused ?? '', /requires cluster version 10/);
});

test('an erasure survives encoding, with and without policies', (t) => {
  t.is(Buffer.from(encodeCommand(ERASE)).toString(), '["erase",7]');
  t.deepEqual(decodeCommand(encodeCommand(ERASE)), ERASE);
  const erased = applyCommand(EMPTY, ERASE).clusterMap;
  const withPolicy = applyCommand(erased, { kind: 'policy', prefix: 'a/', nowMs: 1, history: 3 }).clusterMap;
  t.is(withPolicy.erasure, erased.erasure);
  for (const clusterMap of [erased, withPolicy]) t.deepEqual(decodeMap(encodeMap(clusterMap)), clusterMap);
});
