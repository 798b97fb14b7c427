/**
 * Fuzzes the login handshake of a node, with and without a cluster secret. The node must not throw, and may reply only
 * with a challenge (CHAL), a welcome (WLCM) or an error (FAIL). If it has a secret, it must require proof that the
 * caller knows the secret. An all-zero proof in the input is replaced with the correct one, so that the fuzzer can
 * reach the code after authentication.
 */
import { systemCrypto } from '../../../src/io/process/random.ts';
import { LOGIN_FRAME_LENGTH_MAX } from '../../../src/protocol/limits.ts';
import { callerProof, isPlain } from '../../../src/protocol/login-proofs.ts';
import * as op from '../../../src/protocol/opcode.ts';
import { hello, peerHello, text8 } from '../../../test/helpers/bodies.ts';
import { mustHold, type Target } from '../target.ts';
import { bytes, frame, number, type PlainFrame, readStream } from '../world/frames.ts';
import { CLUSTER, FuzzedNode, MEMBERS, MEMBERS_PARTITIONS, nodeIdOf } from '../world/fuzzed-node.ts';
import { readReplies } from './reply-layout.ts';

const SECRET = new TextEncoder().encode('the secret');
const SELF = MEMBERS[2] as string;
const PROOF_BYTES = 32;
const LIFE = 60;

/** Returns the body of the first handshake frame (HELO) that the cluster member `member` sends to another node. */
export function helloOfPeer(role: number, member: number): Uint8Array {
  const [address = ''] = MEMBERS.slice(member);
  const peer = peerHello({ address, members: MEMBERS, partitions: MEMBERS_PARTITIONS, nodeId: nodeIdOf(member) });
  // The first 8 bytes are the peer's incarnation, the ID that a node picks at each process start.
  peer.fill(1, 0, 8);
  return hello({ role, name: 'fuzz', peer });
}

/** Returns the inputs with which a client and both kinds of peer connection log in, without and with the secret. */
function validLogins(): Uint8Array[] {
  return [hello({ name: 'fuzz', owner: new Uint8Array(8) }), helloOfPeer(1, 0), helloOfPeer(2, 1)].flatMap((body) => [
    bytes(0, frame(op.HELO, 0, body)),
    bytes(1, frame(op.HELO, 0, body), frame(op.PROV, 0, new Uint8Array(PROOF_BYTES))),
  ]);
}

export function loginTarget(seeds: readonly Uint8Array[]): Target {
  const nodes = (): FuzzedNode[] =>
    [null, SECRET].map((secret) => new FuzzedNode({ address: SELF, members: MEMBERS, secret }));
  let both = nodes();
  let turns = 0;
  const valid = validLogins();
  return {
    name: 'login',
    framesFrom: 1,
    inputBytesMax: LOGIN_FRAME_LENGTH_MAX + 300,
    inputsPerLife: LIFE,
    seeds: [...valid, ...seeds.flatMap((seed) => [bytes(0, seed), bytes(1, seed)])],
    words: [...[CLUSTER, ...MEMBERS].map(text8), number(2, 1)],
    reset: () => {
      turns = 0;
      both = nodes();
    },
    run: async (input) => {
      const secret = (input[0] ?? 0) % 2 === 1;
      turns += 1;
      const isWelcomed = await attemptLogin(both[secret ? 1 : 0] as FuzzedNode, secret, input.subarray(1), turns);
      // Only the replay of the seeds passes these very objects, and it passes them to new nodes.
      mustHold(isWelcomed || !valid.includes(input), 'a valid login succeeds');
    },
  };
}

/** Returns whether the node has accepted the login. */
async function attemptLogin(node: FuzzedNode, secret: boolean, input: Uint8Array, turn: number): Promise<boolean> {
  const channel = node.connect();
  const stream = readStream(input, LOGIN_FRAME_LENGTH_MAX);
  const first = stream.frames[0];
  const replies: PlainFrame[] = [];
  let proven = false;
  let at = 0;
  for (const one of stream.frames) {
    const size = 12 + one.body.length;
    let sent = input.subarray(at, at + size);
    at += size;
    if (isProofOfZeros(one) && first !== undefined && replies[0]?.opcode === op.CHAL) {
      const transcript = { hello: first.body, challenge: replies[0].body, called: SELF };
      sent = frame(
        op.PROV,
        one.messageId,
        bytes(callerProof(systemCrypto, SECRET, transcript), isPlain(transcript.challenge) ? '' : text8(SELF)),
      );
      proven = true;
    }
    channel.receive(sent);
    node.endTurn();
    replies.push(...readReplies(channel.take()));
    if (channel.ending) break;
  }
  if (!channel.ending) channel.receive(input.subarray(at));
  for (let round = 0; round < 4; round += 1) await null;
  node.endTurn();
  replies.push(...readReplies(channel.take()));
  const welcome = replies.findIndex(({ opcode }) => opcode === op.WLCM);
  mustHold(welcome <= 1, 'a welcome comes first, or after a challenge');
  mustHold(welcome < 0 || !secret || proven, 'no login succeeds without a valid proof');
  if (welcome < 0) {
    const isRestricted = replies.every(({ opcode }) => opcode === op.CHAL || opcode === op.FAIL);
    mustHold(isRestricted, 'an unauthenticated client receives only CHAL and FAIL');
  }
  channel.close();
  if (turn % 8 === 0) node.advance(700);
  return welcome >= 0;
}

function isProofOfZeros({ opcode, body }: PlainFrame): boolean {
  return opcode >>> 0 === op.PROV && body.length === PROOF_BYTES && body.every((byte) => byte === 0);
}
