import test from 'ava';
import { CURSOR_LIFETIME_MS, Cursors } from '../../src/redis/cursors.ts';

const POSITION = { after: 'a'.repeat(30_000), last: 'z', prefixLength: 0 };

function cursorsAt(time: { ms: number }, remote: unknown = null): Cursors {
  let last = 2 ** 32;
  const ports = { clock: { monotonicMs: () => time.ms }, random: { u32: () => --last } };
  return new Cursors(ports, { ownSlot: 254, queryOne: async () => remote });
}

test('a cursor is a safe integer that works only for its user, and until it expires', (t) => {
  const time = { ms: 0 };
  const cursors = cursorsAt(time);
  const cursor = cursors.issue('anna', POSITION);
  t.true(Number.isSafeInteger(Number(cursor)));
  t.is(cursors.use('ben', cursor), null);
  t.is(cursors.use('anna', cursor), POSITION);
  time.ms = CURSOR_LIFETIME_MS;
  t.is(cursors.use('anna', cursor), null);
});

test('a long scan does not evict the cursor of a slow one', (t) => {
  const cursors = cursorsAt({ ms: 0 });
  const slow = cursors.issue('anna', POSITION);
  for (let page = 0; page < 1000; page += 1) cursors.use('anna', cursors.issue('anna', POSITION));
  t.is(cursors.use('anna', slow), POSITION);
});

test('a user that abandons many scans loses its own oldest cursors', (t) => {
  const cursors = cursorsAt({ ms: 0 });
  const other = cursors.issue('ben', POSITION);
  const own = Array.from({ length: 1000 }, () => cursors.issue('anna', POSITION));
  t.is(cursors.use('anna', own[0] as string), null);
  t.is(cursors.use('anna', own[999] as string), POSITION);
  t.is(cursors.use('ben', other), POSITION);
});

test('a malformed position from another node counts as an unknown cursor', async (t) => {
  t.is(await cursorsAt({ ms: 0 }, { after: 1 }).find('anna', '257'), null);
});
