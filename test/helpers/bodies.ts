/**
 * Encodes request frames and bodies. It is written from docs/internals/protocol.md alone, so the tests that use it fail
 * if the code and the documentation diverge.
 */

export const u8 = (value: number): Buffer => Buffer.from([value]);
export const u16 = (value: number): Buffer => filled(2, (buffer) => buffer.writeUInt16BE(value));
export const u32 = (value: number): Buffer => filled(4, (buffer) => buffer.writeUInt32BE(value));
export const u48 = (value: number): Buffer => filled(6, (buffer) => buffer.writeUIntBE(value, 0, 6));
export const u64 = (value: bigint): Buffer => filled(8, (buffer) => buffer.writeBigUInt64BE(value));
export const i64 = (value: bigint): Buffer => filled(8, (buffer) => buffer.writeBigInt64BE(value));
/** text8: length u8, UTF-8 bytes. */
export const text8 = (text: string): Buffer => Buffer.concat([u8(Buffer.byteLength(text)), Buffer.from(text)]);
/** length u16, bytes. */
export const bytes16 = (bytes: Uint8Array): Buffer => Buffer.concat([u16(bytes.length), bytes]);

function filled(bytes: number, fill: (buffer: Buffer) => void): Buffer {
  const buffer = Buffer.alloc(bytes);
  fill(buffer);
  return buffer;
}

/** The prefix of the IDs of all raw sessions. */
export const OWNER: Buffer = Buffer.from('raw-test');
/** The highest remaining time that a request can state. */
export const PLENTY_MS = 0xffff_ffff;
/** Flags of writes. */
export const IF_REVISION = 1;
export const UPLOADED = 2;
export const FENCED = 4;
export const FETCH = 8;
export const STORE = 16;
export const NAMES_GRANT = 32;
export const ONLY_ATTEMPT = 128;
export const GIVEN_BACK = 64;

/** Encodes a complete frame. Passing a wrong `length` produces an invalid frame. */
export function frame(
  opcode: string,
  messageId: number,
  body: Uint8Array = u16(0).subarray(0, 0),
  length?: number,
): Buffer {
  return Buffer.concat([u32(length ?? body.length + 8), Buffer.from(opcode, 'latin1'), u32(messageId), body]);
}

export interface HelloParts {
  readonly versionOldest?: number;
  readonly version?: number;
  readonly role?: number;
  readonly flags?: number;
  readonly nonce?: Uint8Array;
  readonly cluster?: string;
  readonly name?: string;
  /** The prefix of the client's session IDs, or null to omit it. */
  readonly owner?: Uint8Array | null;
  /** The part that only nodes append. */
  readonly peer?: Uint8Array;
}

export function hello(parts: HelloParts = {}): Buffer {
  const { versionOldest = 9, version = 9, role = 0, flags = 0, nonce = Buffer.alloc(16, 7) } = parts;
  const { cluster = 'keyval', name = 'raw', owner = null, peer = Buffer.alloc(0) } = parts;
  return Buffer.concat([
    u16(versionOldest),
    u16(version),
    u8(role),
    u8(flags),
    nonce,
    text8(cluster),
    text8(name),
    owner ?? Buffer.alloc(0),
    peer,
  ]);
}

export interface PeerParts {
  readonly address: string;
  readonly members: readonly string[];
  readonly partitions?: number;
  readonly replicas?: number;
  readonly nodeId?: number;
  /** The cluster ID as 16 hex digits, or '' if the node belongs to no cluster. */
  readonly clusterId?: string;
  /** The member count to announce, if it should differ from the real one. */
  readonly count?: number;
}

/** The part of HELO that only nodes send. */
export function peerHello(parts: PeerParts): Buffer {
  const { address, members, partitions = 256, replicas = 3, nodeId = 0x0909_0909_0909, clusterId = '' } = parts;
  const texts = members.map(text8);
  return Buffer.concat([
    Buffer.alloc(8, 9),
    text8(address),
    u16(partitions),
    u8(replicas),
    u16(parts.count ?? members.length),
    ...texts,
    u48(nodeId),
    text8(clusterId),
  ]);
}

