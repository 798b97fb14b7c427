/**
 * Fuzzes a standalone node with arbitrary bytes from a logged-in client. The node must not throw. It must either close
 * the connection or send exactly one well-formed reply per request; a queued lock request also gets a notification that
 * it is waiting. The node is reused for several clients, and its clock advances.
 */

import { LockMode } from '../../../src/base/lock-mode.ts';
import { BATCH_FRAMES_MAX, CLIENT_FRAME_LENGTH_MAX } from '../../../src/protocol/limits.ts';
import { LOCKS_LISTED_MAX, type LockRequest } from '../../../src/protocol/lock-facts.ts';
import * as op from '../../../src/protocol/opcode.ts';
import { clusterHashOf } from '../../../src/protocol/poll-codec.ts';
import { PutMode } from '../../../src/protocol/put-rows-codec.ts';
import {
  attach,
  firstPoll,
  hello,
  keep,
  lockOf,
  operationsPayload,
  permitsOf,
  poll,
  range,
  rowsPayload,
  write,
} from '../../../test/helpers/bodies.ts';
import { partitionOf } from '../../../test/helpers/raw-session.ts';
import { mustHold, type Target } from '../target.ts';
import type { RecordingChannel } from '../world/channel.ts';
import { bytes, frame, number, type PlainFrame, readStream } from '../world/frames.ts';
import { FuzzedNode, PARTITIONS } from '../world/fuzzed-node.ts';
import { FIRST_EPOCH } from '../world/manual-time.ts';
import { readReplies } from './reply-layout.ts';

/** The number of event-loop turns that the target waits for asynchronous replies. */
const EVENTS_MAX = 60;
const LIFE = 40;

/**
 * The ID that identifies the fuzzer's client session in its writes. Before a session can write to a partition, it
 * registers through a log entry, whose revision becomes this ID. Here that is the second entry of the log.
 */
export const ATTACHMENT: bigint = (BigInt(FIRST_EPOCH) << 32n) + 2n;
export const HELO: Uint8Array = frame(op.HELO, 0, hello({ name: 'fuzz' }));
/** The session ID that appears in the fuzz inputs that are checked into git. */
export const SESSION: Uint8Array = new Uint8Array(16).fill(0xc0);
/** A keepalive frame for `SESSION`. A connection must send one before the node accepts its writes in that session. */
const IDENTIFY: Uint8Array = frame(op.KEEP, 100, keep(SESSION, [0]));

export function requestsTarget(seeds: readonly Uint8Array[]): Target {
  let node = new FuzzedNode();
  let turn = 0;
  const reset = (): void => {
    node = new FuzzedNode();
    turn = 0;
    const first = login(node);
    for (let partition = 0; partition < PARTITIONS; partition += 1)
      first.receive(frame(op.ATCH, 1 + partition, attach({ partition, session: SESSION })));
    node.endTurn();
  };
  return {
    name: 'requests',
    framesFrom: 0,
    inputBytesMax: 4096,
    inputsPerLife: LIFE,
    seeds: [
      ...seeds,
      batchOfRows(),
      stolenSemaphore(),
      ...queriedLocks(),
      watchedTransaction(node),
      frame(op.RNGE, 1, range({ partitions: [0, 1], from: 'a', to: 'z' })),
    ],
    words: [
      number(4, FIRST_EPOCH),
      bytes(number(4, FIRST_EPOCH), number(4, 2)),
      bytes(number(4, FIRST_EPOCH), number(4, 3)),
      number(4, 0xffff_ffff),
      SESSION,
      bytes(number(2, 3), 'key'),
      ...['"detailed":true,', '"waited":true,', '"epoch":1,', 'false'].map((text) => bytes(text)),
    ],
    reset,
    run: (input) => {
      const client = login(node);
      client.receive(input);
      node.endTurn();
      // The node sends the chunks of large replies and closes connections asynchronously, so `settle` waits for that.
      turn += 1;
      return settle(node, client, input, turn);
    },
  };
}

/**
 * Returns a seed input that identifies the fuzzer's client session to the node, and then writes two keys with one bulk
 * write request (PUTS).
 */
function batchOfRows(): Uint8Array {
  const payload = rowsPayload(
    [
      ['{k}1', 'value'],
      ['{k}2', '', 1000],
    ],
    PutMode.ifAbsent,
  );
  return bytes(IDENTIFY, frame(op.PUTS, 1, write({ attachment: ATTACHMENT, sequence: 1, key: '{k}1', payload })));
}

/**
 * Returns a seed input whose requests take all permits of a semaphore, queue for more, and then force an exclusive lock
 * on the semaphore's key.
 */
function stolenSemaphore(): Uint8Array {
  const requests = [permitsOf(3, 3), permitsOf(2, 4, { label: 'job' }), lockOf(0x45)].map((payload, index) =>
    frame(op.LCKK, index + 1, write({ attachment: ATTACHMENT, sequence: index + 1, key: '{k}s', span: 100, payload })),
  );
  return bytes(IDENTIFY, ...requests);
}

/**
 * Returns two seed inputs for the Web Locks API. The first has requests that hold and wait for one lock. The
 * second lists the held and pending locks, as `kv.locks.query()` does (C29). They are separate inputs because that
 * listing does not include lock requests from the same event-loop turn.
 */
