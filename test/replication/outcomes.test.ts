import test from 'ava';
import { isBeyondWindow, Outcomes, RECORDS_MAX, RecordStatus } from '../../src/replication/outcomes.ts';
import fc from '../helpers/fast-check.ts';

const { none, pending, applied, granted } = RecordStatus;

const SLOT = 3;

/** Returns an outcome table with one session, in a slot other than the first. */
function newOutcomes(lowestUnanswered = 0): Outcomes {
  const outcomes = new Outcomes();
  outcomes.resizeSlots(SLOT + 1);
  outcomes.begin(SLOT, lowestUnanswered | 0);
  return outcomes;
}

/** Records an outcome whose fields are derived from the sequence number. */
function record(outcomes: Outcomes, sequence: number, lowestUnanswered: number, status: number = applied): void {
  outcomes.record(SLOT, sequence, lowestUnanswered, status, 9, sequence & 0xff, sequence, ~sequence);
}

/** Returns whether all fields of the stored outcome match this sequence number. */
function isKept(outcomes: Outcomes, sequence: number): boolean {
  return (
    outcomes.status(SLOT, sequence) === applied &&
    outcomes.epoch(SLOT, sequence) === 9 &&
    outcomes.operation(SLOT, sequence) === (sequence & 0xff) &&
    outcomes.payloadHigh(SLOT, sequence) === (sequence | 0) &&
    outcomes.payloadLow(SLOT, sequence) === ~sequence
  );
}

test('R22: the cache of request results, which is used to answer retries, has a result only for the requests that were recorded in it', (t) => {
  const outcomes = newOutcomes();
  record(outcomes, 3, 0);
  t.true(isKept(outcomes, 3));
  t.is(outcomes.status(SLOT, 2), none);
  t.is(outcomes.status(SLOT, 4), none);
  t.is(outcomes.status(SLOT, RECORDS_MAX - 1), none);
});

test('R22: a stored request result keeps an epoch above 2³¹ without overflow', (t) => {
  const outcomes = newOutcomes();
  outcomes.record(SLOT, 1, 0, applied, 2 ** 32 - 1, 2 ** 31 - 1, -1, -2);
  t.is(outcomes.epoch(SLOT, 1), 2 ** 32 - 1);
  t.is(outcomes.operation(SLOT, 1), 2 ** 31 - 1);
  t.deepEqual([outcomes.payloadHigh(SLOT, 1), outcomes.payloadLow(SLOT, 1)], [-1, -2]);
});

test('R22: the cache that detects retries reports a request as pending from when it is appended to the log until its result is stored', (t) => {
  const outcomes = newOutcomes();
  outcomes.markPending(SLOT, 5, 1234);
  t.is(outcomes.status(SLOT, 5), pending);
  t.is(outcomes.pendingPosition(SLOT, 5, 1300), 1234);
  record(outcomes, 5, 0, granted);
  t.is(outcomes.status(SLOT, 5), granted);
});

test('R22: when a client acknowledges replies up to a sequence number, later results stay stored', (t) => {
  const outcomes = newOutcomes();
  for (let sequence = 0; sequence < 6; sequence += 1) record(outcomes, sequence, 0);
  outcomes.advance(SLOT, 4);
  t.is(outcomes.lowestUnanswered(SLOT), 4);
  t.deepEqual(
    [2, 3, 4, 5].map((sequence) => outcomes.isAnswered(SLOT, sequence)),
    [true, true, false, false],
  );
  t.true(isKept(outcomes, 4));
  t.true(isKept(outcomes, 5));
});

test('R22: a new request never gets the stored result of an older, acknowledged request', (t) => {
  const outcomes = newOutcomes();
  for (let sequence = 0; sequence < 8; sequence += 1) record(outcomes, sequence, 0);
  outcomes.advance(SLOT, 8);
  for (let sequence = 8; sequence < 16; sequence += 1) t.is(outcomes.status(SLOT, sequence), none);
  record(outcomes, 9, 8);
  outcomes.advance(SLOT, 20_000);
  for (let sequence = 20_000; sequence < 20_016; sequence += 1) t.is(outcomes.status(SLOT, sequence), none);
});

test('R22: an outdated acknowledgement from a client does not undo a newer one', (t) => {
  const outcomes = newOutcomes(10);
  outcomes.advance(SLOT, 9);
  record(outcomes, 12, 3);
  t.is(outcomes.lowestUnanswered(SLOT), 10);
  t.true(isKept(outcomes, 12));
});

