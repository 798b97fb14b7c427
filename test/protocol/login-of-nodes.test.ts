/**
 * Tests mutual authentication between nodes. The proofs cover the called node's address, so a man in the middle cannot
 * redirect a login.
 */
import { createHmac } from 'node:crypto';
import test from 'ava';
import { type Code, KeyvalError } from '../../src/errors.ts';
import { systemCrypto, systemRandom } from '../../src/io/process/random.ts';
import { checkCalled } from '../../src/node/connection/peer-hello.ts';
import { FrameDecoder } from '../../src/protocol/frame-decoder.ts';
import { decodeHello, decodeWelcome, Role, type Welcome } from '../../src/protocol/hello-codec.ts';
import { Callee, Caller } from '../../src/protocol/login.ts';
import { type DecodedFrame, decodeOne } from '../helpers/decode.ts';
import { encoded } from '../helpers/encode.ts';

const SECRET = Buffer.from('a secret of the cluster');
const [ANNA, BERTA, CARLA] = ['10.0.0.1:6234', '10.0.0.2:6234', '10.0.0.3:6234'] as const;
const TABLE = { version: 1, partitions: 1, self: 0, members: [BERTA], primaries: Uint16Array.of(0) };

interface Choices {
  /** The newest protocol version that the node supports. */
  readonly version?: number;
  readonly clusterVersion?: number;
  readonly secret?: Uint8Array | null;
}

/** Returns the calling side of a login to `callee`. */
function calling(callee: string, { version = 10, clusterVersion = 10, secret = SECRET }: Choices = {}): Caller {
  const identity = { address: ANNA, nodeId: 1, clusterId: 'c1', partitions: 1, replicas: 1, members: [ANNA] };
  const peer = { incarnation: new Uint8Array(8), ...identity };
  const fields = { role: Role.control, flags: 0, cluster: 'keyval', name: ANNA, owner: null, peer };
  return new Caller({ ...fields, version, clusterVersion }, secret, systemCrypto, systemRandom, callee);
}

/** The called node at `address`. It drives `Callee` in the same way as login-handler.ts. */
class Called {
  readonly #address: string;
  readonly #version: number;
  readonly #callee: Callee;
  #spoken = 0;

  constructor(address: string, { version = 10, secret = SECRET }: Choices = {}) {
    this.#address = address;
    this.#version = version;
    this.#callee = new Callee(secret, systemCrypto, systemRandom);
  }

