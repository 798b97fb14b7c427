/**
 * Encodes the requests (VINE) and replies (VIND) with which a client accesses vine, a node's gossip-replicated map. The
 * command and key precede the JSON arguments, so that the node can check permissions without parsing JSON.
 */
import { readU16, writeU16 } from '../base/bytes.ts';

export const VineCommand = { hello: 0, get: 1, set: 2, changes: 3, members: 4 } as const;

export const VINE_COMMAND = 0;
export const VINE_KEY_LENGTH = 1;
export const VINE_KEY = 3;
/** The maximum size of a request body. It allows for the largest value encoded as base64. */
export const VINE_BODY_BYTES_MAX: number = 96 * 1024;
export const VINE_WAIT_MS_MAX = 10_000;

/**
 * Identifies a write to the gossip map. The first three elements order the writes to a key (V12), and the last two
 * identify the write uniquely (V14).
 */
export type WireStamp = readonly [timeMs: number, counter: number, writer: number, number: number];

export interface WireChange {
  readonly key: string;
  /** The value in base64, or null if the key was deleted. */
  readonly value: string | null;
  readonly origin: string;
  readonly stamp: WireStamp;
}

export interface VineArguments {
  /** The request's deadline on the node's monotonic clock. The node does not serve the request after that time. */
  readonly untilMs?: number;
  readonly quorum?: { readonly n: number; readonly needed: number; readonly timeoutMs: number };
  /** For `get`, requires the reply to reflect this write or a later one, which may be a deletion. */
  readonly since?: WireStamp;
  /** For `set`, the value in base64, or null to delete the key. */
  readonly value?: string | null;
  /**
   * For `changes`, the feed id from the previous page. If it does not match the node's feed, `cursor` is treated as 0.
   */
  readonly feed?: string;
  readonly cursor?: number;
  readonly waitMs?: number;
  readonly keysOnly?: boolean;
}

export interface VineReply {
  /** The current time on the node's monotonic clock. */
  readonly nowMs: number;
  /** The reason why the node declined the request. A retry, possibly on another node, may succeed. */
  readonly declined?: string;
}

export interface ChangePage {
  readonly feed: string;
  readonly cursor: number;
  /** The cursor up to which the feed has discarded its records of deletions. */
  readonly floor: number;
  readonly hasMore: boolean;
  readonly changes: readonly WireChange[];
}

export function encodeVine(command: number, key: string, args: VineArguments): Uint8Array {
  const body = Buffer.concat([Buffer.alloc(VINE_KEY), Buffer.from(key), Buffer.from(JSON.stringify(args))]);
  const bytes = new Uint8Array(body.buffer, body.byteOffset, body.length);
  bytes[VINE_COMMAND] = command;
  writeU16(bytes, VINE_KEY_LENGTH, Buffer.byteLength(key));
  return bytes;
}

/** Returns the offset at which the key of a VINE request ends, or −1 if the body is truncated. */
export function vineKeyEnd(bytes: Uint8Array, start: number, end: number): number {
  if (start + VINE_KEY > end) return -1;
  const keyEnd = start + VINE_KEY + readU16(bytes, start + VINE_KEY_LENGTH);
  return keyEnd > end ? -1 : keyEnd;
}

export function compareWireStamps(one: WireStamp, other: WireStamp): number {
  return one[0] - other[0] || one[1] - other[1] || one[2] - other[2];
}

export function toBase64(bytes: Uint8Array): string {
  return Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length).toString('base64');
}

/** Decodes base64 into a new array, so that a long-lived value does not pin Node's shared buffer pool. */
export function fromBase64(text: string): Uint8Array {
  return new Uint8Array(Buffer.from(text, 'base64'));
}
