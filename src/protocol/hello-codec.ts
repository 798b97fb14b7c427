/**
 * Encodes and decodes the login handshake and the routing table. The side that connects sends the first frame:
 *
 *   HELO ─►                       the caller's identity and supported protocol versions
 *        ◄─ CHAL nonce            only if the node requires authentication
 *   PROV proof ─►
 *        ◄─ WLCM proof, table     or FAIL with an error code, after which the connection closes
 *
 * Both sides authenticate each other (login-proofs.ts), and the nonces prevent replay. In the layouts, text8 is a u8
 * length followed by UTF-8 bytes.
 *
 *   HELO   versionOldest u16 | version u16 | role u8 | flags u8 | nonce 16 bytes | cluster text8 | name text8 |
 *          from a client: owner 8 bytes (optional; the prefix of its session ids) | then, each only with its flag:
 *            user text8 | target text8 | onBehalfOf text8 and origin text8
 *          from a node: incarnation 8 bytes | address text8 | partitions u16 | replicas u8 | count u16 |
 *            address text8 × count | nodeId u48 | clusterId text8 ('' if none yet)
 *   CHAL   nonce 16 bytes | between nodes: version u16 | for a password login: salt 16 bytes
 *   PROV   proof 32 bytes | between nodes: address text8 (of the called node)
 *   WLCM   version u16 | incarnation 8 bytes | proof 32 bytes (zeros without a secret) | table |
 *          nodeId u48 | clusterId text8 ('' if none yet) | address text8 (of the sender) |
 *          commander text8 ('' if unknown) | maxLeaseMs u32 (0 if unknown) |
 *          if relayed or with tickets: relayedBy text8 ('' if direct) | with tickets: count u16 |
 *          (partition u16 | epoch u32 | time u48) × count
 *   table  version u32 | partitions u16 | self u16 | count u16 | address text8 × count | primary u16 × partitions
 *
 * In the table, an empty address is an unused member slot, and 0xffff as `self` or `primary` means no member.
 */

import { haveSameItems } from '../base/arrays.ts';
import { ByteReader } from '../base/byte-reader.ts';
import { KeyvalError } from '../errors.ts';
import type { FrameWriter } from './frame-writer.ts';
import { NAME_BYTES_MAX } from './limits.ts';

/**
 * The kinds of connection that a login can open. A `liveness` link carries only reports of a stalled main thread
 * (STLL).
 */
export const Role = { client: 0, control: 1, bulk: 2, liveness: 3 } as const;
export const HelloFlag = {
  /** The client routes requests to primaries itself, so the node redirects (MOVD) instead of forwarding. */
  routes: 1,
  /** The client logs in as a user, whose name follows the `owner` field. */
  user: 2,
  /** The client specifies the member that it wants to reach. Any other node relays the connection to that member. */
  target: 4,
  /** The sender is a node that relays a client's connection. The HELO includes that client's user name. */
  relayed: 8,
  /** The client is part of a node, which adds the actions of the real callers to the audit trail itself. */
  internal: 16,
} as const;
/** The user name that a client sends in order to be identified by its TLS certificate. */
export const BY_CERTIFICATE = '';

export const NONCE_BYTES = 16;
export const PROOF_BYTES = 32;
/** The all-zero proof that is sent when no secret is configured. */
export const NO_PROOF: Uint8Array = new Uint8Array(PROOF_BYTES);
/** The offset of the proof in the body of the login reply (WLCM). */
export const WELCOME_PROOF = 10;
export const INCARNATION_BYTES = 8;
/** The length of the owner id, the prefix that all session ids of one client share. */
export const OWNER_BYTES = 8;
/**
 * The owner of the sessions behind HTTP and Redis lock handles. It is the same on every node, so that any node can renew
 * or release a lock that was acquired through another. No user can claim this prefix (see `Access.ownerOf`).
 */
export const LOCK_OWNER: Uint8Array = new TextEncoder().encode('HTTPHTTP');

