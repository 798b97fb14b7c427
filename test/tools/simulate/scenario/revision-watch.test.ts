import test from 'ava';
import { Counters } from '../../../../src/testing/world/counters.ts';
import { World } from '../../../../src/testing/world/world.ts';
import { KeyNames } from '../../../../tools/simulate/scenario/key-names.ts';
import { Recorder } from '../../../../tools/simulate/scenario/recorder.ts';

function setUp(): { world: World; names: KeyNames; recorder: Recorder } {
  const world = new World(1);
  const names = new KeyNames(1);
  return { world, names, recorder: new Recorder(world, new Counters(), names) };
}

test("a simulation fails if a lock's fencing token repeats the revision number of an earlier write, even after data loss", async (t) => {
  const { world, names, recorder } = setUp();
  recorder.answered(recorder.call('c1', 'put', names.of('k0'), { v: 'one' }), { ver: '7' });
  names.begin('all');
  await world.run(1);
  recorder.answered(recorder.call('c2', 'acquire', names.of('lock0'), {}), { got: true, token: '7' });
  t.is(world.breach?.rule, 'revision repeats');
});

test('the simulation does not report a reused revision number when concurrent writes are acknowledged out of order or a read returns an earlier revision', async (t) => {
  const { world, names, recorder } = setUp();
  const slow = recorder.call('c1', 'put', names.of('k0'), { v: 'one' });
  await world.run(1);
  recorder.answered(recorder.call('c2', 'put', names.of('k1'), { v: 'two' }), { ver: '8' });
  await world.run(1);
  recorder.answered(slow, { ver: '7' });
  recorder.answered(recorder.call('c1', 'get', names.of('k0'), {}), { v: 'one', ver: '7' });
  recorder.answered(recorder.call('c1', 'cas', names.of('k0'), { to: 'three' }), { ok: false, ver: '7' });
  t.is(world.breach, null);
});
