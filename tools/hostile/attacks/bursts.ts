/**
 * Attacks that send tens of thousands of requests in a single write on one connection, once per second. The node must
 * reply to every request.
 */
import { STALLED_TEXT } from '../../../src/node/partition/leased-replies.ts';
import { ATOMIC_LIMITS, AtomicKind } from '../../../src/protocol/atomic-codec.ts';
import type { RoutingTable } from '../../../src/protocol/hello-codec.ts';
import { BATCH_FRAMES_MAX } from '../../../src/protocol/limits.ts';
import { PERMITS_MAX } from '../../../src/protocol/write.ts';
import * as bodies from '../../../test/helpers/bodies.ts';
import { frame } from '../../../test/helpers/bodies.ts';
import { partitionOfKey } from '../../chaos/watch.ts';
import {
  type Attack,
  type AttackContext,
  attachTo,
  keysOf,
  LARGEST_WRITES_P99_MS,
  newSession,
  partitionsOf,
  patience,
  pause,
} from '../attack.ts';
import { describeReply, Wire } from '../wire.ts';

const KEYS = 1000;
const BURST_EVERY_MS = 1000;
/** The lease is short, because the sessions are not needed after the attack. */
const LEASE_MS = 5000;
/** The value of a lock request's wait time that means "never time out". */
const FOR_EVER: number = 2 ** 48 - 1;

interface Burst extends Pick<Attack, 'name' | 'does' | 'honestP99Ms'> {
  /** The error codes that are acceptable in addition to KV_OVERLOADED. */
  readonly rejections?: readonly string[];
  /** The number of replies that each frame receives. */
  readonly answersEach?: number;
  /** True if the frames are writes. Their sequence numbers must then be increased each time that they are resent. */
  readonly areWrites?: boolean;
  /** True if the frames are transactions of one size. Each that does not commit is repeated until it does. */
  readonly mustCommit?: boolean;
  frames(context: AttackContext, table: RoutingTable, wire: Wire): Promise<readonly Buffer[]>;
}

function burstAttack(burst: Burst): Attack {
  const { rejections = [], answersEach = 1, areWrites = false, mustCommit = false, frames, ...attack } = burst;
  const run = async (context: AttackContext): Promise<void> => {
    const { tally, nodes, seconds } = context;
    const { wire, welcome } = await Wire.login(nodes[0] as string);
    const all = await frames(context, welcome.table, wire);
    const bytes = Buffer.concat(all);
    const answers = all.length * answersEach;
    let commits = 0;
    wire.onFrame = ({ opcode, body }): void => {
      if (opcode === 'DONE' && body[0] === 1) commits += 1;
      if (opcode === 'FAIL') tally.refused += 1;
      else tally.answered += 1;
    };
    const endMs = performance.now() + seconds * 1000;
    let longestMs = 0;
    while (performance.now() < endMs && !wire.closed) {
      const startMs = performance.now();
      const wanted = commits + all.length;
      await oneBurst(context, wire, bytes, answers);
      longestMs = Math.max(longestMs, performance.now() - startMs);
      if (areWrites) nextSequences(bytes, all.length);
      // A busy partition rejects most of a burst, which alone would not show how much a commit delays others.
      for (const lateMs = performance.now() + patience.hangMs; mustCommit && commits < wanted;) {
        if (wire.closed || performance.now() > lateMs) {
          tally.failed(`${wanted - commits} of ${all.length} transactions did not commit`);
          break;
        }
        await oneBurst(context, wire, bytes.subarray(0, bytes.length / all.length), 1);
        nextSequences(bytes, 1);
      }
      await pause(Math.min(startMs + BURST_EVERY_MS, endMs) - performance.now());
    }
    tally.notes.push(`${answers} answered in at most ${Math.round(longestMs)} ms`);
    if (mustCommit) tally.notes.push(`${commits} transactions committed`);
    // A busy machine can stall a node beyond its read lease. The node then closes the connection with one error (R12).
    const hasStalled = describeReply(wire.failure).includes(STALLED_TEXT);
    if (hasStalled) tally.notes.push('the node stalled and closed the connection');
    const isAllowed = ([kind, count]: [string, number]): boolean =>
      !kind.startsWith('KV_') ||
      ['KV_OVERLOADED', ...rejections].includes(kind) ||
      (hasStalled && kind === 'KV_UNREACHABLE' && count === 1);
    tally.expect([...wire.kinds].every(isAllowed), `refused: ${describeReply(wire.failure)}`);
    wire.destroy();
  };
  return { ...attack, does: `sends bursts of ${attack.does}`, run };
}