export function getk(key: string | Uint8Array, timeLeftMs: number = PLENTY_MS): Buffer {
  return Buffer.concat([u32(timeLeftMs), u8(0), bytes16(Buffer.from(key))]);
}

export interface WriteParts {
  /** Revision of the attachment. */
  readonly attachment: bigint;
  readonly sequence: number;
  readonly key: string | Uint8Array;
  readonly lowestUnanswered?: number;
  readonly timeLeftMs?: number;
  readonly flags?: number;
  readonly span?: number;
  /** Condition or token. */
  readonly revision?: bigint;
  readonly payload?: string | Uint8Array;
}

/** PUTK, CASK, DELK, INCR, TTLK, LCKK, ULKK, CNCL. */
export function write(parts: WriteParts): Buffer {
  const { attachment, sequence, key, lowestUnanswered = sequence, timeLeftMs = PLENTY_MS, flags = 0, span = 0 } = parts;
  const { revision = 0n, payload = '' } = parts;
  const numbers = [
    u32(timeLeftMs),
    u64(attachment),
    u32(sequence),
    u32(lowestUnanswered),
    u8(flags),
    u48(span),
    u64(revision),
  ];
  return Buffer.concat([...numbers, bytes16(Buffer.from(key)), Buffer.from(payload)]);
}

export type RowParts = readonly [key: string | Uint8Array, value: string | Uint8Array, ttlMs?: number];

/** Encodes the rows of a PUTS request or a packed export page. */
export function wireRows(rows: readonly RowParts[]): Buffer {
  return Buffer.concat(
    rows.flatMap(([key, value, ttlMs = 0]) => {
      const [keyBytes, valueBytes] = [Buffer.from(key), Buffer.from(value)];
      return [u16(keyBytes.length), u32(valueBytes.length), u64(0n), u48(ttlMs), keyBytes, valueBytes];
    }),
  );
}

/** Encodes the payload of a PUTS request. */
export function rowsPayload(rows: readonly RowParts[], mode = 0): Buffer {
  return Buffer.concat([u8(mode), wireRows(rows)]);
}

/**
 * Encodes the fence that follows the payload of a FENCED write. Without a lock key, it refers to the written key's
 * lock.
 */
export function fence(token: bigint, lockKey: string | Uint8Array = ''): Buffer {
  const key = Buffer.from(lockKey);
  return Buffer.concat([key, u64(token), u16(key.length)]);
}

export interface LockParts {
  readonly flow?: number;
  readonly delayMs?: number;
  readonly label?: string | Uint8Array;
}

/** Encodes the part of LCKK after the key, for a request that is not a plain exclusive one. */
export function lockOf(mode: number, { flow = 0, delayMs = 0, label = '' }: LockParts = {}): Buffer {
  return Buffer.concat([u8(mode), u32(flow), u32(delayMs), Buffer.from(label)]);
}

/** The payload of an LCKK that requests permits of a semaphore. */
export function permitsOf(
  permits: number,
  limit: number,
  { label = '', mixesLimits = false, ...parts }: LockParts & { readonly mixesLimits?: boolean } = {},
): Buffer {
  return Buffer.concat([lockOf(mixesLimits ? 0x32 : 0x22, parts), u16(limit), u16(permits), Buffer.from(label)]);
}

/** The payload of a RATE request. */
export function rateOf(action: number, fields: Readonly<Record<string, number | undefined>> = {}): Buffer {
  const { capacity = 5, cost = 1, refill = 1, periodMs = 1000 } = fields;
  return Buffer.concat([u8(action), ...[capacity, cost, refill, periodMs].map((field) => u48(field))]);
}

/** The payload of an RSRV request for the keys `k`, `k%w` and `k%r`, unless `keys` names others. */
export function reservationOf(
  action: number,
  fields: Readonly<Record<string, number | undefined>> = {},
  keys: readonly string[] = ['k', 'k%w', 'k%r'],
): Buffer {
  const { isBucket = 1, capacity = 5, cost = 1, refill = 1, periodMs = 1000 } = fields;
  const counts = [capacity, cost].map((count) => i64(BigInt(count)));
  const names = keys.flatMap((key) => [u16(Buffer.byteLength(key)), Buffer.from(key)]);
  return Buffer.concat([u8(action), u8(isBucket), ...counts, u48(refill), u48(periodMs), ...names]);
}

