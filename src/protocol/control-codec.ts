/**
 * Encodes and decodes the frames with which nodes bootstrap a cluster, join it and propose changes. Raft's own frames
 * are in raft-codec.ts. Numbers are big-endian, and text8 is a u8 length followed by UTF-8 bytes. A founder is one of a
 * cluster's initial members.
 *
 * ```
 * FNDQ   bootstrap set                            requests a promise to bootstrap this cluster and no other
 * FNDA   cluster 8 bytes | status u8 | reason …   replies to FNDQ: 0 durably promised, 1 rejected
 * FNDC   cluster 8 bytes | recovery text8         announces the sender's cluster; the recovery suffix is optional
 * JOIN   founder | [store-merge u32]              requests admission to the receiver's current or future cluster
 * GONE   cluster map …                            shows that an operator has removed the receiver
 * PROP   command …                                proposes a command to the Raft leader; has no reply
 *
 * bootstrap set
 *        cluster 8 bytes | attempt u32 | bootstrap time u48 (Unix seconds) | name text8 | partitions u16 |
 *        replicas u8 | min u8 | maximum lease u48 (ms) | flags u8 | [store-merge u32] | count u16 | founder × count
 *        flags: 1 no previous cluster existed, 2 lost partitions restart empty, 4 on-loss was set explicitly,
 *        8 store-merge follows (in ms, or 2³² − 1 for size)
 * founder
 *        address text8 | node u48 | incarnation 8 bytes | zone text8 | flags u8
 *        flags: 1 witness, 2 no state directory, 4 may vote, 8 min was set explicitly,
 *        16 × (newest protocol version − 1)
 * ```
 *
 * The *settings* of a bootstrap set are its fields from `name` to `flags`. FNDC's recovery suffix is the part of the
 * cluster ID after `~`. A node without a cluster treats JOIN as an announcement of the sender. The receiver of GONE
 * ignores a map that does not list it as removed.
 *
 * cluster/command-codec.ts encodes commands, and cluster/cluster-map-codec.ts the map. A promise is saved in the state
 * directory in the layout of FNDQ.
 */

import { ByteReader } from '../base/byte-reader.ts';
import { hexOf } from '../base/bytes.ts';
import { decodeStoreMerge, encodeStoreMerge, type StoreMerge } from '../base/merge-delay.ts';
import type { Message } from '../raft/messages.ts';
import { RECOVERY_SEPARATOR } from './cluster-id.ts';
import { INCARNATION_BYTES, writeText } from './hello-codec.ts';
import * as op from './opcode.ts';

export const CLUSTER_ID_BYTES = 8;
/**
 * The encoded size of an initial member whose strings are empty. The decoder uses it to reject an impossible member
 * count before allocating.
 */
const FOUNDER_BYTES_MIN = 17;

export interface BootstrapSettings {
  readonly clusterName: string;
  readonly partitions: number;
  readonly replicas: number;
  readonly min: number;
  readonly maxLeaseMs: number;
  readonly onLoss: 'stop' | 'empty';
  /** True if `onLoss` was set explicitly and is not just the default. */
  readonly isOnLossAsked: boolean;
  /** True if no previous cluster existed, so the cluster can grant locks without waiting for old leases to expire. */
  readonly isNew: boolean;
  /** The new cluster's `store-merge` setting. It is absent if no initial member has chosen one. */
  readonly storeMergeMs?: StoreMerge;
}

export interface Founder {
  readonly address: string;
  readonly nodeId: number;
  /** The id of the node's current process run, as 16 hexadecimal digits. */
  readonly incarnation: string;
  readonly zone: string;
  readonly role: 'data' | 'witness';
  /** True if the node has no state directory, so that it counts as a different node after a restart. */
  readonly isVolatile: boolean;
  /** True if the node may bootstrap a cluster and vote in Raft. This requires a state directory or `--new`. */
  readonly mayVote: boolean;
  /** True if the node was started with an explicit `--min`. */
  readonly isMinAsked: boolean;
  /** The node's `--store-merge`. Only JOIN carries it. */
  readonly storeMergeMs?: StoreMerge;
  /** The newest protocol version that the node supports, from 1 to 16. */
  readonly protocolVersion: number;
}

/** A proposal for a new cluster: its id, its settings and its initial members. */
export interface BootstrapSet {
  /** The id of the proposed cluster: 16 hexadecimal digits, generated randomly for each attempt. */
  readonly clusterId: string;
  /** The proposer's attempt counter. Of two proposals from the same node, the one with the higher value is newer. */
  readonly attempt: number;
  readonly foundedAtSeconds: number;
  readonly settings: BootstrapSettings;
  /** The initial members, sorted by address. The first member is the proposer. */
  readonly founders: readonly Founder[];
}

