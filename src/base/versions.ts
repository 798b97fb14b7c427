/**
 * The protocol version that introduced each feature (docs/operations/upgrading.md). The formats and computations of a
 * released version never change (H18).
 */

/**
 * Adds the cluster version and operator-changeable settings to the cluster map, and a minimum in-sync set size per
 * partition.
 */
export const SETTINGS_VERSION = 2;
/** Adds setting a key's TTL without writing its value, and setting a TTL with an increment. */
export const EXPIRE_VERSION = 2;
/**
 * Adds partition placement and replacement of failed nodes by the commander, removal of members by operators, and
 * bootstrapping with `--expect`.
 */
export const HEALING_VERSION = 3;
/** Adds the durable store, which is configured in the cluster map and from which partitions are loaded. */
export const STORE_VERSION = 4;
/** Adds leased copies of hot keys, which primaries hand out for caching. */
export const COPIES_VERSION = 4;
/** Adds the gossip protocol between nodes and the VINE request. */
export const GOSSIP_VERSION = 4;
/**
 * Adds the handling of restored disks, orderly shutdowns, downtime and nodes without a durable store, so that the
 * cluster's guarantees hold across restarts.
 */
export const VERSION_5 = 5;
/**
 * Adds the comparison of the options that must agree on all nodes (OPTS), unstored changes in snapshots (S37),
 * semaphores whose requests have different limits (C24), token buckets (C27), and transactions that read, retain and
 * change TTLs (C44).
 */
export const VERSION_6 = 6;
/** Adds the measurement of links in heartbeats, longer read leases on slow links, and setting sick members aside (H27). */
export const VERSION_7 = 7;
/** A primary that is set aside stays in each in-sync set that would otherwise lack a second replica or zone (H29). */
export const SECOND_REPLICA_VERSION = 8;
/** An upgrade from a version that ignored zones gives each partition a second zone (H15). */
export const ZONED_UPGRADE_VERSION = 8;
/** A cancellation can undo a grant without recording an outcome, as a very old lock request requires (L5). */
export const UNRECORDED_CANCEL_VERSION = 8;