/** Encodes a lock conversion: the mode, and the sequence of the grant to convert, where 0 means the exclusive grant. */
export function conversionOf(mode: number, sequence: number): Buffer {
  return Buffer.concat([u8(mode), u32(sequence >>> 0)]);
}

export interface AttachParts {
  readonly partition: number;
  readonly session: Uint8Array;
  readonly leaseMs?: number;
  readonly timeLeftMs?: number;
  readonly name?: string;
}

export function attach({
  partition,
  session,
  leaseMs = 10_000,
  timeLeftMs = PLENTY_MS,
  name = 'raw',
}: AttachParts): Buffer {
  return Buffer.concat([u32(timeLeftMs), u16(partition), session, u32(leaseMs), text8(name)]);
}

/** KEEP, CLOS. */
export function keep(session: Uint8Array, partitions: readonly number[]): Buffer {
  return Buffer.concat([session, u16(partitions.length), ...partitions.map(u16)]);
}

export interface RangeParts {
  readonly partitions: readonly number[];
  readonly flags?: number;
  readonly entriesMax?: number;
  readonly prefix?: string;
  readonly from?: string;
  readonly to?: string;
}

/** RNGE. By default it requests values. */
export function range({ partitions, flags = 1, entriesMax = 1000, prefix = '', ...bounds }: RangeParts): Buffer {
  const [from, to] = [Buffer.from(bounds.from ?? ''), Buffer.from(bounds.to ?? '')];
  const head = [u32(PLENTY_MS), u8(flags), u16(entriesMax), u16(partitions.length), u32(from.length), u32(to.length)];
  return Buffer.concat([...head, bytes16(Buffer.from(prefix)), from, to, ...partitions.map(u16)]);
}

export function upload(number: number, total: number, offset: number, bytes: Uint8Array): Buffer {
  return Buffer.concat([u32(number), u32(total), u32(offset), bytes]);
}

/** How an uploaded PUTK names its value. */
export function uploadReference(number: number, total: number): Buffer {
  return Buffer.concat([u32(number), u32(total)]);
}

export type OperationParts = readonly [kind: number, key: string | Uint8Array, argument?: Uint8Array];

/** The payload of ATOM, and the end of MGET. */
export function operationsPayload(operations: readonly OperationParts[]): Buffer {
  const encoded = operations.flatMap(([kind, name, argument = Buffer.alloc(0)]) => {
    const key = Buffer.from(name);
    return [u8(kind), u16(key.length), u32(argument.length), key, argument];
  });
  return Buffer.concat([u16(operations.length), ...encoded]);
}

/** MGET. The first operation's key selects the partition. */
export function multiGet(operations: readonly OperationParts[], flags = 0): Buffer {
  const key = Buffer.from(operations[0]?.[1] ?? '');
  return Buffer.concat([u32(PLENTY_MS), u8(flags), bytes16(key), operationsPayload(operations)]);
}

export interface PollParts {
  readonly range: string | Uint8Array;
  readonly positions: readonly (readonly [partition: number, revision: bigint])[];
  /** By default, the range is a prefix and values are requested. */
  readonly flags?: number;
  readonly cluster?: number;
  readonly waitMs?: number;
}

export function poll({ range: watched, positions, flags = 3, cluster = 0, waitMs = 60_000 }: PollParts): Buffer {
  const head = [u32(waitMs), u8(flags), u32(cluster), u16(positions.length), bytes16(Buffer.from(watched))];
  return Buffer.concat([...head, ...positions.flatMap(([partition, revision]) => [u16(partition), u64(revision)])]);
}

/** A POLL that starts to watch a prefix. */
export function firstPoll(prefix: string | Uint8Array, partitions: readonly number[]): Buffer {
  return poll({ range: prefix, flags: 7, positions: partitions.map((partition) => [partition, 0n]) });
}
