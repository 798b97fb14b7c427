/**
 * Attacks with malformed input: random bytes, truncated messages, boundary values in length fields, and connections
 * that send nothing.
 */

import {
  CLIENT_FRAME_LENGTH_MAX,
  FRAME_LENGTH_MAX,
  LOGIN_FRAME_LENGTH_MAX,
  LOGIN_TIMEOUT_MS,
} from '../../../src/protocol/limits.ts';
import * as bodies from '../../../test/helpers/bodies.ts';
import { frame, u32 } from '../../../test/helpers/bodies.ts';
import { partitionOfKey } from '../../chaos/watch.ts';
import { type Attack, type AttackContext, attachTo, keysOf, newSession, patience, randomBytes } from '../attack.ts';
import { type Exchange, type ExchangeAttack, exchangeAttack } from '../exchange.ts';
import { HELO, hello, Wire } from '../wire.ts';

const LARGE_BYTES = 70_000;
/** The session lease. It outlasts one attack, but expires before it can affect the next attack's measurements. */
const LEASE_MS = 20_000;

/**
 * Returns one valid request frame of each type that a logged-in client can send. The frames can be replayed on any
 * connection. They contain the ID that the node assigned when the session was registered, and that ID stays valid
 * because registering the same session again returns the same ID.
 */
async function conversation({ nodes, random }: AttackContext): Promise<Buffer[]> {
  const { wire, welcome } = await Wire.login(nodes[0] as string);
  const session = newSession(random);
  const [key] = keysOf(welcome.table, 1, `conversation ${session.toString('hex')} `) as [string];
  const partition = partitionOfKey(key, welcome.table.partitions);
  const attachment = await attachTo(wire, welcome.table, key, session, LEASE_MS);
  wire.destroy();
  let sequence = 0;
  const write = (parts: Partial<bodies.WriteParts> = {}): Buffer => {
    sequence += 1;
    return bodies.write({ attachment, sequence, lowestUnanswered: 1, key, ...parts });
  };
  const piece = Buffer.alloc(LARGE_BYTES / 2, 0x5a);
  const lockQuery = { command: 'locks', from: { partition, slot: 0 }, limit: 1000, prefix: { key }, detailed: true };
  const requests: [opcode: string, body?: Uint8Array][] = [
    ['ATCH', bodies.attach({ partition, session, leaseMs: LEASE_MS })],
    ['PUTK', write({ payload: 'value' })],
    ['GETK', bodies.getk(key)],
    ['CASK', write({ flags: bodies.IF_REVISION, payload: 'other' })],
    ['DELK', write()],
    ['INCR', write({ payload: bodies.i64(1n) })],
    ['TTLK', write({ span: 60_000 })],
    ['GETL', write({ payload: Buffer.alloc(0) })],
    ['MGTL', write({ payload: bodies.operationsPayload([[4, key]]) })],
    ['RATE', write({ span: 1, payload: bodies.rateOf(2) })],
    ['RSRV', write({ payload: bodies.reservationOf(0, {}, [key, key, key]) })],
    [
      'PUTS',
      write({
        payload: bodies.rowsPayload([
          [key, 'first'],
          [key, 'second', 60_000],
        ]),
      }),
    ],
    [
      'ATOM',
      write({
        payload: bodies.operationsPayload([
          [3, key],
          [5, key, Buffer.alloc(10)],
        ]),
      }),
    ],
    [
      'MGET',
      bodies.multiGet([
        [3, key],
        [4, key],
      ]),
    ],
    ['POLL', bodies.poll({ range: key, flags: 5, positions: [[partition, 0n]] })],
    ['UNPL'],
    ['LCKK', write({ span: 1000 })],
    ['CLUS', Buffer.from(JSON.stringify(lockQuery))],
    ['ULKK', write({ revision: 1n })],
    ['CNCL', write({ payload: bodies.u32(7) })],
    ['KEEP', bodies.keep(session, [partition])],
    ['RNGE', bodies.range({ partitions: [partition], from: key, to: `${key}z` })],
    ['STGE', bodies.upload(1, LARGE_BYTES, 0, piece)],
    ['STGE', bodies.upload(1, LARGE_BYTES, piece.length, piece)],
    ['PUTK', write({ flags: bodies.UPLOADED, payload: bodies.uploadReference(1, LARGE_BYTES) })],
    ['BTCH', Buffer.concat([frame('GETK', 101, bodies.getk(key)), frame('PING', 102, Buffer.from('ping'))])],
    ['PING', Buffer.from('a sign of life')],
    ['STAT'],
    ['TABL'],
    ['DROP'],
  ];
  return requests.map(([opcode, body], index) => frame(opcode, index + 1, body));
}

