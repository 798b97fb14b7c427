/** C27: the validation of RSRV payloads. */
import test from 'ava';
import { reservationKeys, reservationPayload } from '../../src/protocol/reservation-codec.ts';
import { reservationOf } from '../helpers/bodies.ts';

function isValid(payload: Uint8Array): boolean {
  return reservationKeys.isValid(payload, 0, payload.length);
}

test('the client encodes a reservation as the protocol describes it', (t) => {
  const fields = { capacity: Number.MAX_SAFE_INTEGER, refill: 0, periodMs: 1000 };
  const payload = reservationPayload(1, false, fields, 2 ** 40 + 2 ** 31, ['é', 'b', 'c']);
  t.deepEqual(payload, reservationOf(1, { ...fields, isBucket: 0, cost: 2 ** 40 + 2 ** 31 }, ['é', 'b', 'c']));
  t.true(isValid(payload));
});

test('a payload is invalid if a field is out of range, or unless it has exactly three keys', (t) => {
  const valid = reservationOf(0);
  t.true([valid, reservationOf(1, { cost: 0 }), reservationOf(1, { cost: 6 })].every(isValid));
  const invalid = [
    reservationOf(2),
    ...[{ isBucket: 2 }, { cost: 0 }, { cost: 6 }, { refill: 0 }].map((fields) => reservationOf(0, fields)),
    ...[{ periodMs: 0 }, { periodMs: 2 ** 41 }, { capacity: 0 }, { capacity: 2 ** 53 }, { cost: 2 ** 53 }].map(
      (fields) => reservationOf(1, { isBucket: 0, ...fields }),
    ),
    ...['a b', 'a b c d', 'a  c'].map((keys) => reservationOf(0, {}, keys.split(' '))),
    ...Array.from(valid.keys(), (length) => valid.subarray(0, length)),
  ];
  t.deepEqual(invalid.filter(isValid), []);
});