function queriedLocks(): Uint8Array[] {
  const key = '{k}/w';
  const requests = [LockMode.protectedRead, LockMode.protectedRead, LockMode.exclusive].map((mode, index) =>
    frame(
      op.LCKK,
      index + 1,
      write({ attachment: ATTACHMENT, sequence: index + 11, key, span: 100, payload: lockOf(mode) }),
    ),
  );
  const from = { partition: partitionOf(key, PARTITIONS), slot: 0 };
  const queries: LockRequest[] = [
    { command: 'locks', from, limit: LOCKS_LISTED_MAX, prefix: { key: '{k}/' }, detailed: true },
    { command: 'locks', from, limit: LOCKS_LISTED_MAX, search: 'K' },
    { command: 'lock', name: { key }, page: { list: 'waiters' } },
  ];
  return [
    bytes(IDENTIFY, ...requests),
    bytes(...queries.map((query, index) => frame(op.CLUS, index + 1, JSON.stringify(query)))),
  ];
}

/** Returns requests that watch and subscribe to a key prefix, and run a transaction on that prefix. */
function watchedTransaction({ node }: FuzzedNode): Uint8Array {
  const key = '{k}e';
  const partition = partitionOf(key, PARTITIONS);
  const revision = (operation: number): bigint => (BigInt(FIRST_EPOCH) << 32n) + BigInt(operation);
  const registered = revision(3);
  const cluster = clusterHashOf(node.context.clusterMap?.settings.clusterId ?? '');
  const changes = poll({ range: '{k}', cluster, positions: [[partition, registered]] });
  const payload = operationsPayload([
    [5, key, bytes(number(6, 50), 'value')],
    [9, key, bytes('message')],
  ]);
  return bytes(
    IDENTIFY,
    frame(op.POLL, 1, firstPoll('{k}', [partition])),
    frame(op.POLL, 2, poll({ range: '{k}', flags: 15, positions: [[partition, 0n]] })),
    frame(op.ATOM, 3, write({ attachment: ATTACHMENT, sequence: 1, key, payload })),
    frame(op.POLL, 4, poll({ range: '{k}', flags: 11, cluster, positions: [[partition, revision(4)]] })),
    frame(op.POLL, 5, changes),
    frame(op.UNPL, 6),
  );
}

function login(node: FuzzedNode): RecordingChannel {
  const client = node.connect();
  client.receive(HELO);
  node.endTurn();
  mustHold(readReplies(client.take())[0]?.opcode === op.WLCM, 'the client is logged in');
  return client;
}

async function settle(node: FuzzedNode, client: RecordingChannel, input: Uint8Array, turn: number): Promise<void> {
  const requested = readStream(input, CLIENT_FRAME_LENGTH_MAX);
  const replies: PlainFrame[] = [];
  for (let event = 0; event < EVENTS_MAX; event += 1) {
    for (let round = 0; round < 3; round += 1) await null;
    node.advance(0);
    replies.push(...readReplies(client.take()));
    if (event > 0 && (client.ending || violatedRule(requested.frames, replies, client.ending) === null)) break;
  }
  const wrong = violatedRule(requested.frames, replies, client.ending);
  mustHold(wrong === null || (client.ending && wrong === UNANSWERED), wrong ?? '');
  mustHold(requested.badLength === -1 || client.ending, 'after a bad length the connection is closed');
  if (turn % 2 === 0) client.close();
  if (turn % 4 === 0) node.advance(turn % 32 === 0 ? 12_000 : 100);
}

/** How many replies with one message ID the node must send at least, may send at most, and has actually sent. */
interface Due {
  least: number;
  most: number;
  got: number;
}

const UNANSWERED = 'every request is answered';

function violatedRule(
  requested: readonly PlainFrame[],
  replies: readonly PlainFrame[],
  closed: boolean,
): string | null {
  const due: Map<number, Due> = new Map();
  for (const one of requested) expect(due, one);
  for (const { opcode, messageId } of replies) {
    if (opcode >>> 0 === op.FRAG || opcode >>> 0 === op.LMTS) continue;
    // The node uses message ID 0 to report why it closes the connection.
    if (messageId === 0 && opcode >>> 0 === op.FAIL && closed) continue;
    const found = due.get(messageId);
    if (found === undefined) return 'every reply belongs to a request';
    found.got += 1;
    // A WAIT frame only reports that a lock request is queued, so that request may receive one more reply.
    if (opcode >>> 0 === op.WAIT) found.most += 1;
  }
  const counts = [...due.values()];
  if (counts.some(({ got, most }) => got > most)) return 'no request is answered twice';
  return counts.some(({ got, least }) => got < least) ? UNANSWERED : null;
}

const OPTIONAL_REPLY: readonly number[] = [
  // A large value is uploaded in chunks, and only the last chunk gets a reply.
  op.STGE,
  // A watch's long poll may get no reply, because it can still be waiting, or be replaced or cancelled.
  op.POLL,
  // A request for a partition's checksum at a future revision gets no reply until that revision exists.
  op.HASH,
];

function expect(due: Map<number, Due>, { opcode, messageId, body }: PlainFrame): void {
  const found = due.get(messageId) ?? { least: 0, most: 0, got: 0 };
  due.set(messageId, found);
  if (opcode === op.DROP || opcode === op.UNPL) return;
  const inner = opcode === op.BTCH ? framesInside(body) : null;
  if (inner !== null) {
    for (const one of inner) expect(due, one);
    return;
  }
  found.most += 1;
  if (!OPTIONAL_REPLY.includes(opcode)) found.least += 1;
}

/** Returns the frames of a batch, or null if it is malformed, in which case the node handles none of them. */
function framesInside(body: Uint8Array): readonly PlainFrame[] | null {
  const { frames, badLength, restBytes } = readStream(body, body.length);
  const isValid = badLength === -1 && restBytes === 0 && frames.length <= BATCH_FRAMES_MAX;
  return isValid && frames.every(({ opcode }) => opcode !== op.BTCH) ? frames : null;
}
