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
/** The commander notifies a node if the cluster does not switch to that node's store yet (S25). */
export const DEFERRED_OFFERS_VERSION = 5;
/** Adds the journal of a write-through store (S34). */
export const JOURNAL_VERSION = 5;
/** Nodes report the watermarks of their stores in binary form instead of JSON. */
export const PACKED_MARKS_VERSION = 5;
/** Adds final commit points at a shutdown, and reports on that shutdown after the restart. */
export const ORDERLY_STOP_VERSION = 5;
/** Nodes record the cluster's data members in their stores. */
export const ROSTERS_VERSION = 5;
/** A follower can use its locally stored copy as the base of a snapshot. */
export const BASE_COPIES_VERSION = 5;
/** A nearly full primary still sends snapshots, and a follower can report that it lacks the memory for one. */
export const SNAPSHOT_MEMORY_VERSION = 5;
/** An export can return packed rows instead of NDJSON. */
export const PACKED_EXPORT_VERSION = 5;
/** Adds writing a batch of rows in one log entry (PUTS). */
export const ROW_BATCHES_VERSION = 5;
/** Adds transactions (ATOM and MGET). */
export const TRANSACTIONS_VERSION = 5;
/** Adds watches (POLL and UNPL). */
export const WATCH_VERSION = 5;
/** Adds reading a range of keys (RNGE). */
export const RANGE_VERSION = 5;
/** Adds the flags of a lock request, for semaphores, stealing a lock and `register`. */
export const LOCK_FLAGS_VERSION = 5;
/** A primary may reject the only attempt of a conditional write or lock request without a log entry (R24). */
export const FAST_REJECTION_VERSION = 5;
/** The deadlock search requests holders and waits separately, and in pages. */
export const PAGED_SEARCH_VERSION = 5;
/** A node can relay a client's connection to another member, on behalf of the client's user. */
export const CONNECTION_RELAY_VERSION = 5;
/** The reply to a login includes the commander's address and the maximum lease. */
export const WELCOME_COMMANDER_VERSION = 5;

/** Adds the eviction policy `lru`. */
export const LRU_EVICTION_VERSION = 6;
/** Adds the `storeMergeMs` setting. */
export const STORE_MERGE_VERSION = 6;
/** Commands for several partitions can share one Raft entry (H26). */
export const COMMAND_BATCHES_VERSION = 6;
/** Nodes compare the options that must agree on all of them (OPTS). */
export const OPTION_AGREEMENT_VERSION = 6;
/** A snapshot includes the changes that are not stored yet (S37). */
export const UNSETTLED_CHANGES_VERSION = 6;
/** A primary does not wait for the stores of its backups to have the changes of ephemeral keys (C21). */
export const UNTRACKED_EPHEMERAL_VERSION = 6;
/** A write can name a predecessor that is still in flight (R29). */
export const PIPELINING_VERSION = 6;
/** Contending transactions can take turns on the primary. */
export const TURNS_VERSION = 6;
/** Adds transactions that read, retain and change TTLs (C44). */
export const TRANSACTION_TTL_VERSION = 6;
/** The requests for one semaphore can have different limits (C24). */
export const MIXED_LIMITS_VERSION = 6;
/** Adds token buckets and the blocks of rate limiters (C27). */
export const TOKEN_BUCKETS_VERSION = 6;
/** Adds short deadlock searches, which run during a long one (L19). */
export const SHORT_SEARCH_VERSION = 6;
/** A session counts for its user on every replica. */
export const SESSION_USERS_VERSION = 6;
/** The feed of a watch records the user that owns it. */
export const FEED_OWNERS_VERSION = 6;

