/**
 * The limits of the wire protocol. A peer that exceeds a limit gets an error or is disconnected before any memory is
 * allocated for its request.
 */

/**
 * The newest and the oldest protocol version that this code supports. The version covers everything that nodes must
 * agree on: frames, partition log entries, and the commands and layout of the cluster map (`settings.clusterVersion`).
 */
export const PROTOCOL_VERSION = 10;
export const PROTOCOL_VERSION_OLDEST = 9;

/** The size of the frame header: length u32, opcode u32 and message id u32. */
export const FRAME_HEADER_BYTES = 12;
/** The length field of a frame with an empty body, which counts only the opcode and the message id. */
export const FRAME_LENGTH_MIN = 8;
/**
 * The maximum frame length. It is below 2^24, so every frame starts with 0x00, which distinguishes the binary protocol
 * from other protocols on the same port.
 */
export const FRAME_LENGTH_MAX: number = (1 << 24) - 1;
/** The maximum frame length that a node accepts from a client. It allows for batches and import chunks. */
export const CLIENT_FRAME_LENGTH_MAX: number = (1 << 21) - 1;
/** The maximum length of a gateway's frame with a transaction. It allows for the longest key and fence. */
export const TRANSACTION_FRAME_LENGTH_MAX: number = (7 * 1024 + 256) * 1024 - 1;
/** The maximum frame length that is accepted before the login has completed. */
export const LOGIN_FRAME_LENGTH_MAX = 4096;
/** The time after which a node closes a connection that has not logged in. */
export const LOGIN_TIMEOUT_MS = 5000;
/** The longest round trip for which nodes and clients extend their timeouts. */
export const ROUND_TRIP_MS_MAX = 500;
/** The timeout for a connection between nodes. With TLS it takes two round trips, and a node may be a second away. */
export const PEER_CONNECT_TIMEOUT_MS = 2500;

export const KEY_BYTES_MAX = 65_535;
export const VALUE_BYTES_MAX: number = 64 * 1024 * 1024;
/**
 * The largest value that is sent in a single frame. Larger values are split into chunks so that they do not block small
 * frames.
 */
export const INLINE_VALUE_BYTES_MAX: number = 64 * 1024;
/** The payload size of one chunk of a large value. */
export const FRAGMENT_BYTES: number = 64 * 1024;
/** The minimum transfer rate of an HTTP body, and of a large value that a client reads. */
export const TRANSFER_BYTES_PER_MS_MIN = 16;
/** The approximate maximum size of one page of a scan. A single large entry may exceed it. */
export const SCAN_PAGE_BYTES_MAX: number = 256 * 1024;
export const SCAN_PAGE_ENTRIES_MAX = 10_000;
/** The approximate maximum size of the keys and values in one page of an export. A single large row may exceed it. */
export const EXPORT_PAGE_BYTES_MAX: number = 256 * 1024;
/** The maximum size of an export page that is sent in a single frame. Larger pages are split into chunks. */
export const EXPORT_FRAME_TEXT_BYTES_MAX: number = 1024 * 1024;
/**
 * The maximum total size of an export page. It allows for the longest row: a 64 MiB value and a key in which JSON
 * escaping turns every byte into six.
 */
export const EXPORT_TEXT_BYTES_MAX: number = 512 * 1024 * 1024;
/** The maximum number of open exports per node. An export is closed if no page is requested for `EXPORT_IDLE_MS`. */
export const EXPORTS_MAX = 8;
export const EXPORT_IDLE_MS = 30_000;
/** The maximum number of partition digests that a node computes concurrently. */
export const DIGESTS_MAX = 32;
/** The maximum size of the NDJSON text in one import request (LOAD). */
export const LOAD_BYTES_MAX: number = 1024 * 1024;
/** The maximum number of failed lines that an import reply describes. Further failures are only counted. */
export const LOAD_FAILURES_MAX = 100;
/** The maximum number of frames in one batch. */
export const BATCH_FRAMES_MAX = 1000;

/** The shortest and the longest session lease that a client may request. */
export const LEASE_MS_MIN = 100;
export const LEASE_MS_MAX = 60_000;
export const NAME_BYTES_MAX = 255;
/** The maximum lock-delay (one hour), which is how long a key stays locked after its holder has lost the lock (L13). */
export const LOCK_DELAY_MS_MAX = 3_600_000;
/**
 * The size of the window of unacknowledged writes for one session and partition. The partition retains this many
 * outcomes for retries, and rejects a write whose sequence number is beyond the window.
 */
export const UNANSWERED_WRITES_MAX = 4096;
/** The largest value that a read with a log entry can return, because replicas retain it for retries (R30). */
export const LOGGED_VALUE_BYTES_MAX: number = 16 * 1024;
/** The largest reply to such a read, which may have several keys. It must fit into one block of an arena. */
export const LOGGED_REPLY_BYTES_MAX: number = 32 * 1024;

export { KEEP_SUFFIX } from '../base/protected-keys.ts';
/** The longest TTL of a key that the release of a Redis lock may add on a full node (Y7). */
export const SIGNAL_TTL_MS_MAX = 60_000;

/** The first protocol version with waves (R32). */
export const WAVE_VERSION = 10;
/** The most requests and bytes in a wave. */
export const WAVE_STEPS_MAX = 1024;
export const WAVE_BYTES_MAX: number = 1024 * 1024;