test('R22: the result of a request is not stored if the client has already acknowledged the reply', (t) => {
  const outcomes = newOutcomes();
  record(outcomes, 2, 0);
  record(outcomes, 4, 5);
  t.is(outcomes.lowestUnanswered(SLOT), 5);
  t.true(outcomes.isAnswered(SLOT, 4));
  for (let sequence = 5; sequence < 13; sequence += 1) t.is(outcomes.status(SLOT, sequence), none);
});

test('R22: a session stores the results of up to 4,096 requests to detect retries', (t) => {
  const outcomes = newOutcomes(100);
  t.false(isBeyondWindow(100 + RECORDS_MAX - 1, outcomes.lowestUnanswered(SLOT)));
  t.true(isBeyondWindow(100 + RECORDS_MAX, outcomes.lowestUnanswered(SLOT)));
  t.false(isBeyondWindow(50, outcomes.lowestUnanswered(SLOT)));
  for (let ahead = RECORDS_MAX - 1; ahead >= 0; ahead -= 1) record(outcomes, 100 + ahead, 100);
  for (let ahead = 0; ahead < RECORDS_MAX; ahead += 1) t.true(isKept(outcomes, 100 + ahead));
});

test("R22: no result is stored for a request outside a session's window of 4,096 sequence numbers", (t) => {
  const outcomes = newOutcomes(100);
  outcomes.markPending(SLOT, 99, 1);
  outcomes.markPending(SLOT, 100 + RECORDS_MAX, 1);
  record(outcomes, 100 + RECORDS_MAX, 100);
  for (let ahead = 0; ahead < RECORDS_MAX; ahead += 1) t.is(outcomes.status(SLOT, 100 + ahead), none);
  // Watermarks that almost wrap around 2³² make an old sequence number appear to be ahead again.
  outcomes.advance(SLOT, 100 + 2 ** 31 - 1);
  outcomes.advance(SLOT, 100 + 2 ** 32 - 10_000);
  t.notThrows(() => record(outcomes, 100, outcomes.lowestUnanswered(SLOT)));
});

for (const [name, start] of [
  ['2³¹', 2 ** 31 - 5],
  ['2³²', 2 ** 32 - 5],
] as const) {
  test(`R22: stored request results stay correct when sequence numbers wrap around at ${name}`, (t) => {
    const outcomes = newOutcomes(start);
    t.is(outcomes.lowestUnanswered(SLOT), start | 0);
    for (let step = 0; step < 40; step += 1) {
      const sequence = (start + step) | 0;
      t.false(outcomes.isAnswered(SLOT, sequence));
      t.is(outcomes.status(SLOT, sequence), none);
      record(outcomes, sequence, (start + Math.max(0, step - 20)) | 0);
    }
    t.true(outcomes.isAnswered(SLOT, start | 0));
    for (let step = 19; step < 40; step += 1) t.true(isKept(outcomes, (start + step) | 0));
    t.is(outcomes.status(SLOT, (start + 40) | 0), none);
  });
}

test('R22: the results of all unacknowledged requests stay stored, for random requests and acknowledgements', async (t) => {
  const start = fc.constantFrom(0, 2 ** 31 - 3000, 2 ** 31 - 3, 2 ** 32 - 3000, 2 ** 32 - 3);
  const steps = fc.array(
    fc.record({ ahead: fc.oneof(fc.nat(20), fc.nat(RECORDS_MAX - 1)), advance: fc.oneof(fc.constant(0), fc.nat(40)) }),
    { maxLength: 60 },
  );
  const run = fc.property(start, steps, (first, list) => {
    const outcomes = newOutcomes(first);
    const model = new Set<number>();
    let lowestUnanswered = first;
    for (const { ahead, advance } of list) {
      const sequence = lowestUnanswered + ahead;
      lowestUnanswered += advance;
      record(outcomes, sequence | 0, lowestUnanswered | 0);
      model.add(sequence);
    }
    t.is(outcomes.lowestUnanswered(SLOT), lowestUnanswered | 0);
    for (let sequence = lowestUnanswered; sequence < lowestUnanswered + RECORDS_MAX; sequence += 1) {
      if (isKept(outcomes, sequence | 0) !== model.has(sequence)) t.fail(`${sequence} at mark ${lowestUnanswered}`);
    }
  });
  await fc.assert(run, { numRuns: 100 });
  t.pass();
});
