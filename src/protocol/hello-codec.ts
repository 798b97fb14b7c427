/**
 * The login. The caller speaks first:
 *
 *     HELO ─►                        who I am, which versions I speak
 *          ◄─ CHAL nonce             only where a secret is set
 *     PROV proof ─►
 *          ◄─ WLCM proof, table      or FAIL with a code, then the connection closes
 *
 * Each side proves itself to the other (login-proofs.ts), and nothing that is said can be replayed.
 *
 * HELO   versionOldest u16 | version u16 | role u8 | flags u8 | nonce 16 bytes | cluster text8 | name text8 |
 *        with role client: owner 8 bytes, with which the ids of its sessions begin (may be left out); with the flag: user text8
 *        | from version 5, each with its flag: target text8 | onBehalfOf text8
 *        with role peer: incarnation 8 bytes | address text8 | partitions u16 | replicas u8 | count u16 |
 *        address text8 × count | nodeId u48 | clusterId text8 ('' none yet)
 * CHAL   nonce 16 bytes | between nodes that speak version 2: version u16 | to a user: salt 16 bytes
 * PROV   proof 32 bytes | between nodes that speak version 2: address text8 (of the node that is called)
 * WLCM   version u16 | incarnation 8 bytes | proof 32 bytes (zeros without secret) | table |
 *        nodeId u48 | clusterId text8 ('' none yet) | address text8 (of the node itself) |
 *        from version 5: commander text8 ('' none known) | maxLeaseMs u32 (0 none known) |
 *        on a relayed connection, whatever the version: those two fields, and relayedBy text8
 * table  version u32 | partitions u16 | self u16 | count u16 | address text8 × count | primary u16 × partitions
 *        (an empty address is a place without a member; 0xffff as self or primary: none)
 *        (text8: length u8, UTF-8 bytes)
 */

import { readU16, readU32, readU48 } from '../base/bytes.ts';
import { RECOVERY_VERSION } from '../base/versions.ts';
import { KeyvalError } from '../errors.ts';
import type { FrameWriter } from './frame-writer.ts';
import { NAME_BYTES_MAX } from './limits.ts';

/** On a liveness link comes nothing but STLL. */
export const Role = { client: 0, control: 1, bulk: 2, liveness: 3 } as const;
export const HelloFlag = {
  /** The sender finds primaries itself: answer MOVD instead of forwarding. */
  routes: 1,
  /** A client logs in as the user named behind its owner. */
  user: 2,
  /** The client names the member that it wants. Another node relays the connection there. */
  target: 4,
  /** A node relays a client, and names that client's user. */
  relayed: 8,
} as const;
/** In place of a user's name: the client certificate says who it is. */
export const BY_CERTIFICATE = '';

export const NONCE_BYTES = 16;
export const PROOF_BYTES = 32;
/** Where there is no secret. */
export const NO_PROOF: Uint8Array = new Uint8Array(PROOF_BYTES);
/** Where the proof stands in WLCM. */
export const WELCOME_PROOF = 10;
/** From this version on the proof of a node names the one that it calls. */
export const NAMING_VERSION = 2;
export const INCARNATION_BYTES = 8;
/** The ids of all sessions of a client begin alike. */
export const OWNER_BYTES = 8;

export interface Hello {
  readonly versionOldest: number;
  readonly version: number;
  readonly role: number;
  readonly flags: number;
  readonly nonce: Uint8Array;
  readonly cluster: string;
  readonly name: string;
  /** With role client: whose sessions it will speak of; null: it does not say. */
  readonly owner: Uint8Array | null;
  /** With role client and an owner: as whom it logs in; absent: by the secret. */
  readonly user?: string;
  /** With role client and an owner: the advertised address of the member that the client wants to reach. */
  readonly target?: string;
  /** From a relaying node: the user that it has authenticated, or '' for a client without a user. */
  readonly onBehalfOf?: string;
  /** With any role but client. */
  readonly peer: PeerHello | null;
}

export interface PeerHello {
  readonly incarnation: Uint8Array;
  /** Kept in the state directory. */
  readonly nodeId: number;
  /** The cluster it belongs to; '': none yet. */
  readonly clusterId: string;
  readonly address: string;
  readonly partitions: number;
  readonly replicas: number;
  /** All members' addresses, sorted. */
  readonly members: readonly string[];
}

