/** Malformed request bodies: truncated at every byte, too long, random, or with some bytes changed. */
import test from 'ava';
import * as bodies from '../../helpers/bodies.ts';
import { decodeChunks, decodeOne } from '../../helpers/decode.ts';
import fc from '../../helpers/fast-check.ts';
import { FIRST_EPOCH, type ScriptedConnection, ScriptedNode } from '../../helpers/scripted-node.ts';

const PARTITIONS = 4;
const session = Buffer.alloc(16, 1);
/** The second entry of each partition's log, when the session attaches first. */
const attachment = (BigInt(FIRST_EPOCH) << 32n) | 2n;
const key = 'key';

const write = (parts: Partial<bodies.WriteParts> = {}): Buffer =>
  bodies.write({ attachment, sequence: 1, key, ...parts });

/** Valid requests, each with the number of its bytes that are mandatory. */
const requests: readonly [opcode: string, body: Buffer, fixedBytes: number][] = [
  ['GETK', bodies.getk(key), 10],
  ['PUTK', write({ payload: 'value' }), 40],
  ['PUTK', write({ flags: bodies.UPLOADED, payload: bodies.uploadReference(1, 70_000) }), 48],
  ['CASK', write({ flags: bodies.IF_REVISION, payload: 'value' }), 40],
  ['DELK', write(), 40],
  ['INCR', write({ payload: bodies.i64(1n) }), 48],
  ['TTLK', write({ span: 1000 }), 40],
  ['LCKK', write(), 40],
  ['ULKK', write(), 40],
  ['CNCL', write({ payload: bodies.u32(1) }), 44],
  ['ATCH', bodies.attach({ partition: 1, session, name: 'name' }), 31],
  ['KEEP', bodies.keep(session, [0, 1]), 22],
  ['CLOS', bodies.keep(session, [0, 1]), 22],
  ['RNGE', bodies.range({ partitions: [0, 1], prefix: 'k', from: 'k1', to: 'k2' }), 28],
  ['STGE', bodies.upload(1, 10, 0, Buffer.alloc(10)), 12],
];

/** Returns a connection that is logged in and attached to every partition. */
function attached(node = new ScriptedNode({ partitions: PARTITIONS })): ScriptedConnection {
  const connection = node.connect();
  connection.send(bodies.frame('HELO', 0, bodies.hello()));
  for (let partition = 0; partition < PARTITIONS; partition += 1) {
    const reply = decodeOne(connection.send(bodies.frame('ATCH', 1, bodies.attach({ partition, session }))));
    if (Buffer.from(reply.body).readBigUInt64BE(1) !== attachment) throw new Error('attached otherwise');
  }
  return connection;
}

/** Returns the opcode of the reply, or the numeric error code of a FAIL. */
function answer(connection: ScriptedConnection, opcode: string, body: Uint8Array): string | number {
  const reply = decodeOne(connection.send(bodies.frame(opcode, 9, body)));
  return reply.opcode === 'FAIL' ? Buffer.from(reply.body).readUInt16BE(0) : reply.opcode;
}

/** The first lock waits until Raft has committed its lease bound (L15). Later locks get their reply in the same turn. */
function takeFirstLock(node: ScriptedNode, connection: ScriptedConnection): void {
  connection.send(bodies.frame('LCKK', 8, write({ sequence: 2 })));
  node.advance(100);
  decodeOne(connection.received());
}

const BAD_REQUEST = 4;
const BAD_KEY = 5;

/** Whether the request refers to a missing upload, and therefore always fails with KV_BAD_REQUEST. */
function isUploaded(opcode: string, body: Buffer): boolean {
  return opcode === 'PUTK' && body[20] === bodies.UPLOADED;
}

