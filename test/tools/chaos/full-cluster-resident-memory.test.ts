import test from 'ava';
import { checkResidentMemory } from '../../../tools/chaos/full-cluster/resident-memory.ts';

const MIB = 1024 * 1024;
const LIMIT = 48 * MIB;

/** The largest resident memory of three nodes with that limit after each of 30 rounds. */
const MEASURED = [
  191, 208, 231, 245, 273, 277, 259, 260, 260, 288, 282, 283, 285, 285, 294, 284, 285, 284, 284, 298, 287, 283, 284,
  284, 296, 283, 283, 283, 283, 296,
].map((mib) => mib * MIB);

test('the resident memory check passes if usage levels off after a warm-up', (t) => {
  t.deepEqual(checkResidentMemory(MEASURED, LIMIT), { earlierBytes: 298 * MIB, lastBytes: 296 * MIB });
});

test('the resident memory check fails if the process leaks a tenth of the bytes written to it', (t) => {
  const leaking = MEASURED.map((bytes, round) => bytes + ((round + 1) * LIMIT) / 10);
  t.throws(() => checkResidentMemory(leaking, LIMIT), {
    message: /grew from 394 MiB to 440 MiB .* at most 430\.8 MiB/,
  });
});

test('the resident memory check fails if usage is stable but above the RAM that the manual recommends for a node', (t) => {
  const high = MEASURED.map((bytes) => bytes + 60 * MIB);
  t.throws(() => checkResidentMemory(high, LIMIT), { message: /reached 358 MiB, .* advises 304 MiB/ });
});

test('the resident memory check fails if it has fewer than 15 measurements', (t) => {
  t.throws(() => checkResidentMemory(MEASURED.slice(0, 14), LIMIT), { message: /at least 15 rounds, got 14/ });
});

test('the resident memory check fails if a round has no measurement', (t) => {
  for (const bytes of [0, Number.NaN, Math.max()])
    t.throws(() => checkResidentMemory(MEASURED.with(29, bytes), LIMIT), { message: /no node reported .* round 30/ });
});