/** Heartbeats include measurements of the link. */
export const LINK_HEALTH_VERSION = 7;
/** Read leases are longer on slow links (R12). */
export const LONG_READ_LEASES_VERSION = 7;
/** Adds setting sick members aside, and the `slowNodes` setting (H27). */
export const SICK_MEMBERS_VERSION = 7;
/** A link between members that are not neighbors can be dormant. */
export const DORMANT_LINKS_VERSION = 7;
/** Nodes send keep-alives on a bulk connection, and replace one that is silent. */
export const BULK_KEEP_ALIVE_VERSION = 7;
/** Adds the value `size` of the `storeMergeMs` setting. */
export const MERGE_BY_SIZE_VERSION = 7;
/** The initial members can choose the `storeMergeMs` setting of a new cluster. */
export const BOOTSTRAP_MERGE_VERSION = 7;
/** The slices of a large snapshot can be compressed. */
export const COMPRESSED_SNAPSHOTS_VERSION = 7;
/** A follower removes the outdated keys of a base copy over several turns of the event loop. */
export const GRADUAL_REMOVAL_VERSION = 7;
/** A primary can send the order in which its keys were used to the other replicas. */
export const EVICTION_ORDER_VERSION = 7;
/** Raises a partition's limits on lock waiters and feeds. */
export const SCALED_LIMITS_VERSION = 7;
/** Adds reads with a log entry, which can be pipelined with writes (R30). */
export const LOGGED_READS_VERSION = 7;
/** A request for several keys can name more than one predecessor. */
export const FURTHER_PREDECESSORS_VERSION = 7;
/** The reply to a login includes tickets for a session's first writes (R31). */
export const TICKETS_VERSION = 7;
/** A client reports its round-trip time when it requests a turn. */
export const TURN_ROUND_TRIP_VERSION = 7;
/** Raises the limits on a transaction's operations and bytes, and on each of its values and messages. */
export const LARGE_TRANSACTIONS_VERSION = 7;
/** Adds transactions that patch a value. */
export const PATCH_VERSION = 7;
/** A write can be fenced by several locks. */
export const GROUP_FENCES_VERSION = 7;
/** A token bucket stores its rate. */
export const STORED_RATE_VERSION = 7;
/** Adds the hashes, lists, sets and sorted sets of the Redis gateway (Y5). */
export const COLLECTIONS_VERSION = 7;
/** Adds the relay for messages that are published in the Redis databases 1 to 15. */
export const PUBLISH_RELAY_VERSION = 7;

/** A primary that is set aside stays in each in-sync set that would otherwise lack a second replica or zone (H29). */
export const SECOND_REPLICA_VERSION = 8;
/** An upgrade from a version that ignored zones gives each partition a second zone (H15). */
export const ZONED_UPGRADE_VERSION = 8;
/** A cancellation can undo a grant without recording an outcome, as a very old lock request requires (L5). */
export const UNRECORDED_CANCEL_VERSION = 8;
/** Adds counting the keys and bytes by prefix (the CLUS command `usage`). */
export const USAGE_VERSION = 8;
/** Clients announce their actions for the audit trail, and a node's own clients identify themselves at the login. */
export const AUDIT_VERSION = 8;
/** Adds the CLUS command `top`, which samples a node's requests. */
export const TOP_VERSION = 8;
/** Raises the limits on a transaction's operations and bytes again, for Redis scripts and blocks. */
export const BULK_TRANSACTIONS_VERSION = 8;

/** A commander respects the members' `--hold-version` (H36). */
export const HOLD_VERSION = 9;
/** The upgrade entry and the cluster map have encodings that make earlier releases exit instead of wait (H19). */
export const GUARDED_UPGRADE_VERSION = 9;
/** Adds the checks of a transaction that a key passes by expiring (C44). */
export const EXPIRY_CHECKS_VERSION = 9;
/** A stopping node marks its heartbeats in a shared store (H37). */
export const STOPPING_HEARTBEATS_VERSION = 9;
/** Adds reserving a cost in a rate limiter, and settling it (RSRV). */
export const RESERVATIONS_VERSION = 9;
/** Adds the policies of key prefixes to the cluster map (Q1), and the log entry for their histories (Q9). */
export const POLICIES_VERSION = 9;

// Tests and tools use these to select a version as a whole. Code in src/ names the feature instead.
export const VERSION_5 = 5;
export const VERSION_6 = 6;
export const VERSION_7 = 7;
export const VERSION_8 = 8;
export const VERSION_9 = 9;