  hello({ body }: DecodedFrame): DecodedFrame | null {
    const { version, peer } = decodeHello(body);
    this.#spoken = Math.min(this.#version, version);
    const bytes = encoded((writer) => void this.#callee.hello(body, peer === null ? null : this.#spoken, writer));
    return bytes.length === 0 ? null : decodeOne(bytes);
  }

  prove({ body }: DecodedFrame): DecodedFrame {
    const called = this.#callee.proof(body);
    if (called !== '') checkCalled(called, this.#address);
    return this.welcome();
  }

  welcome(): DecodedFrame {
    const said = { incarnation: new Uint8Array(8).fill(7), table: TABLE, nodeId: 2, clusterId: 'c1' };
    const welcome = { ...said, version: this.#spoken, address: this.#address, commander: '', maxLeaseMs: 0 };
    return decodeOne(encoded((writer) => this.#callee.welcome(welcome, writer)));
  }
}

function started(caller: Caller): DecodedFrame {
  return decodeOne(encoded((writer) => caller.start(writer)));
}

function hear(caller: Caller, { opcode, body }: Pick<DecodedFrame, 'opcode' | 'body'>): DecodedFrame | Welcome {
  const decoder = new FrameDecoder();
  decoder.push(
    encoded((writer) => {
      writer.begin(Buffer.from(opcode).readUInt32BE(), 0);
      writer.bytes(body, 0, body.length);
      writer.end();
    }),
  );
  decoder.next();
  let welcome: Welcome | null = null;
  const answer = encoded((writer) => {
    welcome = caller.received(decoder, writer);
  });
  return welcome ?? decodeOne(answer);
}

/** Runs a login and forwards every frame unchanged. */
function login(caller: Caller, called: Called): Welcome {
  const challenge = called.hello(started(caller)) as DecodedFrame;
  return hear(caller, called.prove(hear(caller, challenge) as DecodedFrame)) as Welcome;
}

function codeOf(run: () => unknown): Code | 'let in' {
  try {
    run();
    return 'let in';
  } catch (error) {
    if (error instanceof KeyvalError) return error.code;
    throw error;
  }
}

test('a node logs in to another node that has the expected address and the same secret', (t) => {
  t.is(login(calling(BERTA), new Called(BERTA)).address, BERTA);
});

test("a node's login proof is an HMAC-SHA256 over the handshake, including the target node's address", (t) => {
  const [caller, called] = [calling(BERTA), new Called(BERTA)];
  const hello = started(caller);
  const challenge = called.hello(hello) as DecodedFrame;
  const proof = hear(caller, challenge) as DecodedFrame;
  const name = proof.body.subarray(32);
  t.is(Buffer.from(name).toString('latin1'), `\x0d${BERTA}`);
  const hmac = (...parts: (string | Uint8Array)[]): Uint8Array => {
    const sum = createHmac('sha256', SECRET);
    for (const part of parts) sum.update(part);
    return new Uint8Array(sum.digest());
  };
  const ofCaller = hmac('node caller', challenge.body, name, hello.body);
  t.deepEqual(proof.body.subarray(0, 32), ofCaller);
  const { body } = called.prove(proof);
  t.deepEqual(decodeWelcome(body).proof, hmac('node callee', ofCaller, body.subarray(0, 10), body.subarray(42)));
});

test('both nodes reject a login that an attacker redirects to another node or back to the caller', (t) => {
  for (const address of [CARLA, ANNA]) {
    const [caller, called] = [calling(BERTA), new Called(address)];
    const proof = hear(caller, called.hello(started(caller)) as DecodedFrame) as DecodedFrame;
    t.is(
      codeOf(() => called.prove(proof)),
      'KV_CONFIG_MISMATCH',
    );
    // The man in the middle replaces the called address with that of the node it redirects to.
    const body = Buffer.concat([proof.body.subarray(0, 32), Buffer.of(address.length), Buffer.from(address)]);
    t.is(
      codeOf(() => new Called(address).prove({ ...proof, body })),
      'KV_UNAUTHORIZED',
    );
    t.is(
      codeOf(() => called.prove({ ...proof, body })),
      'KV_UNAUTHORIZED',
    );
    t.is(
      codeOf(() => hear(caller, called.welcome())),
      'KV_UNAUTHORIZED',
    );
  }
});

test("a node sends no proof for a client's challenge, which would not cover the called address", (t) => {
  const [caller, called] = [calling(BERTA), new Called(CARLA)];
  const { opcode, body } = called.hello(started(caller)) as DecodedFrame;
  t.is(
    codeOf(() => hear(caller, { opcode, body: body.subarray(0, 16) })),
    'KV_BAD_FRAME',
  );
});

test("a node rejects a client's proof in the login of another node", (t) => {
  const called = new Called(CARLA);
  const hello = started(calling(BERTA));
  const challenge = called.hello(hello) as DecodedFrame;
  for (const signed of [challenge.body, challenge.body.subarray(0, 16)]) {
    const body = createHmac('sha256', SECRET).update('caller').update(hello.body).update(signed).digest();
    t.is(
      codeOf(() => called.prove({ ...hello, body })),
      'KV_UNAUTHORIZED',
    );
  }
});

test('a connecting node rejects a login reply (WLCM) that was modified in transit', (t) => {
  for (const at of [1, 2, 50, -1]) {
    const [caller, called] = [calling(BERTA), new Called(BERTA)];
    const proof = hear(caller, called.hello(started(caller)) as DecodedFrame) as DecodedFrame;
    const welcome = called.prove(proof);
    const changed = Uint8Array.from(welcome.body);
    const place = at < 0 ? changed.length + at : at;
    changed[place] = (changed[place] as number) ^ 1;
    t.not(
      codeOf(() => hear(caller, { opcode: 'WLCM', body: changed })),
      'let in',
      `byte ${place}`,
    );
  }
});

test('nodes with protocol versions 9 and 10 can log in to each other until the cluster upgrades to version 10', (t) => {
  t.is(login(calling(BERTA, { clusterVersion: 9 }), new Called(BERTA, { version: 9 })).version, 9);
  t.is(login(calling(BERTA, { version: 9, clusterVersion: 9 }), new Called(BERTA)).version, 9);
  t.is(
    codeOf(() => login(calling(BERTA), new Called(BERTA, { version: 9 }))),
    'KV_VERSION',
  );
});

test('a node in a cluster on protocol version 10 rejects a version 9 peer with KV_VERSION, even without a secret', (t) => {
  const [caller, called] = [calling(BERTA, { secret: null }), new Called(BERTA, { version: 9, secret: null })];
  t.is(called.hello(started(caller)), null);
  t.is(
    codeOf(() => hear(caller, called.welcome())),
    'KV_VERSION',
  );
});
