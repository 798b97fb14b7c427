/** VINE and VIND: a client uses the gossiped map of a node. Command and key stand before the JSON, where rights are checked. */
import { readU16, writeU16 } from '../base/bytes.ts';

export const VineCommand = { hello: 0, get: 1, set: 2, changes: 3, members: 4 } as const;

export const VINE_COMMAND = 0;
export const VINE_KEY_LENGTH = 1;
export const VINE_KEY = 3;
/** Room for the largest value in base64. */
export const VINE_BODY_BYTES_MAX: number = 96 * 1024;
export const VINE_WAIT_MS_MAX = 10_000;

/** The first three order the writes of a key (V12), the last two name one (V14). */
export type WireStamp = readonly [timeMs: number, counter: number, writer: number, number: number];

export interface WireChange {
  readonly key: string;
  /** Base64; null: deleted. */
  readonly value: string | null;
  readonly origin: string;
  readonly stamp: WireStamp;
}

export interface VineArguments {
  /** By the node's clock: a request that it reads later is not served. */
  readonly untilMs?: number;
  readonly quorum?: { readonly n: number; readonly needed: number; readonly timeoutMs: number };
  /** Of `get`: answer only with this write or what came after it, which may be a deletion. */
  readonly since?: WireStamp;
  /** Of `set`. */
  readonly value?: string | null;
  /** Of `changes`: as the last page gave them. With another feed than the node's, the cursor counts as 0. */
  readonly feed?: string;
  readonly cursor?: number;
  readonly waitMs?: number;
  readonly keysOnly?: boolean;
}

export interface VineReply {
  /** The node's monotonic clock. */
  readonly nowMs: number;
  /** Why the node has not served the request; another node, or another attempt, may. */
  readonly declined?: string;
}

export interface ChangePage {
  readonly feed: string;
  readonly cursor: number;
  /** Deletions up to this cursor are forgotten. */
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

/** −1: the body is cut. */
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

/** In memory of its own: a value that is kept must not pin Node's pool of buffers. */
export function fromBase64(text: string): Uint8Array {
  return new Uint8Array(Buffer.from(text, 'base64'));
}
