/** Protocol versions by what came with them (docs/reference/formats.md). What a published version writes and computes never changes (H18). */

/** The cluster map has a cluster version and settings that an operator changes; each partition has its own `min`. */
export const SETTINGS_VERSION = 2;
/** Times to live are set without the value, and by increments. */
export const EXPIRE_VERSION = 2;
/** The commander places partitions and replaces absent members; operators remove members; nodes bootstrap by `--expect`. */
export const HEALING_VERSION = 3;
/** The cluster map names a durable store, and partitions are loaded from it. */
export const STORE_VERSION = 4;
/** Primaries lend copies of popular keys. */
export const COPIES_VERSION = 4;
/** Nodes gossip, and answer VINE. */
export const GOSSIP_VERSION = 4;
/** The cluster keeps its guarantees across restarts: restored disks, orderly stops, downtime and nodes without a store. */
export const RECOVERY_VERSION = 5;
