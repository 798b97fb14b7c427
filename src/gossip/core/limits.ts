/** The size limits and protocol constants of gossip that other modules depend on (V2, V11, V18). */

/**
 * The first byte of every gossip datagram and connection. No keyval frame, TLS record or HTTP request starts with it,
 * so these protocols can share a port.
 */
export const GOSSIP_FIRST_BYTE = 0xd6;
export const DATAGRAM_BYTES_MAX = 1200;
/** The maximum number of incoming connections that have not finished the handshake. Beyond it, the oldest is closed. */
export const PENDING_HANDSHAKES_MAX = 256;

export const MEMBERS_MAX = 5000;
export const NAME_BYTES_MAX = 128;
export const ADDRESSES_MAX = 4;

export const KEY_BYTES_MAX = 512;
export const VALUE_BYTES_MAX: number = 64 * 1024;
/** Bytes allowed on top of the value size limit, for the tag in which the caller encodes the value's type. */
export const VALUE_TAG_BYTES = 1;
/** The maximum number of keys in the gossiped map. Deleted keys count until their tombstones are removed. */
export const KEYS_MAX = 100_000;
export const MAP_BYTES_MAX: number = 64 * 1024 * 1024;

export const QUORUM_TIMEOUT_MS = 1000;
