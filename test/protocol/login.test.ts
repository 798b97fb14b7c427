import { createHmac } from 'node:crypto';
import test from 'ava';
import type { Random } from '../../src/base/ports.ts';
import { type Code, KeyvalError } from '../../src/errors.ts';
import { systemCrypto } from '../../src/io/process/random.ts';
import { FrameDecoder } from '../../src/protocol/frame-decoder.ts';
import { decodeHello, decodeWelcome, PROOF_BYTES, type Welcome } from '../../src/protocol/hello-codec.ts';
import { PROTOCOL_VERSION } from '../../src/protocol/limits.ts';
import { Callee, Caller, decodeFail } from '../../src/protocol/login.ts';
import { frame, u16 } from '../helpers/bodies.ts';
import { type DecodedFrame, decodeOne } from '../helpers/decode.ts';
import { encoded } from '../helpers/encode.ts';

const SECRET = Buffer.from('a secret of the cluster');
const OTHER_SECRET = Buffer.from('another secret');
const FIELDS = { role: 0, flags: 1, cluster: 'keyval', name: 'test', owner: null, peer: null };
const NODE = { nodeId: 7, clusterId: 'c1c2c3c4c5c6c7c8', address: 'a:1' };
/** A challenge for a client has no version. */
const PLAIN = null;
const TABLE = { version: 1, partitions: 1, self: 0, members: ['a:1'], primaries: Uint16Array.of(0) };

/** Returns a generator that repeats one byte, so that the nonces of the two sides are distinguishable. */
function fixedRandom(byte: number): Random {
  return { u32: () => byte, fill: (target) => void target.fill(byte) };
}

function caller(secret: Uint8Array | null, byte = 1): Caller {
  return new Caller(FIELDS, secret, systemCrypto, fixedRandom(byte));
}

function callee(secret: Uint8Array | null, byte = 101): Callee {
  return new Callee(secret, systemCrypto, fixedRandom(byte));
}

interface Said {
  /** The frame that was written, or null if there was none. */
  readonly frame: DecodedFrame | null;
  readonly bytes: Uint8Array;
}

function said(write: Parameters<typeof encoded>[0]): Said {
  const bytes = encoded(write);
  return { bytes, frame: bytes.length === 0 ? null : decodeOne(bytes) };
}

function hear(to: Caller, bytes: Uint8Array): Said & { readonly welcome: Welcome | null } {
  const decoder = new FrameDecoder();
  decoder.push(bytes);
  decoder.next();
  let welcome: Welcome | null = null;
  const answer = said((writer) => {
    welcome = to.received(decoder, writer);
  });
  return { ...answer, welcome };
}

function welcomeOf(to: Callee): Uint8Array {
  const welcome = { version: 9, incarnation: new Uint8Array(8), table: TABLE, commander: '', maxLeaseMs: 0, ...NODE };
  return encoded((writer) => to.welcome(welcome, writer));
}

function proofIn(welcome: Uint8Array): Uint8Array {
  return decodeWelcome(decodeOne(welcome).body).proof;
}

/** Runs a complete login and returns the frames that were exchanged. */
function login(from: Caller, to: Callee): { hello: Said; challenge: Said; proof: Said; welcome: Uint8Array } {
  const hello = said((writer) => from.start(writer));
  const challenge = said((writer) => void to.hello(hello.frame?.body as Uint8Array, PLAIN, writer));
  const proof = hear(from, challenge.bytes);
  to.proof(proof.frame?.body as Uint8Array);
  const welcome = welcomeOf(to);
  hear(from, welcome);
  return { hello, challenge, proof, welcome };
}

function refuses(
  t: { throws: (run: () => unknown) => unknown; is: (a: unknown, b: unknown) => unknown },
  code: Code,
  run: () => unknown,
): void {
  const error = t.throws(run);
  t.is((error as KeyvalError).code, code);
}

