/** C24: a snapshot restores the slots of a semaphore, and a malformed permit part is rejected. */

import { crc32 } from 'node:zlib';
import test from 'ava';
import { Arena } from '../../../src/base/arena.ts';
import { LockMode } from '../../../src/base/lock-mode.ts';
import { PART_HEAD_BYTES, Part, SLICE_HEAD_BYTES } from '../../../src/state/snapshot/layout.ts';
import { StateLoader } from '../../../src/state/snapshot/state-loader.ts';
import { StateSnapshot } from '../../../src/state/snapshot/state-snapshot.ts';
import * as bodies from '../../helpers/bodies.ts';
import { emptyState, History } from './support/history.ts';

/** Returns the parts of a snapshot in which two requests hold three of four permits and a third waits for two. */
function sampleParts(): Buffer[] {
  const history = new History();
  history.take({ what: 'attach', session: 0, key: 0, drawn: 0, further: 0 });
  for (const further of [0, 1, 1]) history.take({ what: 'permits', session: 0, key: 0, drawn: 1, further });
  const snapshot = new StateSnapshot(history.state, history.head);
  const parts: Buffer[] = [];
  for (let slice = snapshot.next(65_536); slice !== null; slice = snapshot.next(65_536)) {
    for (let rest = Buffer.from(slice).subarray(SLICE_HEAD_BYTES); rest.length > 0;) {
      const length = PART_HEAD_BYTES + rest.readUInt32BE(1);
      parts.push(rest.subarray(0, length));
      rest = rest.subarray(length);
    }
  }
  return parts;
}

function load(parts: readonly Buffer[]): StateLoader {
  const checked = Buffer.concat([bodies.u32(0), ...parts]);
  const loader = new StateLoader(new Arena(), emptyState);
  loader.take(Buffer.concat([bodies.u32(crc32(checked)), checked]));
  return loader;
}

function permitPart(...words: number[]): Buffer {
  return Buffer.concat([Buffer.of(Part.permits), bodies.u32(2 * words.length), ...words.map(bodies.u16)]);
}

const PARTS = sampleParts();
const [FIRST = 0, SECOND = 0, WAITER = 0] = PARTS.flatMap((part, index) => (part[0] === Part.permits ? [index] : []));

test('a snapshot preserves which semaphore permits each holder has', (t) => {
  t.deepEqual(
    [PARTS[FIRST], PARTS[SECOND], PARTS[WAITER]],
    [permitPart(4, 1, 0), permitPart(4, 2, 1, 2), permitPart(4, 2)],
  );
  const { locks } = load(PARTS.with(FIRST, permitPart(4, 1, 3))).state();
  const lock = locks.next(0);
  t.is(locks.permits.nextSlot(locks.firstGranted(lock), 0), 3);
  t.is(locks.permits.heldOf(lock), 3);
});

test('the snapshot loader restores a semaphore whose clients specified different permit limits', (t) => {
  const { locks } = load(PARTS.with(SECOND, permitPart(9, 2, 1, 8)).with(WAITER, permitPart(2, 2))).state();
  const lock = locks.next(0);
  t.deepEqual([locks.permits.limitOf(lock), locks.permits.otherLimitOf(lock, 9)], [9, 2]);
  t.is(locks.permits.nextSlot(locks.grantedAfter(locks.firstGranted(lock)), 2), 8);
});

const MODE_OFFSET = PART_HEAD_BYTES + 27;
const otherMode = Buffer.from(PARTS[WAITER - 1] as Buffer).fill(LockMode.exclusive, MODE_OFFSET, MODE_OFFSET + 1);
const MALFORMED: Readonly<Record<string, readonly [parts: Buffer[], message: RegExp]>> = {
  'is empty': [PARTS.with(FIRST, permitPart()), /invalid number of permits/],
  'has no permits': [PARTS.with(WAITER, permitPart(4, 0)), /invalid number of permits/],
  'has more permits than the limit': [PARTS.with(WAITER, permitPart(4, 5)), /invalid number of permits/],
  'has too high a limit': [PARTS.with(FIRST, permitPart(1025, 1, 0)), /invalid number of permits/],
  'uses a permit number that only a higher limit allows': [
    PARTS.with(FIRST, permitPart(9, 1, 0)).with(SECOND, permitPart(4, 2, 1, 5)),
    /invalid or held twice/,
  ],
  'lists too few permit numbers': [PARTS.with(SECOND, permitPart(4, 2, 1)), /wrong number of permit slots/],
  'gives a permit to a waiter': [PARTS.with(WAITER, permitPart(4, 1, 3)), /wrong number of permit slots/],
  'has a permit number above the limit': [PARTS.with(FIRST, permitPart(4, 1, 4)), /invalid or held twice/],
  'has the permit of another holder': [PARTS.with(SECOND, permitPart(4, 2, 0, 1)), /invalid or held twice/],
  'is repeated': [PARTS.toSpliced(FIRST, 0, permitPart(4, 1, 3)), /do not follow their request/],
  'precedes all requests': [PARTS.toSpliced(FIRST - 1, 0, permitPart(4, 1, 3)), /do not follow their request/],
  'belongs to an exclusive request': [PARTS.with(WAITER - 1, otherMode), /do not follow their request/],
};

for (const [fault, [parts, message]] of Object.entries(MALFORMED)) {
  test(`the snapshot loader rejects a semaphore record that ${fault}`, (t) => {
    t.throws(() => load(parts), { code: 'KV_BAD_FRAME', message });
  });
}
