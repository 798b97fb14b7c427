/** What the dashboard says about undoing a delete or a restore. */
import test from 'ava';
import { describeUndo } from '../../../src/ui/keys/undo-text.ts';

const VALUE = { bytes: 1000, ttlMs: undefined };

test('a change is called final if no policy records the key or its value has a TTL', (t) => {
  t.is(describeUndo('k', VALUE, false, []), 'This cannot be undone.');
  for (const isRecording of [true, undefined])
    t.regex(describeUndo('k', { ...VALUE, ttlMs: 5 }, isRecording, []), /^This cannot be undone, because .* TTL/);
});

test('a change is called neither final nor saved if the history could not be read', (t) => {
  t.is(describeUndo('k', VALUE, undefined, []), 'The history could not be read, so you may be unable to undo this.');
});

test('the quota with the longest matching prefix decides whether a restore would be rejected', (t) => {
  const quotas = [
    { prefix: 'a/', quotaBytes: 5000, unevictableBytes: 4500 },
    { prefix: 'a/b/', quotaBytes: 5000, unevictableBytes: 3000 },
  ];
  t.regex(describeUndo('a/k', VALUE, true, quotas), /the quota is too full to restore it/);
  for (const key of ['a/b/k', 'other'])
    t.regex(describeUndo(key, VALUE, true, quotas), /Undoing this needs at least 1,000 B/);
});