export interface Hello {
  readonly versionOldest: number;
  readonly version: number;
  readonly role: number;
  readonly flags: number;
  readonly nonce: Uint8Array;
  readonly cluster: string;
  readonly name: string;
  /** The prefix of a client's session ids. Null if the caller is a node or did not send a prefix. */
  readonly owner: Uint8Array | null;
  /** The user that a client logs in as. Absent if it logs in with the cluster secret. Requires `owner`. */
  readonly user?: string;
  /** The advertised address of the member that a client wants to reach. Requires `owner`. */
  readonly target?: string;
  /** The user that a relaying node has authenticated, or '' if the relayed client has no user. */
  readonly onBehalfOf?: string;
  /** The address of the relayed client. It accompanies `onBehalfOf`. */
  readonly origin?: string;
  /** The identity of the calling node, or null if the caller is a client. */
  readonly peer: PeerHello | null;
}

export interface PeerHello {
  readonly incarnation: Uint8Array;
  /** The node's permanent id, which is saved in its state directory. */
  readonly nodeId: number;
  /** The id of the node's cluster, or '' if it does not belong to one yet. */
  readonly clusterId: string;
  readonly address: string;
  readonly partitions: number;
  readonly replicas: number;
  /** All members' addresses, sorted. */
  readonly members: readonly string[];
}

export interface Challenge {
  readonly nonce: Uint8Array;
  /** The newest protocol version that both nodes support, or null in the challenge for a client. */
  readonly version: number | null;
}

export interface Proof {
  readonly proof: Uint8Array;
  /** The address of the node that the caller intends to reach, or '' if the proof includes no address. */
  readonly called: string;
}

/** The member index that means "no member". */
export const NO_MEMBER = 0xffff;

/** The table that a client uses to find the primary of each partition. */
export interface RoutingTable {
  /** The version of the cluster map that the table was built from, or 0 if there is no cluster map yet. */
  readonly version: number;
  readonly partitions: number;
  /** The index in `members` of the node that sent the table, or NO_MEMBER if that node is not a member. */
  readonly self: number;
  /** The addresses of the members. An empty string marks an unused slot. */
  readonly members: readonly string[];
  /** For each partition, the index of its primary in `members`, or NO_MEMBER if it currently has none. */
  readonly primaries: Uint16Array;
}

/** Returns true if two routing tables have the same members and primaries. */
export function haveSameRoutes(one: RoutingTable, other: RoutingTable): boolean {
  return (
    one.partitions === other.partitions &&
    haveSameItems(one.members, other.members) &&
    one.primaries.every((primary, partition) => primary === other.primaries[partition])
  );
}

export interface Welcome {
  readonly version: number;
  readonly incarnation: Uint8Array;
  readonly proof: Uint8Array;
  readonly table: RoutingTable;
  readonly nodeId: number;
  readonly clusterId: string;
  readonly address: string;
  /** The address of the commander, or '' if the node knows of none. */
  readonly commander: string;
  /** The cluster's `--max-lease`, or 0 if the node belongs to no cluster yet. */
  readonly maxLeaseMs: number;
  /** The address of the node that relays this connection. Absent on a direct connection. */
  readonly relayedBy?: string;
  /** The ticket of each partition that accepts a pipelined first write (R31). */
  readonly tickets?: ReadonlyMap<number, Ticket>;
}

const encoder = new TextEncoder();
const decoder = new TextDecoder('utf-8', { fatal: true, ignoreBOM: true });
const lenient = new TextDecoder('utf-8', { ignoreBOM: true });

/** The fields that may follow a client's owner, in order, each with the flag that announces it. */
const OPTIONAL_TEXTS = [
  ['user', HelloFlag.user],
  ['target', HelloFlag.target],
  ['onBehalfOf', HelloFlag.relayed],
  ['origin', HelloFlag.relayed],
] as const;

export function encodeHello(writer: FrameWriter, hello: Hello): void {
  writer.u16(hello.versionOldest);
  writer.u16(hello.version);
  writer.u8(hello.role);
  writer.u8(
    OPTIONAL_TEXTS.reduce((flags, [field, flag]) => (hello[field] === undefined ? flags : flags | flag), hello.flags),
  );
  writer.bytes(hello.nonce, 0, NONCE_BYTES);
  writeText(writer, hello.cluster);
  writeText(writer, hello.name);
  if (hello.owner !== null) writer.bytes(hello.owner, 0, OWNER_BYTES);
  for (const [field] of OPTIONAL_TEXTS) if (hello[field] !== undefined) writeText(writer, hello[field]);
  if (hello.peer !== null) encodePeer(writer, hello.peer);
}

