/** Tests the reasons that are derived from the messages of nodes. The literal texts are those of released nodes. */
import { deepStrictEqual } from 'node:assert';
import { inspect } from 'node:util';
import test from 'ava';
import { withKeyInMessage } from '../../src/client/input/key-in-errors.ts';
import { type Code, codes, type ErrorReason, KeyvalError, reasonOf } from '../../src/errors.ts';
import * as texts from '../../src/protocol/error-texts.ts';
import { decodeFail } from '../../src/protocol/login.ts';

function decode(code: Code, message: string): KeyvalError {
  return decodeFail(Buffer.concat([Uint8Array.of(0, codes[code].wire), Buffer.from(message)]));
}

const TOO_EARLY = 'no lock is granted for another 60 s (at most --max-lease): holders of a former incarnation may …';
const FULL = 'partition 0: this node has reached --max-memory';

const cases: readonly [Code, string, ErrorReason | undefined][] = [
  ['KV_NO_QUORUM', TOO_EARLY, { kind: 'too-early', forMs: 60_000 }],
  ['KV_NO_QUORUM', texts.tooEarlyText(1500), { kind: 'too-early', forMs: 2000 }],
  ['KV_NO_QUORUM', TOO_EARLY.replace('60', '9'.repeat(400)), { kind: 'too-early', forMs: 60_000 }],
  ['KV_OVERLOADED', TOO_EARLY, undefined],
  ['KV_NO_QUORUM', `partition 1 has no primary (key '${TOO_EARLY}')`, undefined],
  ['KV_NO_QUORUM', 'partition 1: the store is 3 s behind (--store-mode through): slow', { kind: 'store-stall' }],
  ['KV_NO_QUORUM', texts.storeStallText(2, ['a:1'], 3000, 'slow'), { kind: 'store-stall' }],
  ['KV_NO_QUORUM', 'partition 1: KV_RESTARTED: stop all nodes', { kind: 'restarted' }],
  ['KV_NO_QUORUM', `${FULL}; delete keys or raise the limit`, { kind: 'full-replica', problem: FULL }],
  ['KV_BAD_REQUEST', 'a lease of 9000 ms; 100 to 2000 are allowed', { kind: 'lease-limit', limitMs: 2000 }],
  ['KV_BAD_REQUEST', texts.leaseRejectionText(9999, 3000), { kind: 'lease-limit', limitMs: 3000 }],
  ['KV_BAD_REQUEST', 'a lease of 8000 ms; 100 to 0 are allowed', undefined],
  ['KV_BAD_REQUEST', texts.unknownFieldText('flags'), { kind: 'unknown-field', name: 'flags' }],
  ['KV_BAD_REQUEST', "'value' must be a string", { kind: 'value-not-string' }],
  ['KV_BAD_REQUEST', "'key' must be a string", undefined],
];

for (const [code, message, reason] of cases) {
  test(`a ${code} error from a node with the message "${message.slice(0, 50)}" is parsed to the machine-readable reason: ${reason?.kind ?? 'none'}`, (t) => {
    t.deepEqual(reasonOf(decode(code, message)), reason);
  });
}

test('parseObstacle() recognizes the status message of a replica that is out of memory', (t) => {
  t.deepEqual(texts.parseObstacle(texts.fullReplicaText(0, 'this node')), { kind: 'full-replica', problem: FULL });
  t.is(texts.parseObstacle(null), undefined);
});

test('an error retains its machine-readable reason when the name of the key is added to its message', (t) => {
  t.is(reasonOf(withKeyInMessage(decode('KV_NO_QUORUM', TOO_EARLY), 'job'))?.kind, 'too-early');
});

test('an error is not misclassified if its key contains the text of another error message', (t) => {
  const error = withKeyInMessage(decode('KV_NO_QUORUM', 'no primary'), ' s behind (--store-mode through): ');
  t.is(reasonOf(error), undefined);
});

test('the machine-readable reason that is attached to a received error is invisible to inspect() and deepStrictEqual()', (t) => {
  const error = decode('KV_NO_QUORUM', TOO_EARLY);
  const plain = new KeyvalError('KV_NO_QUORUM', TOO_EARLY);
  plain.stack = error.stack as string;
  deepStrictEqual(error, plain);
  t.is(inspect(error, { showHidden: true }), inspect(plain, { showHidden: true }));
});
