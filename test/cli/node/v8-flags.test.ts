import { spawnSync } from 'node:child_process';
import test from 'ava';
import { growthPercentOf, v8Flags } from '../../../src/cli/node/v8-flags.ts';

const source = new URL('../../../src/cli/node/v8-flags.ts', import.meta.url);

test('v8Flags returns tuning flags only for the supported V8 version, and omits those that the user has set', (t) => {
  for (const version of ['13.6.233.17', '14.60.1', '15.0.1']) t.deepEqual(v8Flags(version, []), []);
  t.deepEqual(v8Flags('14.6.202.34', ['--heap_growing_percent=0']), [
    '--invocation-count-for-turbofan=30000',
    '--max-inlined-bytecode-size-cumulative=3000',
  ]);
});

test('v8Flags does not delay optimization while a node loads its keys', (t) => {
  t.notRegex(v8Flags('14.6.202.34', [], true).join(), /turbofan/);
});

test('only a small heap on a node with much memory may grow by more than its size', (t) => {
  const percentOf = (heapMib: number, limitMib: number): number => growthPercentOf(heapMib << 20, limitMib * 2 ** 20);
  t.deepEqual(
    [0, 8192, 1024, 512, 64].map((limit) => percentOf(24, limit)),
    [400, 400, 300, 100, 100],
  );
  t.deepEqual(
    [1, 48, 70, 1000].map((heap) => percentOf(heap, 8192)),
    [400, 200, 100, 100],
  );
});

// This test fails when the project moves to a new V8 version, whose flags must then be measured again.
test("the project's Node.js is tuned, and has every flag with a different default", (t) => {
  const flags = [false, true].flatMap((isLoading) => v8Flags(process.versions.v8, [], isLoading));
  const { stdout } = spawnSync(process.execPath, ['--v8-options'], { encoding: 'utf8' });
  const defaults = stdout.match(/(?<=default: )\S+/g) ?? [];
  const names = defaults.map((flag) => flag.split('=')[0]);
  t.not(flags.length, 0, `V8 ${process.versions.v8} is not tuned`);
  t.deepEqual(
    flags.filter((flag) => !names.includes(flag.split('=')[0]) || defaults.some((one) => one === flag)),
    [],
  );
});

test('a starting node changes its V8 flags once its memory grows from loading keys, and again when it is ready to serve', (t) => {
  // The version tag of cached code includes a hash of all flags.
  const program = `
    import { setTimeout } from 'node:timers/promises';
    import { cachedDataVersionTag } from 'node:v8';
    import { tuneV8During } from '${source}';
    const tags = [cachedDataVersionTag()];
    const ready = Promise.withResolvers();
    tuneV8During(ready.promise);
    globalThis.keys = new Uint8Array(32 * 2 ** 20);
    for (let waits = 0; waits < 1000 && cachedDataVersionTag() === tags[0]; waits += 1) await setTimeout(10);
    tags.push(cachedDataVersionTag());
    ready.resolve();
    await ready.promise;
    console.log(new Set([...tags, cachedDataVersionTag()]).size);`;
  t.is(spawnSync(process.execPath, ['--input-type=module', '--eval', program], { encoding: 'utf8' }).stdout, '3\n');
});
