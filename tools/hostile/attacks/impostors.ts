/**
 * Attacks on authentication: wrong secrets, fake peers, guessed session IDs, and clients that send frames reserved for
 * nodes.
 */

import { createHmac } from 'node:crypto';
import * as opcodes from '../../../src/protocol/opcode.ts';
import * as bodies from '../../../test/helpers/bodies.ts';
import { frame, peerHello } from '../../../test/helpers/bodies.ts';
import { type Attack, type AttackContext, attachTo, keysOf, newSession, patience, randomBytes } from '../attack.ts';
import { type Exchange, exchangeAttack } from '../exchange.ts';
import { codeIn, describeReply, HELO, hello, type ReceivedFrame, Wire } from '../wire.ts';

const ofClients =
  'HELO GETK GETL PUTK PUTS DELK CASK INCR TTLK RATE RSRV ATOM MGET MGTL POLL UNPL LCKK ULKK CNCL WANT ATCH KEEP CLOS RNGE XPRT HASH STGE BTCH LOAD PING STAT TABL CLUS VINE';
const everything = Object.keys(opcodes).filter((name) => /^[A-Z]{4}$/.test(name));
/** The opcodes that a client must not send: replies, and messages between nodes. */
const notOfClients = everything.filter((name) => !ofClients.includes(name));

const as = 'stranger to the secret';

const unauthenticated = exchangeAttack({
  name: 'unauthenticated',
  does: 'sends every opcode before the login, and in place of the proof of the secret',
  atATime: 8,
  make: async () => {
    const bodiesToTry = [Buffer.alloc(0), bodies.getk('key'), Buffer.alloc(64, 1)];
    return everything.flatMap((opcode) => {
      const refused = opcode === 'HELO' ? 'KV_BAD_REQUEST' : 'KV_BAD_FRAME';
      const unproved = ['CHAL', opcode === 'PROV' ? 'KV_UNAUTHORIZED' : 'KV_BAD_FRAME'];
      return bodiesToTry.flatMap((body): Exchange[] => {
        const bytes = frame(opcode, 5, body);
        return [
          { what: `${opcode} first`, bytes, answers: [refused] },
          { what: `${opcode} first, with a secret set`, as, bytes, answers: [refused] },
          { what: `${opcode} instead of the proof`, as, bytes: HELO, proof: () => bytes, answers: unproved },
        ];
      });
    });
  },
});

type Prove = (secret: string, helloBody: Buffer, nonce: Buffer) => Buffer;

/** Computes the login's challenge response from docs/internals/protocol.md, without using keyval's own code. */
const prove =
  (side: string): Prove =>
  (secret, helloBody, nonce) =>
    createHmac('sha256', secret).update(side).update(helloBody).update(nonce).digest();
const right = prove('caller');

const falseProofs: Readonly<Record<string, Prove>> = {
  'a wrong secret': (_, body, nonce) => right('wrong', body, nonce),
  'a secret cut short': (secret, body, nonce) => right(secret.slice(0, -1), body, nonce),
  'an empty secret': (_, body, nonce) => right('', body, nonce),
  "the node's own kind of proof": prove('callee'),
  'a proof of another HELO': (secret, _, nonce) => right(secret, hello({ name: 'other' }), nonce),
  'a proof of another nonce': (secret, body) => right(secret, body, Buffer.alloc(16)),
  'a proof with one bit flipped': (...said) => {
    const proof = right(...said);
    proof[31] = (proof[31] as number) ^ 1;
    return proof;
  },
  'an empty proof': () => Buffer.alloc(0),
  'a proof of zeros': () => Buffer.alloc(32),
  'half a proof': (...said) => right(...said).subarray(0, 16),
  'a proof and a byte more': (...said) => Buffer.concat([right(...said), Buffer.alloc(1)]),
};

