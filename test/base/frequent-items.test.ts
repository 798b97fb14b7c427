import test from 'ava';
import { FrequentItems } from '../../src/base/frequent-items.ts';

test('an item that becomes frequent late is found among many distinct items, within the capacity', (t) => {
  const items = new FrequentItems(64);
  for (let at = 0; at < 60; at += 1) items.add(`early ${at}`, 50);
  for (let at = 0; at < 100_000; at += 1) items.add(at % 20 === 0 ? 'busy' : `${at}`);
  const counts = new Map<string, number>();
  items.forEach((item, count) => void counts.set(item, count));
  t.true(counts.size <= 64);
  const busy = counts.get('busy') ?? 0;
  t.true(busy > 4900 && busy <= 5000, `${busy}`);
});