for (const [opcode, body, fixedBytes] of requests) {
  test(`${opcode} of ${body.length} bytes fails with KV_BAD_REQUEST when truncated at any offset`, (t) => {
    const node = new ScriptedNode({ partitions: PARTITIONS });
    const connection = attached(node);
    if (opcode === 'LCKK') takeFirstLock(node, connection);
    for (let end = 0; end < fixedBytes; end += 1)
      t.is(answer(connection, opcode, body.subarray(0, end)), BAD_REQUEST, `cut at ${end}`);
    if (!isUploaded(opcode, body)) t.not(answer(connection, opcode, body), BAD_REQUEST, 'whole');
  });
}

const ofFixedLength = requests.filter(([, body, fixedBytes]) => body.length === fixedBytes);

for (const [opcode, body] of ofFixedLength) {
  test(`${opcode} of ${body.length} bytes fails with KV_BAD_REQUEST when a byte is appended`, (t) => {
    t.is(answer(attached(), opcode, Buffer.concat([body, Buffer.alloc(1)])), BAD_REQUEST);
  });
}

for (const opcode of ['PUTK', 'CASK', 'DELK', 'INCR', 'TTLK', 'LCKK', 'ULKK', 'CNCL']) {
  test(`${opcode} with an empty key fails with KV_BAD_KEY`, (t) => {
    t.is(answer(attached(), opcode, write({ key: '', payload: bodies.i64(0n) })), BAD_KEY);
  });
}

for (const opcode of ['PUTK', 'CASK', 'DELK', 'INCR', 'TTLK', 'LCKK', 'ULKK', 'CNCL']) {
  test(`${opcode} with an unsupported flag fails with KV_BAD_REQUEST`, (t) => {
    const { IF_REVISION, UPLOADED, FENCED, FETCH, STORE, GIVEN_BACK, ONLY_ATTEMPT } = bodies;
    const FOLLOWS = FETCH; // The writes of keys use this bit to name their predecessor.
    const put = IF_REVISION | UPLOADED | FENCED | FOLLOWS | ONLY_ATTEMPT;
    const meant: Record<string, number> = {
      PUTK: put,
      CASK: put,
      DELK: IF_REVISION | FENCED | FOLLOWS | ONLY_ATTEMPT,
      INCR: FENCED | FOLLOWS,
      TTLK: IF_REVISION | FENCED | FOLLOWS | ONLY_ATTEMPT,
      LCKK: FETCH | ONLY_ATTEMPT,
      ULKK: STORE | FOLLOWS | GIVEN_BACK,
    };
    const known = meant[opcode] ?? 0;
    const payloads: Record<string, Buffer> = { INCR: bodies.i64(0n), CNCL: bodies.u32(1) };
    for (const flag of [1, 2, 4, 8, 16, 32, 64, 128].filter((bit) => (bit & known) === 0)) {
      t.is(answer(attached(), opcode, write({ flags: flag, payload: payloads[opcode] ?? '' })), BAD_REQUEST);
    }
  });
}

test('a session registration or scan that names a nonexistent partition is redirected, while a session renewal just skips that partition', (t) => {
  const connection = attached();
  t.is(answer(connection, 'ATCH', bodies.attach({ partition: PARTITIONS, session })), 'MOVD');
  t.is(answer(connection, 'RNGE', bodies.range({ partitions: [65_535] })), 'MOVD');
  t.is(answer(connection, 'RNGE', bodies.range({ partitions: [PARTITIONS] })), 'MOVD');
  t.is(answer(connection, 'RNGE', bodies.range({ partitions: [0, PARTITIONS] })), 'RNGD');
  t.is(answer(connection, 'KEEP', bodies.keep(session, [1, 1, 1, 1, 1])), BAD_REQUEST);
  const kept = decodeOne(connection.send(bodies.frame('KEEP', 1, bodies.keep(session, [65_535, 1, 4, 5, 6]))));
  t.deepEqual(Buffer.from(kept.body), Buffer.concat([bodies.u16(1), bodies.u16(1), bodies.u16(0)]));
});