export interface BootstrapAnswer {
  readonly clusterId: string;
  readonly isPromised: boolean;
  readonly why: string;
}

/** The output of an encoder: either a frame that is being written or a plain byte buffer. */
export interface Fields {
  u8(value: number): void;
  u16(value: number): void;
  u32(value: number): void;
  u48(value: number): void;
  bytes(source: Uint8Array, start: number, end: number): void;
}

const encoder = new TextEncoder();
const decoder = new TextDecoder('utf-8', { fatal: true, ignoreBOM: true });

const FLAG_WITNESS = 1;
const FLAG_VOLATILE = 2;
const FLAG_MAY_VOTE = 4;
const FLAG_MIN_ASKED = 8;
const VERSION_SHIFT = 4;
const FLAG_NEW = 1;
const FLAG_ON_LOSS_EMPTY = 2;
const FLAG_ON_LOSS_ASKED = 4;
const FLAG_STORE_MERGE = 8;
const STATUS_PROMISED = 0;
const STATUS_REFUSED = 1;

// ── bootstrap ──

export function encodeBootstrapSet(fields: Fields, set: BootstrapSet): void {
  const { settings, founders } = set;
  writeHex(fields, set.clusterId);
  fields.u32(set.attempt);
  fields.u48(set.foundedAtSeconds);
  writeSettings(fields, settings);
  fields.u16(founders.length);
  for (const founder of founders) encodeFounder(fields, founder);
}

export function writeSettings(fields: Fields, settings: BootstrapSettings): void {
  writeText(fields, settings.clusterName);
  fields.u16(settings.partitions);
  fields.u8(settings.replicas);
  fields.u8(settings.min);
  fields.u48(settings.maxLeaseMs);
  const { isOnLossAsked, storeMergeMs } = settings;
  const asked = (isOnLossAsked ? FLAG_ON_LOSS_ASKED : 0) | (storeMergeMs === undefined ? 0 : FLAG_STORE_MERGE);
  fields.u8((settings.isNew ? FLAG_NEW : 0) | (settings.onLoss === 'empty' ? FLAG_ON_LOSS_EMPTY : 0) | asked);
  writeStoreMerge(fields, storeMergeMs);
}

export function writeStoreMerge(fields: Fields, setting: StoreMerge | undefined): void {
  if (setting !== undefined) fields.u32(encodeStoreMerge(setting));
}

export function encodeFounder(fields: Fields, { address, nodeId, incarnation, zone, ...traits }: Founder): void {
  writeText(fields, address);
  fields.u48(nodeId);
  writeHex(fields, incarnation);
  writeText(fields, zone);
  const witness = traits.role === 'witness' ? FLAG_WITNESS : 0;
  const asked = traits.isMinAsked ? FLAG_MIN_ASKED : 0;
  const version = (traits.protocolVersion - 1) << VERSION_SHIFT;
  const isVolatile = traits.isVolatile ? FLAG_VOLATILE : 0;
  fields.u8(witness | isVolatile | (traits.mayVote ? FLAG_MAY_VOTE : 0) | asked | version);
}

/** Decodes a proposal for a new cluster. Returns null if the bytes are malformed. */
export function decodeBootstrapSet(bytes: Uint8Array, start = 0, end: number = bytes.length): BootstrapSet | null {
  return decodeExactly(bytes, start, end, readBootstrapSet);
}

/** Reads a proposal for a new cluster. Returns null if its member count is too large for the remaining bytes. */
export function readBootstrapSet(reader: ByteReader): BootstrapSet | null {
  const clusterId = readHex(reader, CLUSTER_ID_BYTES);
  const attempt = reader.u32();
  const foundedAtSeconds = reader.u48();
  const settings = readSettings(reader);
  const count = reader.u16();
  if (count * FOUNDER_BYTES_MIN > reader.remaining) return null;
  const founders = Array.from({ length: count }, () => readFounder(reader));
  return { clusterId, attempt, foundedAtSeconds, settings, founders };
}

export function readSettings(reader: ByteReader): BootstrapSettings {
  const clusterName = readText(reader);
  const partitions = reader.u16();
  const replicas = reader.u8();
  const min = reader.u8();
  const maxLeaseMs = reader.u48();
  const flags = reader.u8();
  const onLoss = (flags & FLAG_ON_LOSS_EMPTY) === 0 ? 'stop' : 'empty';
  const isOnLossAsked = (flags & FLAG_ON_LOSS_ASKED) !== 0;
  const isNew = (flags & FLAG_NEW) !== 0;
  const merge = (flags & FLAG_STORE_MERGE) !== 0 && { storeMergeMs: decodeStoreMerge(reader.u32()) };
  return { clusterName, partitions, replicas, min, maxLeaseMs, onLoss, isOnLossAsked, isNew, ...merge };
}

