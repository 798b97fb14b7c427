/** Tests the history of lost locks that a partition retains (L14). */
import test from 'ava';
import { LOSS_KEY_BYTES_MAX, LOSS_TEXT_MAX, LOSSES_MAX, type Loss, LossCause, Losses } from '../../src/lock/losses.ts';

function loss(key: string, atMs: number, rest: Partial<Loss> = {}): Loss {
  return {
    cause: LossCause.expired,
    atMs,
    key: Buffer.from(key),
    keyLength: Buffer.byteLength(key),
    epoch: 9,
    operation: atMs,
    mode: 5,
    flow: 0,
    sinceMs: 0,
    delayMs: 0,
    session: 'aa'.repeat(16),
    name: 'host:1',
    label: '',
    by: '',
    ...rest,
  };
}

function times(losses: Iterable<Loss>): number[] {
  return [...losses].map(({ atMs }) => atMs);
}

test('the history of locks that ended without a normal release, such as by lease expiry, returns the records of a key newest first', (t) => {
  const losses = new Losses();
  for (const [at, key] of ['a', 'b', 'a', 'ab'].entries()) losses.add(loss(key, at + 1));
  t.deepEqual(times(losses.of(Buffer.from('a'))), [3, 1]);
  t.deepEqual(times(losses.of(Buffer.from('c'))), []);
});

test('the history of locks that ended without a normal release, such as by lease expiry, replicates only the latest 64 records', (t) => {
  const losses = new Losses();
  losses.sinceMs = 1;
  for (let at = 1; at <= LOSSES_MAX + 10; at += 1) losses.add(loss('k', at * 100));
  t.is(losses.added, LOSSES_MAX + 10);
  t.is(losses.sinceMs, 1000);
  t.deepEqual(times(losses.from(0)).slice(0, 2), [1100, 1200]);
  t.deepEqual(times(losses.from(LOSSES_MAX + 8)), [(LOSSES_MAX + 9) * 100, (LOSSES_MAX + 10) * 100]);
  t.is(losses.of(Buffer.from('k')).length, LOSSES_MAX);
});

test('the record of a lock that ended without a normal release truncates a long key, client name or label without splitting a character', (t) => {
  const losses = new Losses();
  const long = `${'x'.repeat(LOSS_TEXT_MAX - 1)}😀`;
  const key = 'k'.repeat(1000);
  losses.add(loss(key, 1, { name: long, label: long, by: long }));
  const [kept] = losses.from(0);
  t.is(kept?.key.length, LOSS_KEY_BYTES_MAX);
  t.is(kept?.keyLength, 1000);
  for (const text of [kept?.name, kept?.label, kept?.by]) t.true(text?.isWellFormed());
  t.is(losses.of(Buffer.from(key)).length, 1);
  t.is(losses.of(Buffer.from('k'.repeat(999))).length, 0, 'a key of a different length does not match');
});

test("restore() reproduces another replica's history of the locks that ended without a normal release, such as by lease expiry", (t) => {
  for (const count of [0, 3, LOSSES_MAX, LOSSES_MAX + 5]) {
    const losses = new Losses();
    for (let at = 1; at <= count; at += 1) losses.add(loss('k', at));
    const copy = new Losses();
    copy.restore(losses.added, losses.sinceMs, [...losses.from(0)]);
    for (const one of [losses, copy]) one.add(loss('more', 1000));
    t.deepEqual([...copy.from(0)], [...losses.from(0)]);
    t.is(copy.sinceMs, losses.sinceMs);
  }
});

test('one partition retains 2,048 losses, until newer ones of another partition displace them', (t) => {
  const node = {};
  const [one, other] = [new Losses(node), new Losses(node)];
  for (let at = 1; at <= 2050; at += 1) one.add(loss(`k${at}`, at));
  t.deepEqual([one.all().length, one.knownSinceMs, times(one.of(Buffer.from('k3')))], [2048, 2, [3]]);
  for (let at = 1; at <= 2048; at += 1) other.add(loss('k', at));
  t.deepEqual([one.all().length, one.knownSinceMs], [LOSSES_MAX, 2050 - LOSSES_MAX]);
});

test('the history is not reported as complete before the end of a session with very many locks', (t) => {
  const losses = new Losses();
  for (let count = 0; count < 2 * LOSSES_MAX; count += 1) losses.add(loss(`k${count}`, 7));
  t.is(losses.knownSinceMs, 7);
});

test('the summary of the broken locks of a session is restored from a snapshot, and ends with its newest loss', (t) => {
  const losses = new Losses();
  const broken = (session: string, atMs: number): Loss => loss('k', atMs, { cause: LossCause.broken, session });
  for (const one of [broken('a', 1), broken('b', 2), broken('a', 3), loss('k', 4, { session: 'c' })]) losses.add(one);
  const copy = new Losses();
  copy.restore(losses.added, losses.sinceMs, [...losses.from(0)]);
  for (const history of [losses, copy]) {
    t.like(history.breaksOf('a'), { newest: { atMs: 3 }, hasEarlier: true });
    t.like(history.breaksOf('b'), { newest: { atMs: 2 }, hasEarlier: false });
    t.is(history.breaksOf('c'), undefined);
  }
  while (losses.all()[0]?.atMs !== 3) losses.add(loss('k', 5));
  t.is(losses.breaksOf('b'), undefined);
  t.like(losses.breaksOf('a'), { newest: { atMs: 3 }, hasEarlier: true });
  losses.add(loss('k', 5));
  t.is(losses.breaksOf('a'), undefined);
});