const wrongSecrets = exchangeAttack({
  name: 'wrong-secrets',
  does: 'logs in as a client and as a node with wrong, replayed, reflected, truncated or oversized proofs',
  async make({ guarded, secret, random }) {
    const peer = peerHello({ address: guarded, members: [guarded] });
    let recorded: Buffer = Buffer.alloc(0);
    const helloOf = (role: number): Buffer =>
      hello({ role, nonce: randomBytes(random, 16), ...(role === 0 ? {} : { peer }) });
    const tryAs = (role: number, what: string, prove: Prove): Exchange => {
      const body = helloOf(role);
      const proof = (nonce: Buffer): Buffer => frame('PROV', 0, prove(secret, body, nonce));
      return {
        what: `${what} (role ${role})`,
        as,
        bytes: frame('HELO', 0, body),
        proof,
        answers: ['CHAL', 'KV_UNAUTHORIZED'],
      };
    };
    const remembered: Prove = (...said) => {
      recorded = right(...said);
      return recorded;
    };
    const good = { ...tryAs(0, 'the right secret', remembered), answers: ['CHAL', 'WLCM'], closesInMs: false as const };
    return [
      good,
      ...[0, 1, 2].flatMap((role) => Object.entries(falseProofs).map(([what, prove]) => tryAs(role, what, prove))),
      ...[0, 1, 2].map((role) => tryAs(role, 'a replayed proof', () => recorded)),
      ...[1, 2].map((role) =>
        tryAs(role, 'a proof that does not name the node', (secret, body, nonce) =>
          right(secret, body, nonce.subarray(0, 16)),
        ),
      ),
    ];
  },
});

const oversizedHello = exchangeAttack({
  name: 'oversized-hello',
  does: 'sends logins that are oversized, or have wrong lengths or invalid fields',
  async make({ nodes }) {
    const [address = ''] = nodes;
    const peer = (parts: Partial<bodies.PeerParts>): Buffer =>
      frame('HELO', 0, hello({ role: 1, peer: peerHello({ address, members: nodes, ...parts }) }));
    const badUtf8 = Buffer.concat([hello({ name: '', owner: null }).subarray(0, -1), Buffer.from([2, 0xff, 0xfe])]);
    const cases: [what: string, bytes: Buffer, code: string][] = [
      ['a HELO of 5,000 bytes', frame('HELO', 0, Buffer.concat([hello(), Buffer.alloc(5000)])), 'KV_BAD_FRAME'],
      ['a HELO of 16 MiB', frame('HELO', 0, hello(), 2 ** 24 - 1), 'KV_BAD_FRAME'],
      ['a HELO of 4 GiB', frame('HELO', 0, hello(), 2 ** 32 - 1), 'KV_BAD_FRAME'],
      ['65,535 members announced', peer({ count: 65_535 }), 'KV_BAD_REQUEST'],
      ['no members', peer({ members: [] }), 'KV_CONFIG_MISMATCH'],
      ['1,000 members', peer({ members: Array.from({ length: 1000 }, () => 'ab') }), 'KV_CONFIG_MISMATCH'],
      ['members twice', peer({ members: [...nodes, ...nodes] }), 'KV_CONFIG_MISMATCH'],
      ['a text longer than the frame', frame('HELO', 0, hello().subarray(0, 23)), 'KV_BAD_REQUEST'],
      ['a name that is no UTF-8', frame('HELO', 0, badUtf8), 'KV_BAD_REQUEST'],
      ['another cluster', frame('HELO', 0, hello({ cluster: 'other' })), 'KV_WRONG_CLUSTER'],
      ['a role that is none', frame('HELO', 0, hello({ role: 200 })), 'KV_BAD_REQUEST'],
    ];
    return cases.map(([what, bytes, code]) => ({ what, bytes, answers: [code] }));
  },
});

const falsePeers = exchangeAttack({
  name: 'false-peers',
  does: 'logs in as a member that is already running, with the ID of another node, or from another cluster',
  async make({ nodes }) {
    const [first = '', address = ''] = nodes;
    const { wire, welcome } = await Wire.login(first);
    wire.destroy();
    const { partitions } = welcome.table;
    const stranger = '127.0.0.9:1';
    const cases: [what: string, parts: Partial<bodies.PeerParts>, code?: string][] = [
      ['the right list, another incarnation', {}],
      ['a list without the node', { members: nodes.slice(1) }],
      ['a list with a stranger', { members: [...nodes, stranger] }],
      ["the node's own address", { address: first }],
      ['other partitions', { partitions: 2 * partitions }],
      ['other replicas', { replicas: 2 }],
      ["a stranger with the node's own id", { address: stranger, nodeId: welcome.nodeId }],
      ['a stranger of another cluster', { address: stranger, clusterId: '0123456789abcdef' }, 'KV_WRONG_CLUSTER'],
      ['a stranger without an address', { address: 'nowhere:port' }, 'KV_BAD_REQUEST'],
    ];
    return [1, 2].flatMap((role) =>
      cases.map(([what, parts, code = 'KV_CONFIG_MISMATCH']) => {
        const peer = peerHello({ address, members: nodes, partitions, ...parts });
        return { what, bytes: frame('HELO', 0, hello({ role, peer })), answers: [code] };
      }),
    );
  },
});

