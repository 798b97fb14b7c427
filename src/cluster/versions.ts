/**
 * The cluster version that introduced each change to the cluster map, its commands or its reducer. A node replays the
 * log of any earlier release, so these formats and computations never change (H18). Only src/cluster/ may import this
 * file, because no node serves below `PROTOCOL_VERSION_OLDEST` (old-versions.ts).
 */

/**
 * Adds the cluster version and operator-changeable settings to the cluster map, and a minimum in-sync set size per
 * partition.
 */
export const SETTINGS_VERSION = 2;

/**
 * Adds partition placement and replacement of failed nodes by the commander, removal of members by operators, and
 * bootstrapping with `--expect`.
 */
export const HEALING_VERSION = 3;

/** Adds the durable store, which is configured in the cluster map and from which partitions are loaded. */
export const STORE_VERSION = 4;

/** Adds the `eviction` setting. */
export const EVICTION_VERSION = 5;
/** Adds the setting that makes the cluster's downtime count towards TTLs. */
export const DOWNTIME_VERSION = 5;
/** Ends the cluster map's settings with optional fields, so that later settings need no new format. */
export const OPTIONAL_SETTINGS_VERSION = 5;
/** Adds each partition's bound on the leases of its locks to the cluster map. */
export const LEASE_BOUNDS_VERSION = 5;
/** A new data node is a standby member until it reports that it has the cluster's kind of store (S27). */
export const STANDBY_VERSION = 5;
/** Raises epochs by command or to the clock, so that revisions still increase after a restore (L2, L15). */
export const RAISED_EPOCHS_VERSION = 5;
/** A stored partition's floor takes the reported log time, even if that is lower than the previous one (R23). */
export const FLOOR_TIME_VERSION = 5;
/** Marks the partitions of a store that was adopted from another cluster (S29). */
export const ADOPTING_EPOCH_VERSION = 5;

/** Adds the eviction policy `lru`. */
export const LRU_EVICTION_VERSION = 6;
/** Adds the `storeMergeMs` setting. */
export const STORE_MERGE_VERSION = 6;
/** Commands for several partitions can share one Raft entry (H26). */
export const COMMAND_BATCHES_VERSION = 6;

/** Adds setting sick members aside, and the `slowNodes` setting (H27). */
export const SICK_MEMBERS_VERSION = 7;
/** Adds the value `size` of the `storeMergeMs` setting. */
export const MERGE_BY_SIZE_VERSION = 7;
/** Adds the relay for messages that are published in the Redis databases 1 to 15. */
export const PUBLISH_RELAY_VERSION = 7;

/** A primary that is set aside stays in each in-sync set that would otherwise lack a second replica or zone (H29). */
export const SECOND_REPLICA_VERSION = 8;
/** An upgrade from a version that ignored zones gives each partition a second zone (H15). */
export const ZONED_UPGRADE_VERSION = 8;

/** The upgrade entry and the cluster map have encodings that make earlier releases exit instead of wait (H19). */
export const GUARDED_UPGRADE_VERSION = 9;
/** Adds the policies of key prefixes to the cluster map (Q1), and the log entry for their histories (Q9). */
export const POLICIES_VERSION = 9;

/** Adds the request to erase deleted values from the nodes' files (S41), and the marks of purges (Q16). */
export const ERASURE_VERSION = 10;
/** A new cluster needs two replicas for a write as soon as it has two data members (R8). */
export const TWO_REPLICAS_VERSION = 10;
/** Adds the default store, the default mode `through`, and filling the stores before that mode starts (S39, S40). */
export const DEFAULT_STORE_VERSION = 10;
