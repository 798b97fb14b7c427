/** Values that are too large for one frame are uploaded in chunks and read in fragments. */
import test from 'ava';
import { startNode } from '../../../src/index.ts';
import { INLINE_VALUE_BYTES_MAX, VALUE_BYTES_MAX } from '../../../src/protocol/limits.ts';
import { getk, STORE, UPLOADED, upload, uploadReference } from '../../helpers/bodies.ts';
import { connect } from '../../helpers/connect.ts';
import { RawClient } from '../../helpers/raw-client.ts';
import { codeIn, nextMessageId, RawSession, revisionIn } from '../../helpers/raw-session.ts';

const PARTITIONS = 4;
const PIECE_BYTES = 65_536;
const node = await startNode({ port: 0, logLevel: 'silent', partitions: PARTITIONS });
await node.ready();

test.after.always(() => node.close());

function numbered(bytes: number): Buffer {
  return Buffer.from(Array.from({ length: bytes }, (_, index) => index % 253));
}

interface Peer {
  readonly client: RawClient;
  readonly session: RawSession;
}

async function peer(): Promise<Peer> {
  const client = await RawClient.login(node.address);
  return { client, session: new RawSession(client, PARTITIONS) };
}

/** Uploads a value in chunks, and returns the reply to the last one. */
async function sendUpload(client: RawClient, number: number, value: Buffer): Promise<string> {
  const id = nextMessageId();
  for (let offset = 0; offset < value.length; offset += PIECE_BYTES) {
    client.send('STGE', id, upload(number, value.length, offset, value.subarray(offset, offset + PIECE_BYTES)));
  }
  return codeIn(await client.reply(id));
}

/** Reads a large value and reassembles its fragments. */
async function getLarge(client: RawClient, key: string): Promise<Buffer> {
  const id = nextMessageId();
  const head = await client.request('GETK', id, getk(key));
  if (head.body.readUInt8(0) !== 3) throw new Error(`flags ${head.body.readUInt8(0)}`);
  const value = Buffer.alloc(head.body.readUInt32BE(15));
  for (let received = 0; received < value.length;) {
    const { opcode, body } = await client.reply(id);
    if (opcode !== 'FRAG' || body.readUInt32BE(0) !== received) throw new Error(`${opcode} at ${received}`);
    received += body.copy(value, received, 4);
  }
  return value;
}

test('a value over 64 KiB in a single frame fails with KV_TOO_LARGE, and the connection stays open', async (t) => {
  const { client, session } = await peer();
  const refused = await session.write('PUTK', { key: 'inline', payload: Buffer.alloc(INLINE_VALUE_BYTES_MAX + 1) });
  t.is(codeIn(refused), 'KV_TOO_LARGE');
  t.is((await session.write('PUTK', { key: 'inline', payload: Buffer.alloc(INLINE_VALUE_BYTES_MAX) })).opcode, 'DONE');
  client.destroy();
});

test('an uploaded value is stored intact and read back in fragments', async (t) => {
  const { client, session } = await peer();
  const value = numbered(3 * PIECE_BYTES + 5);
  t.is(await sendUpload(client, 7, value), 'STGD');
  const reply = await session.write('PUTK', {
    key: 'large',
    flags: UPLOADED,
    payload: uploadReference(7, value.length),
  });
  t.is(reply.opcode, 'DONE');
  t.is(Buffer.compare(await getLarge(client, 'large'), value), 0);
  client.destroy();
});

test('L8: a lock release can write a large value that was uploaded in chunks', async (t) => {
  const { client, session } = await peer();
  const value = numbered(2 * PIECE_BYTES);
  const token = revisionIn(await session.write('LCKK', { key: 'released' }));
  const payload = uploadReference(9, value.length);
  t.is(
    codeIn(await session.write('ULKK', { key: 'released', revision: token, flags: UPLOADED, payload })),
    'KV_BAD_REQUEST',
  );
  t.is(await sendUpload(client, 9, value), 'STGD');
  const stored = await session.write('ULKK', { key: 'released', revision: token, flags: UPLOADED | STORE, payload });
  t.is(stored.opcode, 'DONE');
  t.is(Buffer.compare(await getLarge(client, 'released'), value), 0);
  t.is((await session.write('LCKK', { key: 'released' })).opcode, 'LKDK', 'it is free');
  client.destroy();
});

