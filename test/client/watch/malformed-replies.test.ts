/** A malformed reply to a poll or a transaction makes the call fail with KV_BAD_FRAME. */
import test from 'ava';
import type { KeyvalError } from '../../../src/errors.ts';
import * as op from '../../../src/protocol/opcode.ts';
import { bytes, number } from '../../../tools/fuzz/world/frames.ts';
import { A, ATTACHMENT, ClientWorld, TIMEOUT_MS } from '../support/world.ts';

const HEAD = ATTACHMENT + 5n;
const CLUSTER = number(4, 77);

/** Runs `call` against a node that sends `replies` in order. Returns the error code, or the state of the call. */
async function outcomeOf(
  call: (client: ClientWorld['client']) => Promise<unknown>,
  replies: readonly (readonly [opcode: number, body: Uint8Array])[],
): Promise<string> {
  const world = new ClientWorld([A]);
  await world.rest();
  await world.end(A).welcome({ version: 1, primaries: [0], members: [A] });
  let outcome = 'pending';
  call(world.client).then(
    () => (outcome = 'done'),
    (error: KeyvalError) => (outcome = error.code),
  );
  for (const [opcode, body] of replies) {
    await world.pass(0);
    await world.pass(0);
    await world.end(A).say(opcode, world.end(A).only().messageId, body);
  }
  // The client closes the connection after some malformed replies, and the call then ends at its deadline.
  for (let step = 0; step < 4 && outcome === 'pending'; step += 1) await world.pass(step < 2 ? 0 : TIMEOUT_MS);
  await world.rest();
  return outcome;
}

function section(partition: number, ...batches: Uint8Array[]): Uint8Array {
  return bytes(number(2, partition), 0, number(8, HEAD), number(4, bytes(...batches).length), ...batches);
}

function batch(revision: bigint, events: Uint8Array): Uint8Array {
  return bytes(number(8, revision), number(4, events.length), events);
}

/** Starts a watch of a missing key, and sends `last` as the reply to the poll that follows the listing. */
function watchOutcome(last: Uint8Array): Promise<string> {
  const untilSynced = async (client: ClientWorld['client']): Promise<void> => {
    for await (const { type } of client.watch({ key: 'k' })) if (type === 'synced') return;
  };
  return outcomeOf(untilSynced, [
    [op.PLLD, bytes(CLUSTER, section(0))],
    [op.GOTK, new Uint8Array(15)],
    [op.PLLD, bytes(CLUSTER, last)],
  ]);
}

const EVENT = bytes(0, number(2, 1), number(4, 5), 'k', 'value');
const BATCH = batch(HEAD + 1n, EVENT);

function truncations(valid: Uint8Array, from = 1): Uint8Array[] {
  return [...valid.keys()].slice(from).map((length) => valid.subarray(0, length));
}

test('the client rejects a truncated reply to a watch request, at whichever byte it is cut off', async (t) => {
  t.is(await watchOutcome(section(0, BATCH)), 'done');
  const malformed = [
    ...truncations(section(0, BATCH)),
    ...truncations(BATCH).map((cut) => section(0, cut)),
    ...truncations(EVENT).map((cut) => section(0, batch(HEAD + 1n, cut))),
  ];
  for (const body of malformed) t.is(await watchOutcome(body), 'KV_BAD_FRAME', Buffer.from(body).toString('hex'));
});

for (const [what, body] of Object.entries({
  'a partition that was not requested': section(1),
  'no section for a partition that it must confirm': bytes(),
  'two sections for one partition': bytes(section(0), section(0)),
  'an unknown event type': section(0, batch(HEAD + 1n, bytes(9, EVENT.subarray(1)))),
  'a batch that was already received': section(0, batch(HEAD, EVENT)),
  'batches in the wrong order': section(0, batch(HEAD + 2n, EVENT), BATCH),
})) {
  test(`the client rejects a watch poll reply with ${what}`, async (t) => {
    t.is(await watchOutcome(body), 'KV_BAD_FRAME');
  });
}

function failure(outcome: number, index: number): Uint8Array {
  return bytes(outcome, number(8, HEAD), number(4, 1), number(4, index));
}

test('a multi-get reply that does not match the request is rejected', async (t) => {
  const outcome = (body: Uint8Array): Promise<string> =>
    outcomeOf((client) => client.atomic([{ get: 'k' }]), [[op.MGOT, body]]);
  const entry = bytes(number(8, HEAD), number(4, 5), 'value');
  const valid = bytes(1, number(8, HEAD), entry);
  t.is(await outcome(valid), 'done');
  const malformed = [...truncations(valid, 9), bytes(valid, entry), ...truncations(failure(0, 0), 9), failure(0, 1)];
  for (const body of malformed) t.is(await outcome(body), 'KV_BAD_FRAME', Buffer.from(body).toString('hex'));
});

test('the client rejects a transaction reply with an out-of-range operation index or failure reason', async (t) => {
  const outcome = (body: Uint8Array): Promise<string> =>
    outcomeOf(
      (client) =>
        client.atomic([
          { check: 'k', exists: true },
          { put: 'k', value: 'v' },
        ]),
      [
        [op.DONE, bytes(1, number(8, ATTACHMENT))],
        [op.DONE, body],
      ],
    );
  t.is(await outcome(failure(0, 0)), 'KV_CONFLICT');
  t.is(await outcome(failure(0, 2)), 'KV_BAD_FRAME');
  t.is(await outcome(failure(2, 0)), 'KV_BAD_FRAME');
});

test('a truncated reply fails a read with KV_BAD_FRAME and a commit with KV_AMBIGUOUS', async (t) => {
  const read = outcomeOf((client) => client.atomic([{ get: 'k' }]), [[op.MGOT, bytes(1)]]);
  const watch = outcomeOf((client) => client.mirror('k'), [[op.PLLD, bytes(1)]]);
  const commit = outcomeOf(
    (client) => client.atomic([{ put: 'k', value: 'v' }]),
    [
      [op.DONE, bytes(1, number(8, ATTACHMENT))],
      [op.DONE, bytes(1, number(8, HEAD))],
    ],
  );
  t.deepEqual(await Promise.all([read, watch, commit]), ['KV_BAD_FRAME', 'KV_BAD_FRAME', 'KV_AMBIGUOUS']);
});