/** A message up to this size is truncated at every byte, and a longer one only near its ends and at intervals. */
const EVERY_CUT_BYTES = 200;
const HEAD_BYTES = 80;

function cutsOf(bytes: Buffer): Buffer[] {
  const { length } = bytes;
  const offsets = Array.from({ length: length - 1 }, (_, index) => index + 1);
  const isTried = (at: number): boolean =>
    length <= EVERY_CUT_BYTES || at <= HEAD_BYTES || at > length - 5 || at % 4099 === 0;
  return offsets.filter(isTried).map((at) => bytes.subarray(0, at));
}

/** Returns test cases that each send one truncated message. The node must not reply to any of them. */
async function allCuts(context: AttackContext, end: Exchange['end']): Promise<Exchange[]> {
  const messages = await conversation(context);
  return [
    ...cutsOf(HELO).map((bytes) => ({ what: `HELO cut at ${bytes.length}`, bytes, end, answers: [] })),
    ...messages.flatMap(cutsOf).map((bytes) => {
      const what = `${bytes.toString('latin1', 4, 8)} cut at ${bytes.length}`;
      return { what, as: 'client' as const, bytes, end, answers: [] };
    }),
  ];
}

/** Expects the node to close a connection that has not logged in within the login timeout. */
const closesAtLoginTimeout = (): Pick<Exchange, 'closesInMs' | 'allowed'> => ({
  closesInMs: LOGIN_TIMEOUT_MS + patience.lateMs,
  allowed: ['KV_DEADLINE', 'CHAL', 'KV_BAD_FRAME', 'KV_BAD_REQUEST', 'KV_UNAUTHORIZED'],
});

function silentConnection(): Exchange {
  return { what: 'a silent stranger', as: 'stranger to the secret', ...closesAtLoginTimeout() };
}

/** Returns a frame whose length field is `length`. The body is padded to match only if `length` is a valid length. */
function sized(opcode: string, length: number, bytes: Buffer = Buffer.alloc(0)): Buffer {
  const fits = length >= 8 && length <= CLIENT_FRAME_LENGTH_MAX;
  const body = Buffer.concat([bytes, Buffer.alloc(fits ? length - 8 - bytes.length : 0)]);
  return Buffer.concat([u32(length), frame(opcode, 1, body).subarray(4)]);
}

const overAnything = [FRAME_LENGTH_MAX - 1, FRAME_LENGTH_MAX, FRAME_LENGTH_MAX + 1, 2 ** 31 - 1, 2 ** 31, 2 ** 32 - 1];
const ODD_BODY = 'KV_BAD_REQUEST|KV_BAD_KEY|KV_DEADLINE|KV_TOO_LARGE';

/** The boundary values of the length field before and after the login, with the expected reply to each. */
const lengths: readonly [as: 'stranger' | 'client', opcode: string, answer: string, lengths: readonly number[]][] = [
  ['stranger', 'HELO', 'KV_BAD_FRAME', [0, 1, 7, LOGIN_FRAME_LENGTH_MAX + 1, ...overAnything]],
  ['stranger', 'HELO', 'KV_BAD_REQUEST', [8, 9]],
  ['stranger', 'PING', 'KV_BAD_FRAME', [8, 9, LOGIN_FRAME_LENGTH_MAX - 1, LOGIN_FRAME_LENGTH_MAX]],
  ['client', 'PING', 'KV_BAD_FRAME', [0, 1, 7, CLIENT_FRAME_LENGTH_MAX + 1, ...overAnything]],
  ['client', 'PING', 'PONG', [8, 9, 4095, 4096, 4097, 65_535, 65_536, 65_537]],
  ['client', 'PING', 'PONG', [CLIENT_FRAME_LENGTH_MAX - 1, CLIENT_FRAME_LENGTH_MAX]],
  ['client', 'ATOM', 'KV_BAD_FRAME', [CLIENT_FRAME_LENGTH_MAX + 1]],
  ['client', 'PUTK', ODD_BODY, [8, 9, 4095, 4096, 4097, 65_536]],
];

