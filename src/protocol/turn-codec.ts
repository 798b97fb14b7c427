/**
 * The turns of contended transactions (C40). An MGET with the flag `TurnFlag.named` ends with
 *
 *   turn u32 | queued 16 bytes
 *
 * `turn` is a random ID other than 0. Bit `i % 8` of byte `i / 8` of `queued` is set if the request queues for the key
 * of operation `i`. Operations that are 128 apart share a bit, which at worst queues for more keys than necessary.
 * The ATOM that ends the turn has the ID in the low half of its revision field.
 */
import { writeU32 } from '../base/bytes.ts';
import { READ_FLAGS } from './client-codec.ts';

/** Bits 0 to 3, 6 and 7 of the flags of MGET. */
export const TurnFlag = {
  mask: 0xcf,
  /** The request belongs to a turn. The other flags describe that turn. */
  named: 0x01,
  /** Writes to the keys of the request wait until the turn ends (C42). */
  guards: 0x02,
  /** The turn ends without a commit. */
  ends: 0x04,
  /** The user may not write all keys of the turn (C43). The node that checks permissions sets this flag. */
  rationed: 0x08,
} as const;

/** The turn flags of a gateway's MGET whose keys may be in several partitions (X29). It belongs to no turn. */
export const SPANNING_READ: number = TurnFlag.guards;

/** The time after which a turn lapses. */
export const TURN_MS = 250;
/** The two highest bits of the flags are the client's round-trip time in these steps. */
const ROUND_TRIP_STEP_MS = 150;
const ROUND_TRIP_SHIFT = 6;
const TURN_ID_BYTES = 4;
const QUEUED_BYTES = 16;
export const TURN_BYTES: number = TURN_ID_BYTES + QUEUED_BYTES;

/** Returns the flags with which a client reports its round-trip time to the primary. */
export function roundTripFlags(roundTripMs: number): number {
  return Math.min(3, Math.round(roundTripMs / ROUND_TRIP_STEP_MS)) << ROUND_TRIP_SHIFT;
}

/** Returns the approximate round-trip time of the client that has sent an MGET body with a turn. */
export function roundTripIn(body: Uint8Array): number {
  return ((body[READ_FLAGS] as number) >> ROUND_TRIP_SHIFT) * ROUND_TRIP_STEP_MS;
}

/** Returns whether the MGET body at `bytes[start]` has the flags of `SPANNING_READ`. */
export function isSpanningRead(bytes: Uint8Array, start: number): boolean {
  return ((bytes[start + READ_FLAGS] as number) & TurnFlag.mask) === SPANNING_READ;
}

/** Returns the offset at which the operations of the MGET body in `bytes[start, end)` end. */
export function operationsEndOf(bytes: Uint8Array, start: number, end: number): number {
  return ((bytes[start + READ_FLAGS] as number) & TurnFlag.named) === 0 ? end : end - TURN_BYTES;
}

/** Returns `operations` followed by the fields of a turn. `queued` has the indexes of the operations to queue for. */
export function withTurn(operations: Uint8Array, id: number, queued: readonly number[]): Uint8Array {
  const bytes = new Uint8Array(operations.length + TURN_BYTES);
  bytes.set(operations);
  writeU32(bytes, operations.length, id);
  for (const index of queued) {
    const at = bytes.length - QUEUED_BYTES + ((index >> 3) % QUEUED_BYTES);
    bytes[at] = (bytes[at] as number) | (1 << (index & 7));
  }
  return bytes;
}

/** Returns whether the MGET with a turn that ends at `bytes[end]` queues for the key of the operation at `index`. */
export function isQueued(bytes: Uint8Array, end: number, index: number): boolean {
  return (((bytes[end - QUEUED_BYTES + ((index >> 3) % QUEUED_BYTES)] as number) >> (index & 7)) & 1) === 1;
}

/** Changes an MGET body with a turn so that it queues for no key. */
export function clearQueued(body: Uint8Array): void {
  body.fill(0, body.length - QUEUED_BYTES);
}
