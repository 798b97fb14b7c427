/** R21: the locks and feeds of a snapshot are encoded in chunks. */
import test from 'ava';
import { Arena } from '../../../src/base/arena.ts';
import { LockMode } from '../../../src/base/lock-mode.ts';
import { controlParts } from '../../../src/state/snapshot/control-parts.ts';
import { CHUNK_BYTES } from '../../../src/state/snapshot/part-writer.ts';
import { StateLoader } from '../../../src/state/snapshot/state-loader.ts';
import { StateSnapshot } from '../../../src/state/snapshot/state-snapshot.ts';
import { emptyState, History } from './support/history.ts';

const COUNT = 10_000;

test('a snapshot restores many locks and feeds, and frees their chunks as it sends them', (t) => {
  const history = new History();
  history.take({ what: 'attach', session: 0, key: 0, drawn: 0, further: 0 });
  const { locks, feeds } = history.state;
  for (let number = 1; number <= COUNT; number += 1) {
    const key = Buffer.from(`lock ${number}`);
    const request = locks.requests.take(0, number, LockMode.exclusive, 0);
    locks.requests.setLabel(request, 'ö'.repeat(number % 3));
    locks.acquire(key, 0, key.length, request, 1, number, history.timeMs, false);
    feeds.add(number % 2, key, 0, key.length, 1, number);
  }
  const chunks = controlParts(history.state);
  t.true(chunks.length > 2 && chunks.every(({ length }) => length < 2 * CHUNK_BYTES));
  const snapshot = new StateSnapshot(history.state, history.head);
  const loader = new StateLoader(new Arena(), emptyState);
  while (!snapshot.hasEnded) {
    const before = snapshot.bytes;
    loader.take(snapshot.next(50_000) as Uint8Array);
    t.true(snapshot.bytes < before);
  }
  const restored = loader.state();
  t.deepEqual([restored.locks.size, restored.feeds.size, restored.locks.requests.label(1)], [COUNT, COUNT, 'öö']);
  t.true(Buffer.concat(controlParts(restored)).equals(Buffer.concat(chunks)));
});