test('the chunks of two uploads can be interleaved with each other and with other requests', async (t) => {
  const { client, session } = await peer();
  const [one, other] = [numbered(2 * PIECE_BYTES), Buffer.alloc(2 * PIECE_BYTES, 9)];
  const [oneId, otherId] = [nextMessageId(), nextMessageId()];
  for (const offset of [0, PIECE_BYTES]) {
    client.send('STGE', oneId, upload(1, one.length, offset, one.subarray(offset, offset + PIECE_BYTES)));
    t.is((await client.request('PING', nextMessageId())).opcode, 'PONG');
    client.send('STGE', otherId, upload(2, other.length, offset, other.subarray(offset, offset + PIECE_BYTES)));
  }
  t.is((await client.reply(oneId)).opcode, 'STGD');
  t.is((await client.reply(otherId)).opcode, 'STGD');
  for (const [number, key] of [
    [1, 'one'],
    [2, 'other'],
  ] as const) {
    await session.write('PUTK', { key, flags: UPLOADED, payload: uploadReference(number, 2 * PIECE_BYTES) });
  }
  t.is(Buffer.compare(await getLarge(client, 'one'), one), 0);
  t.is(Buffer.compare(await getLarge(client, 'other'), other), 0);
  client.destroy();
});

test('an upload over 64 MiB fails with KV_TOO_LARGE at its first chunk, and the connection stays open', async (t) => {
  const { client } = await peer();
  t.is(codeIn(await client.request('STGE', 1, upload(1, VALUE_BYTES_MAX + 1, 0, Buffer.alloc(100)))), 'KV_TOO_LARGE');
  t.is(codeIn(await client.request('STGE', 2, upload(1, 0xffff_ffff, 0, Buffer.alloc(100)))), 'KV_TOO_LARGE');
  t.is(
    codeIn(await client.request('STGE', 3, upload(1, VALUE_BYTES_MAX + 1, 100, Buffer.alloc(100)))),
    'KV_BAD_REQUEST',
  );
  t.is((await client.request('PING', 4)).opcode, 'PONG');
  client.destroy();
});

test('an out-of-order chunk is rejected and discards its upload', async (t) => {
  const { client, session } = await peer();
  const bad: readonly [title: string, body: Buffer][] = [
    ['no piece before it', upload(1, 100, 50, Buffer.alloc(10))],
    ['a gap', upload(2, 100, 60, Buffer.alloc(10))],
    ['another total', upload(2, 99, 50, Buffer.alloc(10))],
    ['past the total', upload(2, 100, 50, Buffer.alloc(51))],
  ];
  for (const [title, body] of bad) {
    client.send('STGE', nextMessageId(), upload(2, 100, 0, Buffer.alloc(50)));
    t.is(codeIn(await client.request('STGE', nextMessageId(), body)), 'KV_BAD_REQUEST', title);
  }
  const named = await session.write('PUTK', { key: 'gone', flags: UPLOADED, payload: uploadReference(2, 100) });
  t.is(codeIn(named), 'KV_BAD_REQUEST');
  client.destroy();
});

test('a chunk at offset 0 restarts an upload', async (t) => {
  const { client, session } = await peer();
  client.send('STGE', nextMessageId(), upload(1, 100, 0, Buffer.alloc(50, 1)));
  const value = Buffer.alloc(80_000, 2);
  t.is(await sendUpload(client, 1, value), 'STGD');
  await session.write('PUTK', { key: 'afresh', flags: UPLOADED, payload: uploadReference(1, value.length) });
  t.is(Buffer.compare(await getLarge(client, 'afresh'), value), 0);
  client.destroy();
});

test('a write with a missing, incomplete or already used upload fails with KV_BAD_REQUEST', async (t) => {
  const { client, session } = await peer();
  const put = (number: number): ReturnType<typeof session.write> =>
    session.write('PUTK', { key: 'uploaded', flags: UPLOADED, payload: uploadReference(number, 70_000) });
  t.is(codeIn(await put(1)), 'KV_BAD_REQUEST');
  client.send('STGE', nextMessageId(), upload(2, 70_000, 0, Buffer.alloc(10)));
  t.is(codeIn(await put(2)), 'KV_BAD_REQUEST');
  await sendUpload(client, 3, Buffer.alloc(70_000));
  t.is((await put(3)).opcode, 'DONE');
  t.is(codeIn(await put(3)), 'KV_BAD_REQUEST');
  client.destroy();
});

