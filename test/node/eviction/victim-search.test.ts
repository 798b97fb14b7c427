import test from 'ava';
import { Arena } from '../../../src/base/arena.ts';
import { EPHEMERAL, KeyTable } from '../../../src/keyspace/key-table.ts';
import { VictimSearch } from '../../../src/node/eviction/victim-search.ts';
import fc from '../../helpers/fast-check.ts';

function put(keys: KeyTable, name: string, deadlineMs: number, valueBytes = 10): number {
  const key = Buffer.from(name);
  return keys.put(key, 0, key.length, new Uint8Array(valueBytes), 0, valueBytes, 1, 1, deadlineMs);
}

test('TTL eviction picks the keys that expire soonest across all partitions, and never a `/.keep` key', (t) => {
  const [near, far] = [new KeyTable(new Arena()), new KeyTable(new Arena())];
  for (let index = 0; index < 100; index += 1) {
    put(near, `${index}`, 9000 + index);
    put(far, `${index}`, 5000 + index);
    put(far, `${index}/.keep`, 1);
  }
  const search = new VictimSearch();
  const each = near.bytesOf(0);
  const run = (count: number): [number, number][] => {
    search.add(0, near, 8000);
    search.add(1, far, 0);
    return [...search.run(count * each)].map(([partition, bytes]) => [partition, bytes / each]);
  };
  t.deepEqual(run(30), [[0, 30]]);
  t.deepEqual(run(1000), [
    [0, 100],
    [1, 100],
  ]);
});

test('TTL eviction picks keys in order of expiry, but leaves `/.keep` and election keys to expire normally', async (t) => {
  const change = fc.record({
    name: fc.constantFrom(
      'a',
      'b',
      'c',
      '.keep',
      '/.keep',
      'a/.keep',
      'a/.keep/b',
      'vine/elections/a',
      'vine/elections',
    ),
    action: fc.constantFrom('put', 'put', 'ephemeral', 'deadline', 'remove'),
    deadlineMs: fc.nat(3),
    valueBytes: fc.constantFrom(0, 500, 40_000),
  });
  const property = fc.property(fc.array(change, { maxLength: 60, size: 'max' }), (changes) => {
    const keys = new KeyTable(new Arena());
    const slots = new Map<string, number>();
    for (const { name, action, deadlineMs, valueBytes } of changes) {
      const slot = slots.get(name) ?? -1;
      if (action === 'put' || action === 'ephemeral')
        slots.set(name, put(keys, name, action === 'put' ? deadlineMs : EPHEMERAL, valueBytes));
      else if (slot >= 0 && action === 'remove' && slots.delete(name)) keys.remove(slot);
      else if (slot >= 0 && !keys.isEphemeral(slot)) keys.setDeadline(slot, deadlineMs);
    }
    const expiring = [...slots]
      .filter(([, slot]) => keys.deadlineMs(slot) > 0)
      .sort(([, one], [, other]) => keys.deadlineMs(one) - keys.deadlineMs(other) || one - other);
    const evictable = expiring.filter(([name]) => !/\/\.keep$|^vine\/elections\//.test(name)).map(([, slot]) => slot);
    t.deepEqual(
      Array.from({ length: evictable.length + 1 }, () => keys.victims.take()),
      [...evictable, -1],
    );
    keys.victims.restore();
    t.is(
      keys.evictableBytes,
      evictable.reduce((sum, slot) => sum + keys.bytesOf(slot), 0),
    );
    const due = new Int32Array(10);
    t.deepEqual(
      [...due.subarray(0, keys.dueSlots(3, due))],
      expiring.map(([, slot]) => slot),
    );
  });
  await fc.assert(property);
});
