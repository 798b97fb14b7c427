import { execFile } from 'node:child_process';
import { promisify } from 'node:util';
import test from 'ava';
import { ReleasingMap } from '../../src/base/releasing-map.ts';

test('a ReleasingMap agrees with a Map after insertions, overwrites and deletions', (t) => {
  const [map, model] = [new ReleasingMap<number, string>(), new Map<number, string>()];
  for (let step = 0; step < 200; step += 1) {
    const key = (step * step) % 11;
    if (step % 3 === 0) t.is(map.delete(key), model.delete(key));
    else for (const each of [map, model]) each.set(key, `value ${step}`);
    if (step === 100) for (const each of [map, model]) each.clear();
    t.deepEqual([map.size, map.has(key), map.get(key)], [model.size, model.has(key), model.get(key)]);
    t.deepEqual([[...map], [...map.keys()], [...map.values()]], [[...model], [...model.keys()], [...model.values()]]);
  }
});

test('iteration over a ReleasingMap skips the entries that are deleted meanwhile', (t) => {
  const map = new ReleasingMap<number, string>().set(1, 'a').set(2, 'b').set(3, 'c');
  const visited: string[] = [];
  map.forEach((value, key) => {
    visited.push(value);
    map.delete(key + 1);
  });
  t.deepEqual(visited, ['a', 'c']);
});

test('minor collections free the values that were removed from a ReleasingMap, but not from a Map', async (t) => {
  const program = `import { ReleasingMap } from '${new URL('../../src/base/releasing-map.ts', import.meta.url)}';
    function retainedValues(map) {
      // The map's first table moves to the old generation.
      gc();
      gc();
      const before = process.memoryUsage().arrayBuffers;
      for (let key = 0; key < 100; key += 1) {
        map.set(key, new Uint8Array(100_000));
        map.delete(key - 6);
      }
      for (let count = 0; count < 3; count += 1) gc({ type: 'minor' });
      return Math.round((process.memoryUsage().arrayBuffers - before) / 100_000);
    }
    globalThis.maps = [new ReleasingMap(), new Map()];
    console.log(JSON.stringify(maps.map(retainedValues)));`;
  const args = ['--expose-gc', '--no-concurrent-array-buffer-sweeping', '--input-type=module', '--eval', program];
  const [releasing, plain] = JSON.parse((await promisify(execFile)(process.execPath, args)).stdout);
  t.is(releasing, 6);
  t.true(plain > 30, `a Map retains only ${plain} values, so this V8 version may not need ReleasingMap`);
});