test('a node without a secret accepts a login without a challenge', (t) => {
  const [from, to] = [caller(null), callee(null)];
  const hello = said((writer) => from.start(writer));
  t.is(hello.frame?.opcode, 'HELO');
  const answer = said((writer) => t.true(to.hello(hello.frame?.body as Uint8Array, PLAIN, writer)));
  t.is(answer.frame, null);
  t.deepEqual(proofIn(welcomeOf(to)), new Uint8Array(PROOF_BYTES));
  t.deepEqual(hear(from, welcomeOf(to)).welcome?.table, TABLE);
});

test('the HELO frame carries the supported protocol versions, the cluster name and a nonce', (t) => {
  const hello = decodeHello(said((writer) => caller(null, 5).start(writer)).frame?.body as Uint8Array);
  t.deepEqual(hello, { ...FIELDS, versionOldest: 9, version: PROTOCOL_VERSION, nonce: new Uint8Array(16).fill(5) });
});

test('with a shared secret, the login succeeds after a challenge-response exchange', (t) => {
  const { challenge, proof } = login(caller(SECRET), callee(SECRET));
  t.is(challenge.frame?.opcode, 'CHAL');
  t.deepEqual(challenge.frame?.body, new Uint8Array(16).fill(101));
  t.is(proof.frame?.opcode, 'PROV');
});

test("a login proof is an HMAC-SHA256 over the sender's role, the HELO body and the node's nonce", (t) => {
  const to = callee(SECRET);
  const { hello, challenge, proof } = login(caller(SECRET), to);
  const expected = (side: string): Uint8Array => {
    const hmac = createHmac('sha256', SECRET).update(side);
    hmac.update(hello.frame?.body as Uint8Array).update(challenge.frame?.body as Uint8Array);
    return new Uint8Array(hmac.digest());
  };
  t.deepEqual(proof.frame?.body, expected('caller'));
  t.deepEqual(proofIn(welcomeOf(to)), expected('callee'));
});

test("a login succeeds even if the client's secret has an extra byte order mark and line ending", (t) => {
  const given = Buffer.from(`\ufeff${SECRET}\r\n`);
  const { hello, challenge, proof, welcome } = login(caller(given), callee(SECRET));
  const expected = (side: string): Uint8Array => {
    const hmac = createHmac('sha256', given).update(side);
    hmac.update(hello.frame?.body as Uint8Array).update(challenge.frame?.body as Uint8Array);
    return new Uint8Array(hmac.digest());
  };
  t.deepEqual(proof.frame?.body, expected('caller'));
  t.deepEqual(proofIn(welcome), expected('callee'));
});

test('a node rejects a wrong secret with KV_UNAUTHORIZED', (t) => {
  refuses(t, 'KV_UNAUTHORIZED', () => login(caller(OTHER_SECRET), callee(SECRET)));
});

test('a client without a secret fails with KV_UNAUTHORIZED when the node sends an authentication challenge', (t) => {
  const from = caller(null);
  const hello = said((writer) => from.start(writer));
  const challenge = said((writer) => void callee(SECRET).hello(hello.frame?.body as Uint8Array, PLAIN, writer));
  refuses(t, 'KV_UNAUTHORIZED', () => hear(from, challenge.bytes));
});

test('a client with a secret refuses to log in to a node that has no secret', (t) => {
  const from = caller(SECRET);
  said((writer) => from.start(writer));
  refuses(t, 'KV_UNAUTHORIZED', () => hear(from, welcomeOf(callee(null))));
});

test('a client rejects a node whose login proof (HMAC) was computed with a different secret', (t) => {
  const [from, to] = [caller(SECRET), callee(OTHER_SECRET)];
  const hello = said((writer) => from.start(writer));
  const challenge = said((writer) => void to.hello(hello.frame?.body as Uint8Array, PLAIN, writer));
  hear(from, challenge.bytes);
  refuses(t, 'KV_UNAUTHORIZED', () => hear(from, welcomeOf(to)));
});

test('a node rejects a login proof (HMAC) that is replayed from another login', (t) => {
  const { hello, proof } = login(caller(SECRET, 1), callee(SECRET, 101));
  const later = callee(SECRET, 102);
  said((writer) => void later.hello(hello.frame?.body as Uint8Array, PLAIN, writer));
  refuses(t, 'KV_UNAUTHORIZED', () => later.proof(proof.frame?.body as Uint8Array));
});