export interface Challenge {
  readonly nonce: Uint8Array;
  /** That both nodes speak; 1: nothing but the nonce is said. */
  readonly version: number;
}

export interface Proof {
  readonly proof: Uint8Array;
  /** Of the node that is called; '': it is not named. */
  readonly called: string;
}

/** Stands for a member where there is none. */
export const NO_MEMBER = 0xffff;

/** Who is primary of what, as a client needs it. */
export interface RoutingTable {
  /** Of the cluster map; 0: there is no cluster map yet. */
  readonly version: number;
  readonly partitions: number;
  /** Index in `members` of the node that sent this; NO_MEMBER: it is none. */
  readonly self: number;
  /** Addresses; an empty one is a place that nobody has. */
  readonly members: readonly string[];
  /** By partition: index in `members`; NO_MEMBER: it has no primary at present. */
  readonly primaries: Uint16Array;
}

export interface Welcome {
  readonly version: number;
  readonly incarnation: Uint8Array;
  readonly proof: Uint8Array;
  readonly table: RoutingTable;
  readonly nodeId: number;
  readonly clusterId: string;
  readonly address: string;
  /** The address of the commander, or '' if the node knows of none. Absent on connections below version 5. */
  readonly commander?: string;
  /** The cluster's `--max-lease`, or 0 if the node belongs to no cluster yet. Absent on connections below version 5. */
  readonly maxLeaseMs?: number;
  /** The address of the node that relays this connection. Absent on a direct connection. */
  readonly relayedBy?: string;
}

const encoder = new TextEncoder();
const decoder = new TextDecoder('utf-8', { fatal: true, ignoreBOM: true });
const lenient = new TextDecoder('utf-8', { ignoreBOM: true });

/** The fields that may follow a client's owner, in order, each with the flag that announces it. */
const OPTIONAL_TEXTS = [
  ['user', HelloFlag.user],
  ['target', HelloFlag.target],
  ['onBehalfOf', HelloFlag.relayed],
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

/** @throws KeyvalError KV_BAD_REQUEST when the body does not have the layout above. */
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
  // Callers below version 5 were free to set the flags that had no meaning yet.
  const known = owner === null ? 0 : flags & (version >= RECOVERY_VERSION ? 0xff : HelloFlag.user);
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
    nodeId: reader.isAtEnd ? 0 : reader.u48(),
    clusterId: reader.isAtEnd ? '' : reader.text(),
  };
}

export function encodeChallenge(writer: FrameWriter, { nonce, version }: Challenge): void {
  writer.bytes(nonce, 0, NONCE_BYTES);
  if (version >= NAMING_VERSION) writer.u16(version);
}

/** @throws KeyvalError KV_BAD_REQUEST, KV_BAD_FRAME: nothing may stand behind it, for proofs are told apart by its length */
export function decodeChallenge(bytes: Uint8Array): Challenge {
  const reader = new BodyReader(bytes, 'CHAL');
  const nonce = reader.bytes(NONCE_BYTES);
  if (reader.isAtEnd) return { nonce, version: 1 };
  const version = reader.u16();
  if (reader.isAtEnd && version >= NAMING_VERSION) return { nonce, version };
  throw new KeyvalError('KV_BAD_FRAME', 'CHAL does not have its layout');
}

export function encodeProof(writer: FrameWriter, { proof, called }: Proof): void {
  writer.bytes(proof, 0, PROOF_BYTES);
  if (called !== '') writeText(writer, called);
}

/** Null when it does not have its layout: an address that is there is not empty. */
export function decodeProof(bytes: Uint8Array): Proof | null {
  const proof = bytes.slice(0, PROOF_BYTES);
  if (bytes.length === PROOF_BYTES) return { proof, called: '' };
  const addressBytes = bytes[PROOF_BYTES] ?? 0;
  if (addressBytes === 0 || bytes.length !== PROOF_BYTES + 1 + addressBytes) return null;
  return { proof, called: lenient.decode(bytes.subarray(PROOF_BYTES + 1)) };
}