async function oneBurst({ tally }: AttackContext, wire: Wire, bytes: Buffer, answers: number): Promise<void> {
  tally.attempts += answers;
  const expected = wire.frames + answers;
  wire.send(bytes);
  for (let before = -1; wire.frames < expected && !wire.closed;) {
    if (wire.frames === before) return tally.hung(`${expected - before} requests of a burst are not answered`);
    before = wire.frames;
    await wire.untilFrames(expected, patience.hangMs);
  }
  if (!wire.closed) return;
  // The node may disconnect a client that sends too much, but it must send an error first.
  tally.dropped += 1;
  tally.expect(wire.failure !== null, 'the node closed the connection without sending an error');
}

/**
 * Prepares the write requests in `bytes` to be sent again as new requests. Adds `step` to two fields of each one: its
 * sequence number, and the lowest sequence number that the client has not seen acknowledged.
 */
function nextSequences(bytes: Buffer, step: number): void {
  for (let at = 0; at < bytes.length; at += 4 + bytes.readUInt32BE(at)) {
    for (const field of [at + 24, at + 28]) bytes.writeUInt32BE(bytes.readUInt32BE(field) + step, field);
  }
}

function row(opcode: string, count: number, body?: (index: number) => Uint8Array): Buffer[] {
  return Array.from({ length: count }, (_, index) => frame(opcode, index + 1, body?.(index)));
}

/** Returns `count` frames with the same body. */
function same(opcode: string, count: number, body?: Uint8Array): Buffer[] {
  return row(opcode, count, () => body ?? Buffer.alloc(0));
}

function gets(table: RoutingTable, count: number, elsewhere = false): Buffer[] {
  const all = keysOf(table, KEYS, 'honest ', elsewhere).map((key) => bodies.getk(key));
  return row('GETK', count, (index) => all[index % KEYS] as Buffer);
}

/**
 * Defines an attack that sends a burst of write requests. The `frames` function of the result opens a session and
 * builds the requests.
 */
function writes(
  opcode: string,
  parts: Partial<bodies.WriteParts>,
  keyCount = KEYS,
): Pick<Burst, 'areWrites' | 'frames'> {
  const frames: Burst['frames'] = async ({ requests, random }, table, wire) => {
    const session = newSession(random);
    const keys = keysOf(table, keyCount, 'burst ');
    const attachments = new Map<number, bigint>();
    for (const key of keys) {
      const partition = partitionOfKey(key, table.partitions);
      if (!attachments.has(partition)) attachments.set(partition, await attachTo(wire, table, key, session, LEASE_MS));
    }
    return row(opcode, requests, (index) => {
      const key = keys[index % keyCount] as string;
      const attachment = attachments.get(partitionOfKey(key, table.partitions)) as bigint;
      return bodies.write({ attachment, sequence: index + 1, key, ...parts });
    });
  };
  return { areWrites: true, frames };
}

/**
 * Each test transaction has 8,192 operations, so an attack sends one transaction where it would send this many small
 * requests.
 */
const REQUESTS_PER_TRANSACTION = 2000;

/** Returns as many operations of one kind as a transaction may contain, on keys with the hash tag `tag`. */
function operations(tag: string, kind: number, argument?: Uint8Array): bodies.OperationParts[] {
  return Array.from({ length: ATOMIC_LIMITS.operations }, (_, index) => [
    kind,
    `{${tag}}${index}`,
    argument ?? Buffer.alloc(0),
  ]);
}

/** Returns a builder for a transaction with the most operations and bytes. The written keys expire after `ttlMs`. */
async function largestTransaction(
  { random, seconds }: AttackContext,
  table: RoutingTable,
  wire: Wire,
  tag: string,
  ttlMs: number,
): Promise<(sequence: number) => Buffer> {
  const attachment = await attachTo(wire, table, tag, newSession(random), Math.ceil(seconds * 1000) + 2 * LEASE_MS);
  const checks = operations(`${tag}} absent {`, AtomicKind.checkRevision, bodies.u64(0n));
  const payloadWith = (valueBytes: number): Buffer => {
    const puts = operations(tag, AtomicKind.put, Buffer.concat([bodies.u48(ttlMs), Buffer.alloc(valueBytes)]));
    return bodies.operationsPayload([...checks, ...puts]);
  };
  const payload = payloadWith(Math.floor((ATOMIC_LIMITS.bytes - payloadWith(0).length) / ATOMIC_LIMITS.operations));
  return (sequence) => bodies.write({ attachment, sequence, key: tag, payload });
}

const NO_LOCK = ['KV_NO_SESSION', 'KV_LOCK_BUSY'];
const nonsense = ['ZZZZ', 'GETK', 'PUTK', 'ATCH', 'RNGE', 'ATOM', 'MGET', 'POLL', 'KEEP', 'APND', 'GOTK'];

