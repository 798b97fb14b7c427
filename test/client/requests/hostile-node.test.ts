/**
 * If a node sends invalid replies, requests fail with a KeyvalError and the client does not crash. Fuzzing found these
 * cases.
 */
import test, { type ExecutionContext } from 'ava';
import { KeyvalError } from '../../../src/errors.ts';
import { PROTOCOL_VERSION } from '../../../src/protocol/limits.ts';
import * as op from '../../../src/protocol/opcode.ts';
import { bytes, frame, number } from '../../../tools/fuzz/world/frames.ts';
import { A, ClientWorld } from '../support/world.ts';

const REQUEST_MS = 300;

interface TableParts {
  readonly partitions?: number;
  readonly self?: number;
  readonly primary?: number;
}

function welcome({ partitions = 2, self = 0, primary = 0 }: TableParts = {}): Uint8Array {
  const primaries = Array.from({ length: partitions }, () => number(2, primary));
  const table = bytes(number(4, 1), number(2, partitions), number(2, self), number(2, 1), 14, A, ...primaries);
  const node = bytes(number(6, 7), 2, 'c1', 14, A, 0, number(4, 0));
  return frame(op.WLCM, 0, number(2, PROTOCOL_VERSION), new Uint8Array(8).fill(1), new Uint8Array(32), table, node);
}

/** A client that is logged in. */
async function connected(): Promise<ClientWorld> {
  const world = new ClientWorld([A], { timeoutMs: REQUEST_MS });
  await world.rest();
  await say(world, welcome());
  return world;
}

async function say(world: ClientWorld, sent: Uint8Array): Promise<void> {
  world.end(A).channel.receive(sent);
  await world.rest();
}

/** The error that the request ends with, at its deadline at the latest. */
async function errorOf(t: ExecutionContext, world: ClientWorld, request: Promise<unknown>): Promise<KeyvalError> {
  let outcome: unknown = null;
  void request.then(
    () => {
      outcome = new Error('it succeeded');
    },
    (error: unknown) => {
      outcome = error;
    },
  );
  for (let step = 0; step < 5 && outcome === null; step += 1) await world.pass(REQUEST_MS);
  t.true(outcome instanceof KeyvalError, String(outcome));
  return outcome as KeyvalError;
}

test('scan() fails with KV_BAD_FRAME if a page has fewer entries than its header declares', async (t) => {
  const world = await connected();
  const entries = world.client.scan()[Symbol.asyncIterator]();
  const first = entries.next();
  first.catch(() => undefined);
  await world.rest();
  await say(world, frame(op.RNGD, 1, 0, number(2, 0xffff), number(2, 0)));
  t.is((await errorOf(t, world, first)).code, 'KV_BAD_FRAME');
});

test("get() fails with KV_BAD_FRAME if the node sends a 'queued' reply, which is meant for lock requests", async (t) => {
  const world = await connected();
  const get = world.client.get('key');
  await world.rest();
  await say(world, frame(op.WAIT, 1));
  t.is((await errorOf(t, world, get)).code, 'KV_BAD_FRAME');
});

for (const [title, reply] of [
  ['a ping reply', frame(op.PONG, 1)],
  ['a value', frame(op.GOTK, 1, 1, number(8, 1), number(6, 0), 'value')],
  ['an opcode of zeros', frame(0, 1)],
  ['a truncated revision number', frame(op.DONE, 1, 1, number(4, 1))],
] as const) {
  test(`a write fails with a KeyvalError if the request to open its session is answered with ${title}`, async (t) => {
    const world = await connected();
    const put = world.client.put('key', 'value');
    await world.rest();
    t.notThrows(() => world.end(A).channel.receive(reply));
    await errorOf(t, world, put);
  });
}

test('incr() fails with KV_AMBIGUOUS if the reply lacks the new value', async (t) => {
  const world = await connected();
  const sum = world.client.incr('n');
  await world.rest();
  await say(world, frame(op.DONE, 1, 1, number(8, 1)));
  await say(world, frame(op.DONE, 2, 1, number(8, 2)));
  t.is((await errorOf(t, world, sum)).code, 'KV_AMBIGUOUS');
});

for (const [title, parts] of [
  ['a partition count that is not a power of two', { partitions: 3 }],
  ['no partitions', { partitions: 0 }],
  ['a primary that is not a member', { primary: 1 }],
  ['a sender that is not a member', { self: 1 }],
] as const) {
  test(`a login reply is rejected if its routing table has ${title}`, async (t) => {
    const world = new ClientWorld([A], { timeoutMs: REQUEST_MS });
    const told: string[] = [];
    world.client.on('status', ({ state, error }) => told.push(`${state} ${error?.code}`));
    await world.rest();
    t.notThrows(() => world.end(A).channel.receive(welcome(parts)));
    await world.rest();
    t.is(told[0], 'refused KV_BAD_FRAME');
  });
}

const replies: readonly [
  title: string,
  ask: (world: ClientWorld) => Promise<unknown>,
  opcode: number,
  bytes: number,
][] = [
  [
    'an export page with a truncated header is rejected as malformed',
    (world) => first(world.client.exportPartition(0)),
    op.XPRD,
    54,
  ],
  [
    'a digest reply with a truncated header is rejected as malformed',
    (world) => world.client.digest('key'),
    op.HSHD,
    14,
  ],
  [
    'a load reply with a truncated header is rejected as malformed',
    (world) => world.client.load('{"key":"a","value":"b"}'),
    op.LODD,
    9,
  ],
];

async function first(pages: AsyncIterable<unknown>): Promise<unknown> {
  for await (const page of pages) return page;
  return null;
}

for (const [title, ask, opcode, length] of replies) {
  test(title, async (t) => {
    const world = await connected();
    const asked = ask(world);
    asked.catch(() => undefined);
    await world.rest();
    await say(world, frame(opcode, 1, new Uint8Array(length)));
    t.regex((await errorOf(t, world, asked)).message, /sent an unexpected or malformed \w+ reply|connection broke/);
  });
}

test('load() fails with KV_BAD_FRAME if the reply lists fewer failures than its header declares', async (t) => {
  const world = await connected();
  const asked = world.client.load('{"key":"a","value":"b"}');
  asked.catch(() => undefined);
  await world.rest();
  await say(world, frame(op.LODD, 1, number(4, 0), number(4, 2), number(2, 2)));
  t.is((await errorOf(t, world, asked)).code, 'KV_BAD_FRAME');
});
