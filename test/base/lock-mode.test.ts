/** Tests the six lock modes and their compatibility (L7). */
import test from 'ava';
import { isCompatible, isDownward, LOCK_MODES, LockMode, mayWrite } from '../../src/base/lock-mode.ts';

/** The compatibility table of Snaman and Thiel (table 1). Rows are requested modes, and columns are held modes. */
const TABLE = [
  'yes yes yes yes yes yes', // null
  'yes yes yes yes yes no ', // concurrent read
  'yes yes yes no  no  no ', // concurrent write
  'yes yes no  yes no  no ', // protected read
  'yes yes no  no  no  no ', // protected write
  'yes no  no  no  no  no ', // exclusive
].map((row) => row.match(/\S+/g)?.map((word) => word === 'yes') ?? []);

const MODES = Object.values(LockMode);

function eachPair(visit: (one: number, other: number) => void): void {
  for (const one of MODES) for (const other of MODES) visit(one, other);
}

test('L7: the six lock modes have the numeric codes 0 to 5', (t) => {
  t.deepEqual(MODES, [0, 1, 2, 3, 4, 5]);
  t.is(LOCK_MODES, TABLE.length);
});

test('L7: the compatibility of lock modes matches the table of the VMS lock manager', (t) => {
  eachPair((one, other) => t.is(isCompatible(one, other), TABLE[one]?.[other] === true, `${one} with ${other}`));
});

test('L7: the compatibility of lock modes is symmetric', (t) => {
  eachPair((one, other) => t.is(isCompatible(one, other), isCompatible(other, one), `${one} with ${other}`));
});

test('L7: a change of lock mode is a downgrade if and only if the new mode adds no conflicts', (t) => {
  eachPair((from, to) => {
    const gives = MODES.every((mode) => !isCompatible(from, mode) || isCompatible(to, mode));
    t.is(isDownward(from, to), gives, `${from} to ${to}`);
  });
});

test("L7: any two lock modes are ordered by strength, except 'concurrent write' and 'protected read'", (t) => {
  const sideways: string[] = [];
  eachPair((from, to) => {
    if (!isDownward(from, to) && !isDownward(to, from)) sideways.push(`${from} ${to}`);
    t.true(from !== to || isDownward(from, to));
    t.false(from !== to && isDownward(from, to) && isDownward(to, from), `${from} and ${to}`);
  });
  t.deepEqual(sideways, ['2 3', '3 2']);
});

test("L7: a lock mode allows writing if and only if it conflicts with the mode 'protected read'", (t) => {
  for (const mode of MODES) t.is(mayWrite(mode), !isCompatible(mode, LockMode.protectedRead) || mode === 4, `${mode}`);
  t.deepEqual(MODES.filter(mayWrite), [LockMode.concurrentWrite, LockMode.protectedWrite, LockMode.exclusive]);
});
