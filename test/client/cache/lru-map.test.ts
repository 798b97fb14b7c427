import test from 'ava';
import { LruMap } from '../../../src/client/cache/lru-map.ts';

test('P6: LruMap evicts the least recently used entries to stay within its byte limit, also on resize', (t) => {
  const map = new LruMap<string>(10, 30);
  const kept = (): string => [...'abcd'].map((name) => map.peek(name)).join('');
  for (const name of 'abcd') map.set(name, name, 9);
  t.is(kept(), 'bcd');
  map.get('b');
  map.resize('d', 19);
  t.is(kept(), 'bd');
  map.clear();
  map.set('a', 'a', 29);
  t.is(kept(), 'a');
});