export function readFounder(reader: ByteReader): Founder {
  const address = readText(reader);
  const nodeId = reader.u48();
  const incarnation = readHex(reader, INCARNATION_BYTES);
  const zone = readText(reader);
  const flags = reader.u8();
  const role = (flags & FLAG_WITNESS) === 0 ? 'data' : 'witness';
  const isVolatile = (flags & FLAG_VOLATILE) !== 0;
  const mayVote = (flags & FLAG_MAY_VOTE) !== 0;
  const isMinAsked = (flags & FLAG_MIN_ASKED) !== 0;
  const protocolVersion = (flags >>> VERSION_SHIFT) + 1;
  return { address, nodeId, incarnation, zone, role, isVolatile, mayVote, isMinAsked, protocolVersion };
}

/** Decodes the description of an initial member. Returns null if the bytes are malformed. */
export function decodeFounder(bytes: Uint8Array, start: number, end: number): Founder | null {
  return decodeExactly(bytes, start, end, (reader) => ({
    ...readFounder(reader),
    ...(reader.remaining > 0 && { storeMergeMs: decodeStoreMerge(reader.u32()) }),
  }));
}

export function encodeBootstrapAnswer(fields: Fields, { clusterId, isPromised, why }: BootstrapAnswer): void {
  writeHex(fields, clusterId);
  fields.u8(isPromised ? STATUS_PROMISED : STATUS_REFUSED);
  const text = encoder.encode(why);
  fields.bytes(text, 0, text.length);
}

export function decodeBootstrapAnswer(bytes: Uint8Array, start: number, end: number): BootstrapAnswer | null {
  return decodeExactly(bytes, start, end, (reader) => {
    const clusterId = readHex(reader, CLUSTER_ID_BYTES);
    const status = reader.u8();
    const why = decoder.decode(reader.bytes(Math.max(0, reader.remaining)));
    return status > STATUS_REFUSED ? null : { clusterId, isPromised: status === STATUS_PROMISED, why };
  });
}

export function encodeClusterId(fields: Fields, clusterId: string): void {
  const [first = '', recovery = ''] = clusterId.split(RECOVERY_SEPARATOR);
  writeHex(fields, first);
  if (recovery !== '') writeText(fields, recovery);
}

export function decodeClusterId(bytes: Uint8Array, start: number, end: number): string | null {
  return decodeExactly(bytes, start, end, (reader) => {
    const first = readHex(reader, CLUSTER_ID_BYTES);
    return reader.remaining === 0 ? first : `${first}${RECOVERY_SEPARATOR}${readText(reader)}`;
  });
}

// ── Raft ──

const opcodes: readonly (readonly [Message['type'], number])[] = [
  ['pre-vote', op.RPVQ],
  ['pre-vote-reply', op.RPVD],
  ['vote', op.RVOT],
  ['vote-reply', op.RVTD],
  ['append', op.RAPP],
  ['append-reply', op.RAPD],
  ['heartbeat', op.RBEA],
  ['heartbeat-reply', op.RBED],
  ['snapshot', op.RSNP],
  ['time-out-now', op.RTON],
  ['read-request', op.RRDQ],
  ['read-reply', op.RRDA],
];

/** Maps each Raft message type to its opcode. `raftTypes` is the reverse map. */
export const raftOpcodes: ReadonlyMap<Message['type'], number> = new Map(opcodes);
export const raftTypes: ReadonlyMap<number, Message['type']> = new Map(opcodes.map(([type, opcode]) => [opcode, type]));

// ── fields ──

/**
 * Decodes `bytes[start, end)` with `read`. Returns null if the input is truncated, has trailing bytes or contains
 * invalid UTF-8.
 */
export function decodeExactly<T>(
  bytes: Uint8Array,
  start: number,
  end: number,
  read: (reader: ByteReader) => T | null,
): T | null {
  const reader = new ByteReader(bytes, start, end);
  try {
    const found = read(reader);
    return reader.isComplete ? found : null;
  } catch (cause) {
    if (cause instanceof TypeError) return null; // TextDecoder throws a TypeError for invalid UTF-8.
    throw cause;
  }
}

export function readText(reader: ByteReader): string {
  return decoder.decode(reader.bytes(reader.u8()));
}

export function readHex(reader: ByteReader, count: number): string {
  return hexOf(reader.bytes(count));
}

export function writeHex(fields: Fields, hex: string): void {
  for (let at = 0; at < hex.length; at += 2) fields.u8(16 * hexDigit(hex, at) + hexDigit(hex, at + 1));
}

/**
 * Returns the value of the hex digit at index `at`. For upper- and lower-case letters, the low four bits of the
 * character code are 9 less than the value.
 */
function hexDigit(hex: string, at: number): number {
  const code = hex.charCodeAt(at);
  return (code & 0xf) + (code > 0x39 ? 9 : 0);
}