const peerFrames: Attack = {
  name: 'peer-frames',
  does: 'sends replies and node-to-node frames on a client connection; the node must reject them',
  async run({ tally, nodes, random }) {
    const { wire } = await Wire.login(nodes[0] as string);
    const cases = notOfClients.flatMap((opcode) => [0, 1, 8, 9, 40, 5000].map((bytes) => ({ opcode, bytes })));
    for (const [id, { opcode, bytes }] of cases.entries()) {
      tally.attempts += 1;
      wire.send(frame(opcode, id + 1, Buffer.alloc(bytes, random.below(256))));
      wire.send(frame('PING', 0x1000_0000));
      const first = await wire.next(patience.hangMs);
      const isRefused = codeIn(first) === (opcode === 'WAVE' ? 'KV_FORBIDDEN' : 'KV_UNKNOWN_OPCODE');
      // A node never replies to a DROP frame, so no rejection is expected for that opcode.
      tally.expect(isRefused || opcode === 'DROP', `${opcode} from a client: ${describeReply(first)}`);
      if (isRefused) tally.refused += 1;
      const last: ReceivedFrame | null = isRefused ? await wire.next(patience.hangMs) : first;
      tally.expect(last?.opcode === 'PONG', `${opcode}: ${describeReply(last)} instead of PONG behind it`);
    }
    wire.destroy();
  },
};

/** The attack uses this many keys whose primary is the attacked node, and as many whose primary is another node. */
const KEYS = 16;
/**
 * A node assigns an ID to each session that registers with it, and the attack guesses this many of those IDs. The IDs
 * are revisions in the replication log, so the lowest numbers are the most likely.
 */
const GUESSES = 30n;
const inTheNameOfOthers: readonly [opcode: string, parts: Partial<bodies.WriteParts>][] = [
  ['PUTK', { payload: 'stolen' }],
  ['DELK', {}],
  ['TTLK', { span: 1 }],
  ['LCKK', {}],
  ['ULKK', { revision: 1n }],
  ['CNCL', { payload: bodies.u32(1) }],
];

const guessedAttachments: Attack = {
  name: 'guessed-attachments',
  does: 'sends writes, locks and releases with guessed attachment IDs, including those of other clients',
  async run({ tally, nodes, random }: AttackContext) {
    const owner = randomBytes(random, 8);
    const { wire, welcome } = await Wire.login(nodes[0] as string, { owner });
    const session = newSession(random, owner);
    const { table } = welcome;
    for (const key of [...keysOf(table, KEYS, 'guessed '), ...keysOf(table, KEYS, 'guessed elsewhere ', true)]) {
      const own = await attachTo(wire, table, key, session);
      const first = own & ~0xffff_ffffn;
      for (let attachment = first + 1n; attachment <= first + GUESSES; attachment += 1n) {
        if (attachment === own) continue;
        tally.attempts += 1;
        const id = tally.attempts;
        const [opcode, parts] = inTheNameOfOthers[id % inTheNameOfOthers.length] as [string, object];
        const body = bodies.write({ attachment, sequence: 1 + random.below(100), lowestUnanswered: 1, key, ...parts });
        const reply = await wire.request(opcode, id, body, patience.hangMs);
        if (reply?.opcode === 'FAIL') tally.refused += 1;
        tally.expect(codeIn(reply) === 'KV_NO_SESSION', `${opcode} in the name of another: ${describeReply(reply)}`);
      }
    }
    wire.destroy();
  },
};

export const impostors: readonly Attack[] = [
  unauthenticated,
  wrongSecrets,
  oversizedHello,
  falsePeers,
  peerFrames,
  guessedAttachments,
];
