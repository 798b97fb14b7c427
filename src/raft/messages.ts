/**
 * The data types that a Raft node consumes and produces: log entries, messages and `Ready` batches (modelled on
 * etcd-io/raft). protocol/raft-codec.ts encodes them for the network, and items.ts for the disk. Terms, indexes and
 * node IDs are integers below 2⁴⁸.
 */

/**
 * A random ID that is generated when a state directory is created and is stored there. A node whose directory is wiped
 * gets a new ID.
 */
export type NodeId = number;

/** The node ID that means "no node", for example when the leader is unknown. */
export const NO_NODE: NodeId = 0;

export const EntryKind = {
  /** The no-op entry that a new leader appends in order to commit the entries of earlier terms (Raft §8). */
  nothing: 0,
  /** A command that changes the cluster map. */
  command: 1,
  /** A membership configuration. It takes effect as soon as it is appended to the log (Raft thesis 4.1). */
  configuration: 2,
} as const;
export type EntryKind = (typeof EntryKind)[keyof typeof EntryKind];

export interface Entry {
  readonly index: number;
  readonly term: number;
  readonly kind: EntryKind;
  readonly data: Uint8Array;
}

/** The voters and learners of the Raft group, each in the order in which they joined. No node is in both lists. */
export interface Configuration {
  readonly voters: readonly NodeId[];
  readonly learners: readonly NodeId[];
}

/**
 * The Raft state that must be on disk before the node replies to a message (Raft figure 2). The commit index is not
 * needed for safety, but speeds up a restart.
 */
export interface HardState {
  readonly term: number;
  readonly vote: NodeId;
  readonly commit: number;
}

/** The state machine's contents at log index `index`. A snapshot replaces all log entries up to that index. */
export interface Snapshot {
  readonly index: number;
  readonly term: number;
  readonly configuration: Configuration;
  readonly data: Uint8Array;
}

interface Envelope {
  readonly from: NodeId;
  readonly to: NodeId;
  /** The sender's term. In a `pre-vote` and a granted `pre-vote-reply`, the term that the election would start. */
  readonly term: number;
}

export interface PreVoteRequest extends Envelope {
  readonly type: 'pre-vote';
  readonly lastIndex: number;
  readonly lastTerm: number;
}

export interface VoteRequest extends Envelope {
  readonly type: 'vote';
  readonly lastIndex: number;
  readonly lastTerm: number;
  /**
   * True if the leader requested this election. Followers then vote even if the leader is alive (Raft thesis 4.2.3).
   */
  readonly isTransfer: boolean;
}

export interface VoteReply extends Envelope {
  readonly type: 'pre-vote-reply' | 'vote-reply';
  readonly isGranted: boolean;
}

export interface Append extends Envelope {
  readonly type: 'append';
  readonly previousIndex: number;
  readonly previousTerm: number;
  readonly entries: readonly Entry[];
  readonly commit: number;
}

export interface AppendReply extends Envelope {
  readonly type: 'append-reply';
  readonly isRejected: boolean;
  /**
   * If the append was accepted, the last index at which the follower's log matches the leader's. If it was rejected,
   * the `previousIndex` of the rejected append.
   */
  readonly index: number;
  /**
   * For a rejected append, the last index at which the two logs may still match. `hintTerm` is the follower's term at
   * that index.
   */
  readonly hintIndex: number;
  readonly hintTerm: number;
}

export interface Heartbeat extends Envelope {
  readonly type: 'heartbeat';
  readonly commit: number;
  /** The heartbeat's sequence number. A reply confirms that the sender was still leader when it sent this round. */
  readonly round: number;
}

export interface HeartbeatReply extends Envelope {
  readonly type: 'heartbeat-reply';
  readonly round: number;
}

export interface InstallSnapshot extends Envelope {
  readonly type: 'snapshot';
  readonly snapshot: Snapshot;
}

/** Asks a follower to start an election immediately, as part of a leadership transfer (Raft thesis 3.10). */
export interface TimeOutNow extends Envelope {
  readonly type: 'time-out-now';
}

/** Reserved for ReadIndex reads (Raft thesis 6.4). No node sends this message; a receiver uses only its term. */
export interface ReadRequest extends Envelope {
  readonly type: 'read-request';
  readonly id: number;
}

/** The reserved reply to a `ReadRequest`. No node sends this message; a receiver uses only its term. */
export interface ReadReply extends Envelope {
  readonly type: 'read-reply';
  readonly id: number;
  readonly index: number;
}

export type Message =
  | PreVoteRequest
  | VoteRequest
  | VoteReply
  | Append
  | AppendReply
  | Heartbeat
  | HeartbeatReply
  | InstallSnapshot
  | TimeOutNow
  | ReadRequest
  | ReadReply;

/** Messages to send, and committed entries to apply. */
export interface Output {
  readonly messages: readonly Message[];
  readonly committed: readonly Entry[];
}

/**
 * A batch of work that Raft passes to its caller. The caller must, in this order: persist `hardState`, `snapshot` and
 * `entries` atomically, load `snapshot` if `isInstalled` is set, send `messages`, apply `committed`, and call
 * `advance()`.
 */
export interface Ready extends Output {
  readonly hardState: HardState | null;
  readonly snapshot: Snapshot | null;
  /** True if the snapshot came from the leader and must replace the state machine. False if this node created it. */
  readonly isInstalled: boolean;
  /** The entries to persist. They overwrite any stored entries from the first one's index onwards. */
  readonly entries: readonly Entry[];
}

/** The persisted Raft state from which a node starts. */
export interface DurableState {
  readonly hardState: HardState;
  /** The latest snapshot. In a newly bootstrapped cluster it has index 0 and supplies the initial membership. */
  readonly snapshot: Snapshot;
  /** The log entries after the snapshot. */
  readonly entries: readonly Entry[];
}

/** Persists Raft state. Only one write may be in progress at a time. */
export interface RaftStorage {
  /**
   * Writes the hard state, snapshot and entries of `ready`, and calls `done(null)` once they would survive a power
   * failure. After `done(error)` the state on disk is unknown: the storage rejects further writes, and the node must
   * not reply to any Raft message until it has been restarted.
   */
  persist(ready: Ready, done: (error: Error | null) => void): void;
}