function randomBytesAs(as: 'stranger' | 'client'): ExchangeAttack['make'] {
  return async ({ random }) =>
    () => {
      const bytes = randomBytes(random, 4 + random.below(10_000));
      return { what: 'random bytes', as, bytes, end: 'FIN', allowed: ['KV_BAD_FRAME'] };
    };
}

const attacks: readonly ExchangeAttack[] = [
  { name: 'random-before-login', does: 'sends random bytes instead of a login', make: randomBytesAs('stranger') },
  { name: 'random-after-login', does: 'logs in and then sends random bytes', make: randomBytesAs('client') },
  {
    name: 'bit-flips',
    does: 'sends a valid sequence of requests in which one to eight bits are flipped',
    async make(context) {
      const { random } = context;
      const intact = Buffer.concat([HELO, ...(await conversation(context))]);
      return () => {
        const bytes = Buffer.from(intact);
        // Most of the bytes belong to one large value. So that other fields are corrupted too, half of the attempts
        // flip bits only near the start.
        const within = random.below(2) === 0 ? bytes.length : 1200;
        for (let flips = 1 + random.below(8); flips > 0; flips -= 1) {
          const at = random.below(within);
          bytes[at] = (bytes[at] as number) ^ (1 << random.below(8));
        }
        return { what: 'a conversation with flipped bits', bytes, end: 'FIN' };
      };
    },
  },
  {
    name: 'half-closed',
    does: 'sends valid requests and a FIN, and continues to read; the node must close the connection',
    async make(context) {
      const bytes = Buffer.concat([HELO, ...(await conversation(context))]);
      return () => ({ what: 'a conversation and FIN', bytes, end: 'FIN' });
    },
  },
  {
    name: 'resets',
    does: 'sends a random part of a valid sequence of requests, and then resets the connection',
    async make(context) {
      const intact = Buffer.concat([HELO, ...(await conversation(context))]);
      const cut = (): Buffer => intact.subarray(0, context.random.below(intact.length));
      return () => ({ what: 'a conversation and RST', bytes: cut(), end: 'RST' });
    },
  },
  {
    name: 'lengths',
    does: 'sends frames with boundary values in the length field, before and after the login',
    make: async () => [
      ...lengths.flatMap(([as, opcode, answer, all]) =>
        all.map((length): Exchange => {
          const stays = answer === 'PONG' || answer === ODD_BODY;
          const expected = { answers: [answer], ...(stays ? { closesInMs: false as const } : {}) };
          return { what: `${opcode} with a length of ${length}`, as, bytes: sized(opcode, length), ...expected };
        }),
      ),
      ...[LOGIN_FRAME_LENGTH_MAX - 1, LOGIN_FRAME_LENGTH_MAX].map((length): Exchange => {
        const bytes = sized('HELO', length, hello());
        return { what: `a HELO of ${length} bytes`, bytes, answers: ['WLCM'], closesInMs: false };
      }),
    ],
  },
  {
    name: 'cut-fin',
    does: 'truncates each request at every byte, and then closes the connection',
    make: (context) => allCuts(context, 'FIN'),
  },
  {
    name: 'cut-reset',
    does: 'truncates each request at every byte, and then resets the connection',
    make: (context) => allCuts(context, 'RST'),
  },
  {
    name: 'cut-silence',
    does: 'sends truncated logins and proofs, and then waits; the node must disconnect at the login timeout',
    atATime: 200,
    make: async () => [
      ...cutsOf(HELO).map((bytes): Exchange => ({ what: 'a login cut short', bytes, ...closesAtLoginTimeout() })),
      ...cutsOf(frame('PROV', 0, Buffer.alloc(32))).map((cut): Exchange => {
        const bytes = Buffer.concat([HELO, cut]);
        return { what: 'a proof cut short', as: 'stranger to the secret', bytes, ...closesAtLoginTimeout() };
      }),
    ],
  },
  {
    name: 'strangers',
    does: 'opens 500 connections that send nothing; a node with a secret must close them at the login timeout',
    atATime: 500,
    make: async () => Array.from({ length: 500 }, silentConnection),
  },
  {
    name: 'byte-a-second',
    does: 'sends logins at one byte per second; the node must still disconnect at the login timeout',
    atATime: 50,
    make: async () =>
      Array.from({ length: 50 }, () => ({
        what: 'a login a byte a second',
        bytes: HELO,
        isSlow: true,
        ...closesAtLoginTimeout(),
      })),
  },
];

export const garbage: readonly Attack[] = attacks.map(exchangeAttack);