test('a connection cannot use the upload of another connection', async (t) => {
  const [one, other] = [await peer(), await peer()];
  await sendUpload(one.client, 1, Buffer.alloc(70_000));
  const stolen = await other.session.write('PUTK', {
    key: 'stolen',
    flags: UPLOADED,
    payload: uploadReference(1, 70_000),
  });
  t.is(codeIn(stolen), 'KV_BAD_REQUEST');
  one.client.destroy();
  other.client.destroy();
});

test('a fifth concurrent upload on one connection fails with KV_OVERLOADED', async (t) => {
  const { client, session } = await peer();
  for (const number of [1, 2, 3, 4]) t.is(await sendUpload(client, number, Buffer.alloc(70_000)), 'STGD');
  t.is(codeIn(await client.request('STGE', nextMessageId(), upload(5, 70_000, 0, Buffer.alloc(10)))), 'KV_OVERLOADED');
  await session.write('PUTK', { key: 'fifth', flags: UPLOADED, payload: uploadReference(1, 70_000) });
  t.is(await sendUpload(client, 5, Buffer.alloc(70_000)), 'STGD');
  client.destroy();
});

test('a rejected write frees its upload', async (t) => {
  const { client, session } = await peer();
  for (let number = 1; number <= 10; number += 1) {
    t.is(await sendUpload(client, number, Buffer.alloc(70_000)), 'STGD');
    const late = { key: 'late', flags: UPLOADED, payload: uploadReference(number, 70_000), timeLeftMs: 0 };
    t.is(codeIn(await session.write('PUTK', late)), 'KV_DEADLINE');
  }
  client.destroy();
});

test('a DROP request discards the chunks of an upload', async (t) => {
  const { client, session } = await peer();
  for (let number = 1; number <= 10; number += 1) {
    t.is(await sendUpload(client, number, Buffer.alloc(70_000)), 'STGD');
    client.send('DROP', number);
  }
  const named = await session.write('PUTK', { key: 'dropped', flags: UPLOADED, payload: uploadReference(10, 70_000) });
  t.is(codeIn(named), 'KV_BAD_REQUEST');
  client.destroy();
});

test('an upload that exceeds the memory limit fails with KV_OUT_OF_MEMORY at its first chunk', async (t) => {
  const small = await startNode({ port: 0, logLevel: 'silent', partitions: 1, maxMemoryBytes: 4 * 1024 * 1024 });
  await small.ready();
  const client = await RawClient.login(small.address);
  const piece = upload(1, 8 * 1024 * 1024, 0, Buffer.alloc(100));
  t.is(codeIn(await client.request('STGE', 1, piece)), 'KV_OUT_OF_MEMORY');
  t.is((await new RawSession(client, 1).write('PUTK', { key: 'small', payload: 'x' })).opcode, 'DONE');
  client.destroy();
  await small.close();
});

test('all replies arrive even if their total size exceeds the output queue', async (t) => {
  const remote = await connect(`keyval://${node.address}`, { codec: 'buffer' });
  const local = await node.client<Uint8Array>({ codec: 'buffer' });
  const value = Buffer.alloc(60_000, 1);
  await remote.put('asked often', value);
  for (const kv of [remote, local]) {
    const values = await Promise.all(Array.from({ length: 300 }, () => kv.get('asked often')));
    t.true(values.every((one) => one?.length === value.length));
    await kv.close();
  }
});

test('a stopping node finishes sending a large value', async (t) => {
  const closing = await startNode({ port: 0, logLevel: 'silent', partitions: 1 });
  await closing.ready();
  const kv = await closing.client<Uint8Array>({ codec: 'buffer' });
  const value = Buffer.alloc(16 * 1024 * 1024, 3);
  await kv.put('under way', value);
  const client = await RawClient.login(closing.address);
  const reading = getLarge(client, 'under way');
  await client.request('PING', nextMessageId());
  await Promise.all([closing.close(), kv.close()]);
  t.is(Buffer.compare(await reading, value), 0);
  await client.closed;
});

test('the client writes and reads values of up to 64 MiB, and rejects larger ones', async (t) => {
  const kv = await connect(`keyval://${node.address}`, { codec: 'buffer' });
  for (const bytes of [INLINE_VALUE_BYTES_MAX, INLINE_VALUE_BYTES_MAX + 1, VALUE_BYTES_MAX]) {
    const value = Buffer.alloc(bytes, bytes & 255);
    await kv.put('library', value);
    t.is(Buffer.compare((await kv.get('library')) as Buffer, value), 0, String(bytes));
  }
  await t.throwsAsync(kv.put('library', Buffer.alloc(VALUE_BYTES_MAX + 1)), { code: 'KV_TOO_LARGE' });
  await kv.close();
});
