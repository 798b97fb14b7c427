/** Requests digests from the nodes (HASH), either of a single value or of an entire replica of a partition. */
import { createHash } from 'node:crypto';
import { hexOf, highU32, lowU32, readBigU64, readU32, readU48, writeU16, writeU32 } from '../../base/bytes.ts';
import * as codec from '../../protocol/export-codec.ts';
import { HASH } from '../../protocol/opcode.ts';
import { NO_LIMIT_MS, toTimeLeft } from '../../protocol/time-left.ts';
import type { NodeLink } from '../connection/node-link.ts';
import type { Content } from '../connection/reply-decoders.ts';
import { type Key, scratchKey } from '../input/key-buffer.ts';
import { type Bounds, NO_PARTITION, requestBody } from '../requests/body-request.ts';
import type { Dispatcher } from '../requests/dispatcher.ts';

/** The result of `Client.digest`. */
export interface ValueDigest {
  /** The SHA-256 hash of the value, in hexadecimal. */
  readonly sha256: string;
  /** The length of the value, in bytes. */
  readonly length: number;
  /** The revision of the key. */
  readonly revision: bigint;
}

export interface ReplicaDigest {
  /** `digest` on success. `passed` or `notReached` if the replica is ahead of or behind the requested revision. */
  readonly state: 'digest' | 'passed' | 'notReached';
  /** The revision that the replica has reached. */
  readonly revision: bigint;
  readonly keys: number;
  /** The digest of the replica in hexadecimal. It is valid only if `state` is `digest`. */
  readonly digest: string;
}

export function digestOfContent({ bytes, revision }: Content): ValueDigest | null {
  return bytes && { sha256: createHash('sha256').update(bytes).digest('hex'), length: bytes.length, revision };
}

/** Returns the SHA-256 hash, length and revision of a key's value, or null if the key does not exist. */
export async function digestOfValue(dispatcher: Dispatcher, key: Key, bounds: Bounds): Promise<ValueDigest | null> {
  scratchKey.set(key);
  const body = new Uint8Array(codec.HASH_KEY + scratchKey.length);
  writeU32(body, 0, NO_LIMIT_MS);
  body[codec.HASH_KIND] = codec.HashKind.value;
  writeU16(body, codec.HASH_KEY_LENGTH, scratchKey.length);
  body.set(scratchKey.bytes.subarray(0, scratchKey.length), codec.HASH_KEY);
  const reply = await requestBody(dispatcher, { opcode: HASH, key, body, partition: NO_PARTITION, ...bounds });
  if (reply[codec.HASHED_STATE] === codec.HashedState.absent) return null;
  return {
    sha256: hexOf(reply, codec.HASHED_DIGEST),
    length: readU48(reply, codec.HASHED_COUNT),
    revision: readBigU64(reply, codec.HASHED_EPOCH),
  };
}

/**
 * Returns the digest of a partition's replica on one node, taken at `revision`. The node waits up to `waitMs` to reach
 * that revision; 0n selects its current state. The request is not retried.
 * @throws KeyvalError KV_MOVED if the node hosts no replica; KV_RESTARTED or KV_NO_QUORUM if its replica has no
 *   comparable state.
 */
export async function digestOfReplica(
  dispatcher: Dispatcher,
  link: NodeLink,
  partition: number,
  revision: bigint,
  waitMs: number,
  bounds: Bounds,
): Promise<ReplicaDigest> {
  const body = new Uint8Array(codec.HASH_KEY);
  writeU32(body, 0, toTimeLeft(waitMs));
  body[codec.HASH_KIND] = codec.HashKind.partition;
  writeU16(body, codec.HASH_PARTITION, partition);
  writeU32(body, codec.HASH_EPOCH, highU32(revision));
  writeU32(body, codec.HASH_OPERATION, lowU32(revision));
  const reply = await requestBody(dispatcher, { opcode: HASH, body, partition, link, ...bounds, once: true });
  const state = reply[codec.HASHED_STATE];
  const { passed, notReached } = codec.HashedState;
  return {
    state: state === passed ? 'passed' : state === notReached ? 'notReached' : 'digest',
    revision: readBigU64(reply, codec.HASHED_EPOCH),
    keys: readU32(reply, codec.HASHED_COUNT + 2),
    digest: hexOf(reply, codec.HASHED_DIGEST),
  };
}
