/** The bounds of gossip that callers meet (V2, V11, V18). */

/** The first byte of every datagram and connection: no frame, TLS record or HTTP method begins so. */
export const GOSSIP_FIRST_BYTE = 0xd6;
export const DATAGRAM_BYTES_MAX = 1200;
/** Beyond so many connections that have not named their purpose, the oldest is closed. */
export const STRANGERS_MAX = 256;

export const MEMBERS_MAX = 5000;
export const NAME_BYTES_MAX = 128;
export const ADDRESSES_MAX = 4;

export const KEY_BYTES_MAX = 512;
export const VALUE_BYTES_MAX: number = 64 * 1024;
/** Beside a value, for the caller to note its type. */
export const VALUE_TAG_BYTES = 1;
/** Deletions count as long as they are kept. */
export const KEYS_MAX = 100_000;
export const MAP_BYTES_MAX: number = 64 * 1024 * 1024;

export const QUORUM_TIMEOUT_MS = 1000;