export function encodeWelcome(writer: FrameWriter, welcome: Welcome): void {
  writer.u16(welcome.version);
  writer.bytes(welcome.incarnation, 0, INCARNATION_BYTES);
  writer.bytes(welcome.proof, 0, PROOF_BYTES);
  encodeTable(writer, welcome.table);
  writer.u48(welcome.nodeId);
  writeText(writer, welcome.clusterId);
  writeText(writer, welcome.address);
  if (welcome.relayedBy !== undefined) {
    writeText(writer, welcome.commander ?? '');
    writer.u32(welcome.maxLeaseMs ?? 0);
    return writeText(writer, welcome.relayedBy);
  }
  if (welcome.version < RECOVERY_VERSION || welcome.commander === undefined) return;
  writeText(writer, welcome.commander);
  if (welcome.maxLeaseMs !== undefined) writer.u32(welcome.maxLeaseMs);
}

/** `mayBeRelayed`: the HELO named a target. @throws KeyvalError KV_BAD_REQUEST */
export function decodeWelcome(bytes: Uint8Array, mayBeRelayed = false): Welcome {
  const reader = new BodyReader(bytes, 'WLCM');
  const welcome = {
    version: reader.u16(),
    incarnation: reader.bytes(INCARNATION_BYTES),
    proof: reader.bytes(PROOF_BYTES),
    table: readTable(reader),
    nodeId: reader.isAtEnd ? 0 : reader.u48(),
    clusterId: reader.isAtEnd ? '' : reader.text(),
    address: reader.isAtEnd ? '' : reader.text(),
  };
  const isOld = welcome.version < RECOVERY_VERSION;
  if ((isOld && !mayBeRelayed) || reader.isAtEnd) return welcome;
  const commander = reader.text();
  const additions = reader.isAtEnd ? { commander } : { commander, maxLeaseMs: reader.u32() };
  const relay = mayBeRelayed && !reader.isAtEnd ? { relayedBy: reader.text() } : {};
  return { ...welcome, ...(isOld ? {} : additions), ...relay };
}

/** A node tells all its clients the same table: it is encoded once. */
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

/** @throws KeyvalError KV_BAD_REQUEST */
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

/** A text too long for its length byte is cut behind its last whole character. */
function writeText(writer: FrameWriter, text: string): void {
  const bytes = new Uint8Array(NAME_BYTES_MAX);
  const { written } = encoder.encodeInto(text, bytes);
  writer.u8(written);
  writer.bytes(bytes, 0, written);
}

function writeTexts(writer: FrameWriter, texts: readonly string[]): void {
  writer.u16(texts.length);
  for (const text of texts) writeText(writer, text);
}

/** Reads one body front to back; reading past its end is KV_BAD_REQUEST. For the control plane: it allocates. */
export class BodyReader {
  readonly #bytes: Uint8Array;
  readonly #what: string;
  #at = 0;

  constructor(bytes: Uint8Array, what: string) {
    this.#bytes = bytes;
    this.#what = what;
  }

  #take(count: number): number {
    const at = this.#at;
    if (at + count > this.#bytes.length)
      throw new KeyvalError('KV_BAD_REQUEST', `${this.#what}: the body is cut short`);
    this.#at = at + count;
    return at;
  }

  /** What later versions have added is not there. */
  get isAtEnd(): boolean {
    return this.#at === this.#bytes.length;
  }

  u8(): number {
    return this.#bytes[this.#take(1)] as number;
  }

  u16(): number {
    return readU16(this.#bytes, this.#take(2));
  }

  u32(): number {
    return readU32(this.#bytes, this.#take(4));
  }

  u48(): number {
    return readU48(this.#bytes, this.#take(6));
  }

  bytes(count: number): Uint8Array {
    const at = this.#take(count);
    return this.#bytes.slice(at, at + count);
  }

  text(): string {
    const length = this.u8();
    try {
      return decoder.decode(this.bytes(length));
    } catch (cause) {
      if (cause instanceof KeyvalError) throw cause;
      throw new KeyvalError('KV_BAD_REQUEST', `${this.#what}: a text is not UTF-8`, { cause });
    }
  }

  texts(): string[] {
    const count = this.u16();
    const texts: string[] = [];
    for (let index = 0; index < count; index += 1) texts.push(this.text());
    return texts;
  }
}
