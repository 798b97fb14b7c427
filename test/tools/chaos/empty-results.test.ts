/** Tests that the checks of the chaos and upgrade tools fail if they had nothing to examine. */
import test from 'ava';
import { expectNoneAmong } from '../../../tools/chaos/check.ts';
import { stopFailures } from '../../../tools/chaos/durability/stops.ts';
import { sizeCheckFailures } from '../../../tools/chaos/scenarios/memory.ts';

test('expectNoneAmong holds only if something was tried and no problem was found', (t) => {
  t.true(expectNoneAmong(1, 'locks', []).held);
  t.like(expectNoneAmong(1, 'locks', ['twice']), { held: false, found: 'twice' });
  t.like(expectNoneAmong(0, 'locks', []), { held: false, found: 'nothing was tried' });
});

test('graceful stops fail if no round had an acknowledged write', (t) => {
  const idle = { acknowledged: 0, faults: [] };
  t.deepEqual(stopFailures([idle]), ['no write was acknowledged']);
  t.deepEqual(stopFailures([idle, { acknowledged: 1, faults: ['lost'] }]), ['lost']);
});

test('the memory scenario fails without the size or the memory limit of the nodes', (t) => {
  const cluster = { peakBytes: 1, logged: <Line>() => [{ bytes: 2 }] as Line[] };
  t.deepEqual(sizeCheckFailures(cluster), []);
  t.deepEqual(sizeCheckFailures({ ...cluster, peakBytes: 0 }), ['the size of the processes was not measured']);
  t.deepEqual(sizeCheckFailures({ ...cluster, logged: () => [] }), ['no node logged its memory limit']);
});