function encodePeer(writer: FrameWriter, peer: PeerHello): void {
  writer.bytes(peer.incarnation, 0, INCARNATION_BYTES);
  writeText(writer, peer.address);
  writer.u16(peer.partitions);
  writer.u8(peer.replicas);
  writeTexts(writer, peer.members);
  writer.u48(peer.nodeId);
  writeText(writer, peer.clusterId);
}

/**
 * Decodes the first frame of a login (HELO).
 * @throws KeyvalError KV_BAD_REQUEST if the body is malformed.
 */
export function decodeHello(bytes: Uint8Array): Hello {
  const reader = new BodyReader(bytes, 'HELO');
  const versionOldest = reader.u16();
  const version = reader.u16();
  const role = reader.u8();
  const flags = reader.u8();
  const nonce = reader.bytes(NONCE_BYTES);
  const cluster = reader.text();
  const name = reader.text();
  const peer = role === Role.client ? null : decodePeer(reader);
  const owner = peer !== null || reader.isAtEnd ? null : reader.bytes(OWNER_BYTES);
  const hello = { versionOldest, version, role, flags, nonce, cluster, name, owner, peer };
  const known = owner === null ? 0 : flags;
  const texts = OPTIONAL_TEXTS.flatMap(([field, flag]) => ((known & flag) === 0 ? [] : [[field, reader.text()]]));
  return { ...hello, ...Object.fromEntries(texts) };
}

function decodePeer(reader: BodyReader): PeerHello {
  return {
    incarnation: reader.bytes(INCARNATION_BYTES),
    address: reader.text(),
    partitions: reader.u16(),
    replicas: reader.u8(),
    members: reader.texts(),
    nodeId: reader.u48(),
    clusterId: reader.text(),
  };
}

export function encodeChallenge(writer: FrameWriter, { nonce, version }: Challenge): void {
  writer.bytes(nonce, 0, NONCE_BYTES);
  if (version !== null) writer.u16(version);
}

/**
 * Decodes a login challenge. Trailing bytes are rejected, because the challenge's length selects the kind of proof.
 * @throws KeyvalError KV_BAD_REQUEST or KV_BAD_FRAME if the body is malformed.
 */
export function decodeChallenge(bytes: Uint8Array): Challenge {
  const reader = new BodyReader(bytes, 'CHAL');
  const nonce = reader.bytes(NONCE_BYTES);
  if (reader.isAtEnd) return { nonce, version: null };
  const version = reader.u16();
  if (reader.isAtEnd) return { nonce, version };
  throw new KeyvalError('KV_BAD_FRAME', 'malformed CHAL frame during the login');
}

export function encodeProof(writer: FrameWriter, { proof, called }: Proof): void {
  writer.bytes(proof, 0, PROOF_BYTES);
  if (called !== '') writeText(writer, called);
}

/** Decodes a login proof. Returns null if the body is malformed, which includes an address of length 0. */
export function decodeProof(bytes: Uint8Array): Proof | null {
  const proof = bytes.slice(0, PROOF_BYTES);
  if (bytes.length === PROOF_BYTES) return { proof, called: '' };
  const addressBytes = bytes[PROOF_BYTES] ?? 0;
  if (addressBytes === 0 || bytes.length !== PROOF_BYTES + 1 + addressBytes) return null;
  return { proof, called: lenient.decode(bytes.subarray(PROOF_BYTES + 1)) };
}

/** A primary's epoch and log time, from before a session's first write (R31). */
export interface Ticket {
  readonly epoch: number;
  readonly timeMs: number;
}

export function encodeWelcome(writer: FrameWriter, welcome: Welcome): void {
  writer.u16(welcome.version);
  writer.bytes(welcome.incarnation, 0, INCARNATION_BYTES);
  writer.bytes(welcome.proof, 0, PROOF_BYTES);
  encodeTable(writer, welcome.table);
  writer.u48(welcome.nodeId);
  writeText(writer, welcome.clusterId);
  writeText(writer, welcome.address);
  writeText(writer, welcome.commander);
  writer.u32(welcome.maxLeaseMs);
  if (welcome.relayedBy !== undefined || welcome.tickets?.size) writeText(writer, welcome.relayedBy ?? '');
  if (welcome.tickets?.size) writer.u16(welcome.tickets.size);
  for (const [partition, ticket] of welcome.tickets ?? []) {
    writer.u16(partition);
    writer.u32(ticket.epoch);
    writer.u48(ticket.timeMs);
  }
}

