/**
 * The value that `idempotent` stores under `ID/.keep` (C51). It is `idempotent STATE HASH`, followed by a space and the
 * result as JSON if there is one. HASH is that of the fingerprint, or `-`. Finished work with neither a fingerprint nor
 * a result is just `done`, which programs that lock the key themselves also write and recognize.
 */
import { hash } from 'node:crypto';
import type { Codec } from './codecs.ts';

export interface IdempotencyRecord {
  /**
   * In every state but `started`, the work has returned. Its result is still being written in `storing`, and will never
   * be in `lost`. No state has a longer name than `started`, so a full quota accepts each record without a result.
   */
  readonly state: 'started' | 'storing' | 'lost' | 'done';
  /** The hash of the fingerprint, or null if there is none. */
  readonly hash: string | null;
  /** The result as JSON. It is absent unless the work is `done` and has returned something. */
  readonly result?: Uint8Array | undefined;
}

const DONE = 'done';
const HEAD = /^idempotent (started|storing|lost|done) (?:-|([\w-]{43}))(?: |$)/;
/** This covers the longest head. */
const HEAD_BYTES = 64;
/** The records of a program that locks the key itself. They have quotes if its codec is JSON. */
const PLAIN = /^("?)(started|done)\1$/;

export function hashFingerprint(fingerprint: string | Uint8Array): string {
  return hash('sha256', fingerprint, 'base64url');
}

export function encodeRecord(record: IdempotencyRecord): Uint8Array {
  const head = `idempotent ${record.state} ${record.hash ?? '-'}`;
  if (record.result !== undefined) return Buffer.concat([Buffer.from(`${head} `), record.result]);
  return Buffer.from(record.state === 'done' && record.hash === null ? DONE : head);
}

/** Returns the record, or null if the value is something else. */
export function decodeRecord(value: Uint8Array): IdempotencyRecord | null {
  const start = startOf(value);
  const plain = PLAIN.exec(start)?.[2];
  if (plain !== undefined) return { state: plain as IdempotencyRecord['state'], hash: null };
  const [head, state, found = null] = HEAD.exec(start) ?? [];
  if (head === undefined) return null;
  const result = head.length < value.length ? value.subarray(head.length) : undefined;
  return { state: state as IdempotencyRecord['state'], hash: found, result };
}

/** Returns true if `encodeRecord` can have produced this value, and an application with `codec` has not. */
export function isIdempotencyRecord(value: Uint8Array, codec: Codec<unknown>): boolean {
  const start = startOf(value);
  if (start !== DONE) return HEAD.test(start);
  try {
    codec.decode(value, 0, value.length);
    return false;
  } catch {
    return true;
  }
}

function startOf(value: Uint8Array): string {
  return Buffer.from(value.buffer, value.byteOffset, Math.min(value.length, HEAD_BYTES)).toString('latin1');
}
