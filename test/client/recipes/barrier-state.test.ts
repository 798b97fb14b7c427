import test from 'ava';
import { BarrierState, gateKeyOf } from '../../../src/client/recipes/barrier-state.ts';
import type { WatchEvent } from '../../../src/client/watch/updates.ts';
import fc from '../../helpers/fast-check.ts';

const PREFIX = 'b/barrier{b}/';
const COUNT = 3;

function eventOf(key: string, value: string | null, revision: bigint): WatchEvent<string> {
  return { type: value === null ? 'delete' : 'put', key, value, revision } as WatchEvent<string>;
}

const arrival = fc.record({ count: fc.constantFrom(COUNT, COUNT, COUNT, 5), confirmed: fc.constantFrom(0, 4, 6, 9) });
const change = fc.oneof(
  { weight: 8, arbitrary: fc.record({ ticket: fc.integer({ min: 1, max: 7 }), arrival: fc.option(arrival) }) },
  { weight: 1, arbitrary: fc.record({ gate: fc.option(fc.nat(4)) }) },
);

test('after random arrivals and departures, a barrier selects the same waiting participants to release next as a simple reference implementation', async (t) => {
  const property = fc.property(fc.array(change, { maxLength: 60, size: 'max' }), (changes) => {
    const state = new BarrierState(PREFIX, COUNT);
    const arrivals = new Map<number, { count: number; confirmed: number }>();
    let passed = 0;
    for (const one of changes) {
      if ('gate' in one) {
        passed = one.gate ?? 0;
        state.apply(eventOf(gateKeyOf(PREFIX), one.gate === null ? null : `${one.gate}`, 100n));
      } else {
        const value = one.arrival && `${one.arrival.count} ${one.ticket} ${one.arrival.confirmed}`;
        state.apply(eventOf(`${PREFIX}${`${one.ticket}`.repeat(32)}/.keep`, value, 100n));
        if (one.arrival === null) arrivals.delete(one.ticket);
        else arrivals.set(one.ticket, one.arrival);
      }
      const waiting = [...arrivals].filter(([ticket]) => ticket > passed).sort(([a], [b]) => a - b);
      const group = waiting.filter(([, { count }]) => count === COUNT).slice(0, COUNT);
      const last = group[COUNT - 1]?.[0];
      const isConfirmed = last && group.every(([, { confirmed }]) => confirmed >= last);
      const expected = [waiting[0]?.[1].count ?? COUNT, group.length, last, isConfirmed];
      const actual = [state.countInUse, state.groupSize, state.lastTicket, last && state.isGroupConfirmed()];
      if (actual.join() !== expected.join()) throw new Error(`expected ${expected}, got ${actual}`);
    }
  });
  await t.notThrowsAsync(() => fc.assert(property));
});