test('a client rejects a login reply (WLCM) that is replayed from another login', (t) => {
  const { challenge, welcome } = login(caller(SECRET, 1), callee(SECRET, 101));
  const later = caller(SECRET, 2);
  said((writer) => later.start(writer));
  hear(later, challenge.bytes);
  refuses(t, 'KV_UNAUTHORIZED', () => hear(later, welcome));
});

test("a node rejects a login in which the client sends the node's own proof (HMAC) back to it", (t) => {
  const to = callee(SECRET);
  const hello = said((writer) => caller(SECRET).start(writer));
  said((writer) => void to.hello(hello.frame?.body as Uint8Array, PLAIN, writer));
  refuses(t, 'KV_UNAUTHORIZED', () => to.proof(proofIn(welcomeOf(to))));
});

test('a node rejects the login if the HELO frame was modified in transit', (t) => {
  const [from, to] = [caller(SECRET), callee(SECRET)];
  const hello = said((writer) => from.start(writer));
  const changed = Uint8Array.from(hello.frame?.body as Uint8Array);
  changed[5] = 0; // This byte holds the flags.
  const challenge = said((writer) => void to.hello(changed, PLAIN, writer));
  const proof = hear(from, challenge.bytes);
  refuses(t, 'KV_UNAUTHORIZED', () => to.proof(proof.frame?.body as Uint8Array));
});

test('a node rejects a login proof that has the wrong length or arrives before HELO', (t) => {
  const to = callee(SECRET);
  refuses(t, 'KV_UNAUTHORIZED', () => to.proof(new Uint8Array(PROOF_BYTES)));
  const hello = said((writer) => caller(SECRET).start(writer));
  said((writer) => void to.hello(hello.frame?.body as Uint8Array, PLAIN, writer));
  for (const length of [0, PROOF_BYTES - 1, PROOF_BYTES + 1]) {
    refuses(t, 'KV_UNAUTHORIZED', () => to.proof(new Uint8Array(length)));
  }
  const { proof } = login(caller(SECRET), callee(SECRET));
  const longer = Buffer.concat([proof.frame?.body as Uint8Array, new Uint8Array(1)]);
  const again = callee(SECRET);
  said((writer) => void again.hello(hello.frame?.body as Uint8Array, PLAIN, writer));
  again.proof(proof.frame?.body as Uint8Array);
  refuses(t, 'KV_UNAUTHORIZED', () => again.proof(longer));
});

test('a node without a secret rejects any login proof', (t) => {
  refuses(t, 'KV_UNAUTHORIZED', () => callee(null).proof(new Uint8Array(PROOF_BYTES)));
});

test('a client fails the login with KV_BAD_FRAME on a challenge of the wrong length or an unexpected frame', (t) => {
  for (const wrong of [frame('CHAL', 0, Buffer.alloc(15)), frame('CHAL', 0), frame('GOTK', 0), frame('HELO', 0)]) {
    const from = caller(SECRET);
    said((writer) => from.start(writer));
    refuses(t, 'KV_BAD_FRAME', () => hear(from, wrong));
  }
});

test('a rejected login throws an error with the code and message that the node sent', (t) => {
  const from = caller(null);
  said((writer) => from.start(writer));
  const fail = frame('FAIL', 0, Buffer.concat([u16(8), Buffer.from('another cluster')]));
  const error = t.throws(() => hear(from, fail), { instanceOf: KeyvalError });
  t.is(error?.code, 'KV_WRONG_CLUSTER');
  t.is(error?.message, 'another cluster');
});

test('a FAIL frame that is truncated or has an unknown code still decodes to an error', (t) => {
  t.is(decodeFail(Buffer.concat([u16(60_000), Buffer.from('new')])).code, 'KV_INTERNAL');
  t.is(decodeFail(Buffer.from([0])).code, 'KV_BAD_FRAME');
  t.is(decodeFail(u16(19)).message, '');
});
