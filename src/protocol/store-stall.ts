/**
 * S12: with `--store-mode through`, a request that would wait for a stalled store fails with KV_NO_QUORUM. Clients tell this from a
 * missing quorum by the message, because released nodes send nothing else. The marker in the message is part of the protocol.
 */
import type { KeyvalError } from '../errors.ts';

const MARKER = ' s behind (--store-mode through): ';

/** `lacking`: the addresses of the members whose stores are late, if the store is local. */
export function storeStallText(partition: number, lacking: readonly string[], ageMs: number, why: string): string {
  const whose = lacking.length === 0 ? '' : ` of ${lacking.join(', ')}`;
  return `partition ${partition}: the store${whose} is ${Math.round(ageMs / 1000)}${MARKER}${why}`;
}

export function isStoreStall({ code, message }: KeyvalError): boolean {
  return code === 'KV_NO_QUORUM' && message.includes(MARKER);
}
