/** Tests the suggestions for mistyped words. */
import test from 'ava';
import { editDistance, nearest } from '../../src/base/nearest.ts';

for (const [a, b, distance] of [
  ['port', 'port', 0],
  ['prot', 'port', 1],
  ['por', 'port', 1],
  ['portt', 'port', 1],
  ['part', 'port', 1],
  ['', 'port', 4],
  ['kitten', 'sitting', 3],
] as const) {
  test(`the edit distance between '${a}' and '${b}' is ${distance}`, (t) => {
    t.is(editDistance(a, b), distance);
    t.is(editDistance(b, a), distance);
  });
}

const options = ['peers', 'port', 'partitions', 'replicas', 'max-memory', 'max-connections'];

for (const [word, meant] of [
  ['prot', 'port'],
  ['peer', 'peers'],
  ['repliacs', 'replicas'],
  ['maxmemory', 'max-memory'],
  ['x', null],
  ['colour', null],
] as const) {
  test(`nearest() returns ${meant} as the spelling suggestion for the unknown option '${word}'`, (t) => {
    t.is(nearest(word, options), meant);
  });
}
