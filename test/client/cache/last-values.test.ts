import test from 'ava';
import { LastValues, type Observation } from '../../../src/client/cache/last-values.ts';

const MIB = 2 ** 20;
const OLD = new Uint8Array([1]);
const create = (): LastValues => new LastValues({ monotonicMs: () => 0 });

function observe(values: LastValues, name: string): Observation {
  values.track(name);
  return values.observe(name) as Observation;
}

test('the last values are bounded in number and in bytes', (t) => {
  for (const [length, size, retained] of [
    [10_050, 1, 10_000],
    [40, MIB, 31],
    [1, 9 * MIB, 0],
  ] as const) {
    const [values, bytes] = [create(), new Uint8Array(size)];
    const names = Array.from({ length }, (_, at) => `${at}`);
    for (const name of names) values.onRead(observe(values, name), 1n, bytes, 1);
    t.is(names.filter((name) => values.get(name, 1)).length, retained);
  }
});

test('a result is not retained if its key was invalidated while it was pending, even after an eviction', (t) => {
  const endings: ((values: LastValues, start: Observation) => void)[] = [
    (values, start) => values.onRead(start, 1n, OLD, 1),
    (values, start) => values.onComputed(start, OLD, 1),
    (values, start) => {
      values.invalidate('k');
      values.onStored(start, 0n, 1n, OLD, 1);
    },
  ];
  for (const end of endings)
    for (const event of ['none', 'invalidation', 'eviction']) {
      const values = create();
      const start = observe(values, 'k');
      if (event === 'eviction') for (let at = 0; at < 10_000; at += 1) values.track(`${at}`);
      if (event !== 'none') values.invalidate('k');
      values.track('k');
      end(values, start);
      t.deepEqual(values.get('k', 1), event === 'none' ? OLD : undefined);
    }
});

test('a computation from an outage does not replace a value that was read since', (t) => {
  const [values, newer] = [create(), new Uint8Array([2])];
  const start = observe(values, 'k');
  values.onRead(observe(values, 'k'), 2n, newer, 1);
  values.onComputed(start, OLD, 1);
  t.deepEqual(values.get('k', 1), newer);
});