const attacks: readonly Burst[] = [
  { name: 'burst-gets', does: 'gets', frames: async ({ requests }, table) => gets(table, requests) },
  {
    name: 'burst-forwarded',
    does: 'gets that the node must forward to other nodes',
    rejections: ['KV_NO_QUORUM'], // The link to the primary may break under the load.
    frames: async ({ requests }, table) => gets(table, requests, true),
  },
  {
    name: 'burst-puts',
    does: 'puts of 100 bytes',
    rejections: ['KV_NO_SESSION'],
    ...writes('PUTK', { payload: Buffer.alloc(100, 0x62), span: 5000 }),
  },
  {
    name: 'burst-locks',
    does: 'requests for locks that are already held, without waiting',
    rejections: NO_LOCK,
    ...writes('LCKK', {}),
  },
  {
    name: 'burst-waits',
    does: 'unlimited waits for one lock, more than a session may have',
    rejections: NO_LOCK,
    ...writes('LCKK', { span: FOR_EVER }, 1),
  },
  {
    name: 'burst-permits',
    does: 'unlimited waits for the permits of one semaphore with the highest limit',
    rejections: NO_LOCK,
    ...writes('LCKK', { span: FOR_EVER, payload: bodies.permitsOf(1, PERMITS_MAX) }, 1),
  },
  {
    name: 'burst-batches',
    does: 'gets in batches of the maximum size',
    answersEach: BATCH_FRAMES_MAX,
    frames: async ({ requests }, table) =>
      same('BTCH', Math.ceil(requests / BATCH_FRAMES_MAX), Buffer.concat(gets(table, BATCH_FRAMES_MAX))),
  },
  {
    name: 'burst-ranges',
    does: 'range requests that each cover all partitions of the node',
    frames: async ({ requests }, table) => same('RNGE', requests, bodies.range({ partitions: partitionsOf(table) })),
  },
  { name: 'burst-status', does: 'status requests', frames: async ({ requests }) => same('STAT', requests) },
  {
    name: 'burst-tables',
    does: 'requests for the routing table',
    frames: async ({ requests }) => same('TABL', requests),
  },
  {
    name: 'burst-sessions',
    does: 'requests that each attach a new session',
    async frames({ requests, random }, table) {
      const own = partitionsOf(table);
      return row('ATCH', requests, (index) => {
        const partition = own[index % own.length] as number;
        return bodies.attach({ partition, session: newSession(random), leaseMs: LEASE_MS });
      });
    },
  },
  {
    name: 'burst-nonsense',
    does: 'unknown opcodes and malformed bodies',
    rejections: ['KV_UNKNOWN_OPCODE', 'KV_BAD_REQUEST', 'KV_BAD_KEY', 'KV_DEADLINE'],
    frames: async ({ requests }) =>
      nonsense.flatMap((opcode) => same(opcode, Math.ceil(requests / nonsense.length), Buffer.alloc(9))),
  },
  {
    name: 'burst-keeps',
    does: 'lease renewals for an unknown session that each list all partitions',
    frames: async ({ requests, random }, table) =>
      same('KEEP', Math.ceil(requests / 10), bodies.keep(newSession(random), [...table.primaries.keys()])),
  },
  // The transaction attacks run last. The large values that they write would otherwise fill every result page in the
  // attacks that send range reads.
  {
    name: 'burst-transactions',
    does: 'transactions with 4,096 checks, 4,096 writes and 1.75 MiB; each must commit',
    honestP99Ms: LARGEST_WRITES_P99_MS,
    areWrites: true,
    mustCommit: true,
    async frames(context, table, wire) {
      const [tag] = keysOf(table, 1, 'transaction ') as [string];
      const body = await largestTransaction(context, table, wire, tag, 5000);
      return row('ATOM', Math.ceil(context.requests / REQUESTS_PER_TRANSACTION), (index) => body(index + 1));
    },
  },
  {
    name: 'burst-multi-gets',
    does: 'multi-gets of 4,096 keys whose values fill the reply',
    async frames(context, table, wire) {
      const [tag] = keysOf(table, 1, 'multi-get ') as [string];
      const body = await largestTransaction(context, table, wire, tag, context.seconds * 1000 + 5000);
      const reply = await wire.request('ATOM', 1, body(1));
      context.tally.expect(reply?.opcode === 'DONE' && reply.body[0] === 1, `ATOM received ${describeReply(reply)}`);
      return same('MGET', Math.ceil(context.requests / 100), bodies.multiGet(operations(tag, AtomicKind.get)));
    },
  },
];

export const bursts: readonly Attack[] = attacks.map(burstAttack);