test('a range read with invalid partitions, limits or flags is rejected', (t) => {
  const connection = attached();
  const invalid: bodies.RangeParts[] = [
    ...[[], [0, 0], [1, 0]].map((partitions) => ({ partitions })),
    ...[0, 10_001].map((entriesMax) => ({ partitions: [0], entriesMax })),
    { partitions: [0], flags: 4 },
    { partitions: [0], to: 'k'.repeat(65_537) },
  ];
  for (const parts of invalid) t.is(answer(connection, 'RNGE', bodies.range(parts)), BAD_REQUEST);
  const backwards = bodies.range({ partitions: [0, 1], from: 'z', to: 'a' });
  t.deepEqual([...decodeOne(connection.send(bodies.frame('RNGE', 1, backwards))).body], [0, 0, 0, 0, 0]);
});

test('opening a session with a lease that is too short or too long fails with KV_BAD_REQUEST', (t) => {
  const connection = attached();
  for (const leaseMs of [0, 99, 60_001, 0xffff_ffff]) {
    t.is(answer(connection, 'ATCH', bodies.attach({ partition: 0, session, leaseMs })), BAD_REQUEST);
  }
});

const opcodes = [...new Set(requests.map(([opcode]) => opcode)), 'BTCH', 'PING', 'STAT', 'TABL', 'NONE'];

test('each request with a random body gets one reply, and the node survives', async (t) => {
  const connection = attached();
  const body = fc.uint8Array({ maxLength: 80 });
  await fc.assert(
    fc.property(
      fc.constantFrom(...opcodes.filter((opcode) => opcode !== 'STGE' && opcode !== 'BTCH')),
      body,
      (opcode, bytes) => {
        answer(connection, opcode, bytes);
      },
    ),
    { numRuns: 2000 },
  );
  t.is(answer(connection, 'PING', Buffer.alloc(0)), 'PONG');
});

test('valid requests with corrupted bytes never crash the node', async (t) => {
  const change = fc.tuple(fc.nat(60), fc.constantFrom(0, 1, 2, 0x7f, 0x80, 0xff));
  const changed = fc.tuple(fc.constantFrom(...requests), fc.array(change, { minLength: 1, maxLength: 4 }));
  await fc.assert(
    fc.property(fc.array(changed, { minLength: 1, maxLength: 20 }), (row) => {
      const connection = attached();
      const frames = row.map(([[opcode, body], changes], index) =>
        bodies.frame(opcode, index, withChanges(body, changes)),
      );
      connection.send(Buffer.concat(frames));
      connection.send(bodies.frame('BTCH', 99, Buffer.concat(frames)));
      t.is(answer(connection, 'PING', Buffer.alloc(0)), 'PONG');
    }),
    { numRuns: 300 },
  );
});

test('arbitrary sequence numbers never crash the node', async (t) => {
  const near = fc.constantFrom(0, 1, 2, 4095, 4096, 4097, 0x7fff_ffff, 0x8000_0000, 0xffff_f000, 0xffff_ffff);
  const number = fc.oneof(near, fc.integer({ min: 0, max: 0xffff_ffff }));
  await fc.assert(
    fc.property(fc.array(fc.tuple(number, number), { minLength: 1, maxLength: 20 }), (pairs) => {
      const connection = attached();
      const frames = pairs.map(([sequence, lowestUnanswered], id) =>
        bodies.frame('INCR', id, write({ sequence, lowestUnanswered, payload: bodies.i64(1n) })),
      );
      connection.send(Buffer.concat(frames));
      t.is(answer(connection, 'PING', Buffer.alloc(0)), 'PONG');
    }),
    { numRuns: 300 },
  );
});

function withChanges(body: Buffer, changes: readonly (readonly [number, number])[]): Buffer {
  const changed = Buffer.from(body);
  for (const [at, byte] of changes) if (at < changed.length) changed[at] = byte;
  return changed;
}

test('a batch of random bytes fails with an error reply', async (t) => {
  const connection = attached();
  await fc.assert(
    fc.property(fc.uint8Array({ minLength: 1, maxLength: 60 }), (bytes) => {
      const replies = decodeChunks([connection.send(bodies.frame('BTCH', 5, bytes))]);
      t.true(replies.some(({ opcode, messageId }) => opcode === 'FAIL' && messageId === 5));
    }),
  );
});