/**
 * Decodes the reply to a successful login (WLCM). Pass `mayBeRelayed` if the login request specified a target member.
 * @throws KeyvalError KV_BAD_REQUEST if the body is malformed.
 */
export function decodeWelcome(bytes: Uint8Array, mayBeRelayed = false): Welcome {
  const reader = new BodyReader(bytes, 'WLCM');
  const welcome = {
    version: reader.u16(),
    incarnation: reader.bytes(INCARNATION_BYTES),
    proof: reader.bytes(PROOF_BYTES),
    table: readTable(reader),
    nodeId: reader.u48(),
    clusterId: reader.text(),
    address: reader.text(),
    commander: reader.text(),
    maxLeaseMs: reader.u32(),
  };
  const relayedBy = reader.isAtEnd ? '' : reader.text();
  const tickets = new Map<number, Ticket>();
  for (let left = reader.isAtEnd ? 0 : reader.u16(); left > 0; left -= 1)
    tickets.set(reader.u16(), { epoch: reader.u32(), timeMs: reader.u48() });
  return { ...welcome, ...(mayBeRelayed && relayedBy !== '' && { relayedBy }), ...(tickets.size > 0 && { tickets }) };
}

/** Caches encoded routing tables, because a node sends the same table to all its clients. */
const encodedTables: WeakMap<RoutingTable, Uint8Array> = new WeakMap();

export function encodeTable(writer: FrameWriter, table: RoutingTable): void {
  const encoded = encodedTables.get(table);
  if (encoded !== undefined) return writer.bytes(encoded, 0, encoded.length);
  const from = writer.length;
  writer.u32(table.version);
  writer.u16(table.partitions);
  writer.u16(table.self);
  writeTexts(writer, table.members);
  for (let partition = 0; partition < table.partitions; partition += 1)
    writer.u16(table.primaries[partition] as number);
  encodedTables.set(table, writer.buffer.slice(from, writer.length));
}

/**
 * Decodes a routing table.
 * @throws KeyvalError KV_BAD_REQUEST if the body is malformed.
 */
export function decodeTable(bytes: Uint8Array): RoutingTable {
  return readTable(new BodyReader(bytes, 'TABL'));
}

function readTable(reader: BodyReader): RoutingTable {
  const version = reader.u32();
  const partitions = reader.u16();
  const self = reader.u16();
  const members = reader.texts();
  const primaries = new Uint16Array(partitions);
  for (let partition = 0; partition < partitions; partition += 1) primaries[partition] = reader.u16();
  return { version, partitions, self, members, primaries };
}

const textBytes: Uint8Array = new Uint8Array(NAME_BYTES_MAX);

/** Writes a string with a one-byte length. A string that is too long is truncated at a character boundary. */
export function writeText(fields: Pick<FrameWriter, 'u8' | 'bytes'>, text: string): void {
  const { written } = encoder.encodeInto(text, textBytes);
  fields.u8(written);
  fields.bytes(textBytes, 0, written);
}

function writeTexts(writer: FrameWriter, texts: readonly string[]): void {
  writer.u16(texts.length);
  for (const text of texts) writeText(writer, text);
}

/**
 * Reads the fields of a frame body in order, and throws KV_BAD_REQUEST if the body is truncated. It allocates, so do
 * not use it on hot paths.
 */
class BodyReader extends ByteReader {
  readonly #what: string;

  constructor(bytes: Uint8Array, what: string) {
    super(bytes);
    this.#what = what;
  }

  protected override has(count: number): true {
    if (super.has(count)) return true;
    throw new KeyvalError('KV_BAD_REQUEST', `malformed ${this.#what} frame: the body is truncated`);
  }

  /** True if the entire body has been read. Decoders use this to detect optional fields. */
  get isAtEnd(): boolean {
    return this.remaining === 0;
  }

  text(): string {
    const bytes = this.bytes(this.u8());
    try {
      return decoder.decode(bytes);
    } catch (cause) {
      throw new KeyvalError('KV_BAD_REQUEST', `malformed ${this.#what} frame: a string is not valid UTF-8`, { cause });
    }
  }

  texts(): string[] {
    return Array.from({ length: this.u16() }, () => this.text());
  }
}
