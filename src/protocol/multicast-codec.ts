/**
 * Encodes and decodes the datagrams for multicast node discovery (node/peers/multicast-search.ts).
 *
 *   query   "KVWHO" | nonce 16 bytes | cluster text8 | zeros | proof 32 bytes      padded to 512 bytes
 *   reply   "KVIAM" | nonce 16 bytes | cluster text8 | address text8 | proof 32 bytes
 *
 * A reply repeats the query's nonce and adds the sender's address. The proof is an HMAC-SHA256 of all preceding bytes,
 * keyed with the cluster secret, or zeros if there is no secret. A cluster name has at most 64 characters, so a reply
 * is always shorter than its query and cannot amplify traffic.
 */
import { ByteWriter } from '../base/byte-writer.ts';
import { startsWith } from '../base/bytes.ts';
import type { Crypto } from '../base/ports.ts';
import { secretVariants } from '../base/secret.ts';
import { decodeExactly, readText } from './control-codec.ts';
import { writeText } from './hello-codec.ts';

export const QUESTION_BYTES = 512;
export const MULTICAST_NONCE_BYTES = 16;
const PROOF_BYTES = 32;
const NO_PROOF: Uint8Array = new Uint8Array(PROOF_BYTES);
const encoder = new TextEncoder();
const QUERY: Uint8Array = encoder.encode('KVWHO');
const REPLY: Uint8Array = encoder.encode('KVIAM');

export interface Datagram {
  readonly nonce: Uint8Array;
  readonly cluster: string;
  /** The address of the replying node, or null if the datagram is a query. */
  readonly address: string | null;
}

export function encodeDatagram(
  { nonce, cluster, address }: Datagram,
  secret: Uint8Array | null,
  crypto: Crypto,
): Uint8Array {
  const writer = new ByteWriter();
  writer.bytes(address === null ? QUERY : REPLY);
  writer.bytes(nonce);
  writeText(writer, cluster);
  if (address === null) writer.bytes(new Uint8Array(QUESTION_BYTES - PROOF_BYTES - writer.length));
  else writeText(writer, address);
  writer.bytes(secret === null ? NO_PROOF : crypto.hmac(secret, [writer.finish()]));
  return writer.finish();
}

/**
 * Decodes a discovery datagram. Returns null if it is malformed or if its sender does not use the same secret as this
 * node.
 */
export function decodeDatagram(bytes: Uint8Array, secret: Uint8Array | null, crypto: Crypto): Datagram | null {
  if (bytes.length > QUESTION_BYTES || bytes.length < QUERY.length + PROOF_BYTES) return null;
  const end = bytes.length - PROOF_BYTES;
  const isQuery = startsWith(bytes, QUERY) && bytes.length === QUESTION_BYTES;
  if (!isQuery && !startsWith(bytes, REPLY)) return null;
  const datagram = decodeExactly(bytes, QUERY.length, end, (reader) => {
    const nonce = reader.bytes(MULTICAST_NONCE_BYTES);
    const cluster = readText(reader);
    if (!isQuery) return { nonce, cluster, address: readText(reader) };
    reader.bytes(reader.remaining);
    return { nonce, cluster, address: null };
  });
  return datagram !== null && isProven(bytes, end, secret, crypto) ? datagram : null;
}

function isProven(bytes: Uint8Array, end: number, secret: Uint8Array | null, crypto: Crypto): boolean {
  const proof = bytes.subarray(end);
  if (secret === null) return proof.every((byte) => byte === 0);
  const signed = bytes.subarray(0, end);
  for (const spelling of secretVariants(secret)) if (crypto.equal(proof, crypto.hmac(spelling, [signed]))) return true;
  return false;
}
