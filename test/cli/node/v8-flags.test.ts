import { spawnSync } from 'node:child_process';
import test from 'ava';
import { v8Flags } from '../../../src/cli/node/v8-flags.ts';

const source = new URL('../../../src/cli/node/v8-flags.ts', import.meta.url);

test('v8Flags returns tuning flags only for the supported V8 version, and omits those that the user has set', (t) => {
  for (const version of ['12.4.254.21', '13.60.1', '14.1.146.11']) t.deepEqual(v8Flags(version, []), []);
  t.deepEqual(v8Flags('13.6.233.17', ['--heap_growing_percent=0']), [
    '--scavenger-max-new-space-capacity-mb=4',
    '--invocation-count-for-turbofan=30000',
    '--max-maglev-inlined-bytecode-size=100',
    '--max-inlined-bytecode-size-cumulative=3000',
  ]);
});

test('v8Flags does not delay optimization while a node loads its keys', (t) => {
  t.notRegex(v8Flags('13.6.233.17', [], true).join(), /turbofan|maglev/);
});

const whereSet = v8Flags(process.versions.v8, []).length > 0 ? test : test.skip;

whereSet(
  'a starting node changes its V8 flags once its memory grows from loading keys, and again when it is ready to serve',
  (t) => {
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
  },
);

whereSet('the tuned V8 flags make the garbage collector free short-lived buffers more often', (t) => {
  const scavengesAfter = (setUp: string): number => {
    const program = `${setUp}; for (let i = 0; i < 512; i += 1) globalThis.last = new Uint8Array(2 ** 20);`;
    const args = ['--trace-gc', '--single-threaded-gc', '--input-type=module', '--eval', program];
    const { stdout, stderr } = spawnSync(process.execPath, args, { encoding: 'utf8' });
    t.is(stderr, '');
    return stdout.match(/Scavenge.*external memory pressure/g)?.length ?? 0;
  };
  const [usual, tuned] = [scavengesAfter(''), scavengesAfter(`(await import('${source}')).tuneV8()`)];
  t.log({ usual, tuned });
  t.true(tuned > usual + 4);
});
