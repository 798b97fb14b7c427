/**
 * Formats and recognizes the error for a stalled durable store. With `--store-mode through`, a request that would wait
 * for a stalled store fails with KV_NO_QUORUM (S12). Only the message distinguishes this from a missing quorum, so the
 * marker in the message is part of the protocol.
 */
import type { KeyvalError } from '../errors.ts';

const MARKER = ' s behind (--store-mode through): ';

/**
 * Returns the error message for a stalled durable store. If each node has its own store, `lacking` lists the addresses
 * of the members whose stores are behind.
 */
export function storeStallText(partition: number, lacking: readonly string[], ageMs: number, why: string): string {
  const whose = lacking.length === 0 ? '' : ` of ${lacking.join(', ')}`;
  return `partition ${partition}: the store${whose} is ${Math.round(ageMs / 1000)}${MARKER}${why}`;
}

export function isStoreStall({ code, message }: KeyvalError): boolean {
  return code === 'KV_NO_QUORUM' && message.includes(MARKER);
}
