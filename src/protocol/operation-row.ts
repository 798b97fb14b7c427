/** The columns of the operation table in operations.ts. */
import type { KeyList } from './request-keys.ts';

/**
 * The permission that a user needs to send a request. Clients that log in with the cluster secret have all permissions.
 */
export type Permission =
  /** Requires the permission of the same name (`read`, `write` or `lock`) for the request's key or prefix. */
  | 'read'
  | 'write'
  | 'lock'
  /** Requires both `read` and `write` for the key. */
  | 'read-write'
  /** Requires `write` for the key if the request has the `store` flag, and no permission otherwise. */
  | 'write-if-storing'
  /** Requires `write` for at least one key. The request has no single key, so its handler checks the keys later. */
  | 'write-any-key'
  /** Requires only the permissions for the request's `keys`, and none for the key in its header. */
  | 'per-key'
  /** Requires no permission, but the session id at `keyOffset` must belong to the connection. */
  | 'own-session'
  /** Requires `write` to set a gossiped key and `read` for any other gossip command that names a key. */
  | 'gossip'
  /** Requires `admin` to list connections, and no permission for the node's own status. */
  | 'status'
  | 'none';

/** The values of the `kind` label in the request metrics. */
export const METRIC_KINDS = ['read', 'write', 'lock', 'release', 'session', 'other'] as const;

export interface OperationSpec {
  /** The name of the operation in error messages, usually the client method. */
  readonly feature: string;
  /** The `WriteKind` under which the primary appends the request to its log, or null if it has its own handler. */
  readonly entryKind: number | null;
  /**
   * The `Payload` after the key if the request has the common write layout of write.ts, or null if it has its own
   * layout.
   */
  readonly payload: number | null;
  /** The allowed `WriteFlag` bits. The node rejects any other bit, so that a later version can give it a meaning. */
  readonly flags: number;
  /**
   * The offset in the body of the key, prefix or session id to which `permission` applies, or null if there is none.
   */
  readonly keyOffset: number | null;
  /**
   * The keys in the payload after the key at `keyOffset`, or null if the request has no other key. Each of them requires
   * its own permission, in addition to `permission`.
   */
  readonly keys: KeyList | null;
  readonly permission: Permission;
  /**
   * The protocol version that added the request, unless every supported version has it. The client requires it of the
   * node that it sends to. For a write, the node also requires it of the whole cluster, because every replica must
   * apply the entry.
   */
  readonly minVersion?: number;
  /** The opcode of the successful reply, or null if the request has no reply of its own. */
  readonly reply: number | null;
  /** The minimum length of the body of a successful reply. */
  readonly replyBytesMin: number;
  readonly metric: (typeof METRIC_KINDS)[number];
  /** Whether it matters to the caller if the request took effect. If so, a lost reply can end in KV_AMBIGUOUS (R24). */
  readonly mutates: boolean;
  /**
   * Whether the request's log entry may change a key; 'if-storing' means only with the `store` flag. In `through` mode,
   * the reply to such a request waits until the durable store has the change (S11).
   */
  readonly writesKey: 'always' | 'if-storing' | 'never';
  /**
   * What the request's log entry may allocate: a key and its value, a lock, or the deadline of an existing key. Each
   * has its own limit. A full node still accepts requests with 'none'.
   */
  readonly memory: 'key' | 'lock' | 'deadline' | 'none';
  /**
   * Whether a node forwards the request to the primary for a client that does not route by itself. If the connection to
   * the primary breaks, a 'read' fails with a retryable error and a 'write' fails with KV_AMBIGUOUS.
   */
  readonly forwarding: 'read' | 'write' | 'never';
  /**
   * Whether the client can repeat a request in flight on a new connection to the same node without the caller noticing.
   * 'if-routed' excludes requests that are pinned to one node or that stream a value. 'if-gossip-read' excludes setting
   * a key.
   */
  readonly resend: 'always' | 'if-routed' | 'if-gossip-read' | 'never';
  /**
   * Whether `failFast` applies to the request (R28). Requests that maintain sessions, connections and watches have
   * their own ways to outlast an outage. 'if-timed' excludes a lock's downgrade, which has no timeout and must arrive.
   */
  readonly mayFailFast: 'always' | 'if-timed' | 'never';
  /** Which temporary failures the dispatcher leaves to the part of the client that submitted the request. */
  readonly callerRetries:
    | 'never'
    /** Any error from a node. A watch may have to group the partitions of its polls differently. */
    | 'if-rejected'
    /** KV_OVERLOADED. The gossip client would take a timeout for the loss of its node. */
    | 'if-overloaded'
    /** A lost connection, a new primary or an error from the node. The request prepares a write, which starts over. */
    | 'if-rerouted';
  /**
   * Whether the unfinished request keeps the client's process alive. With 'briefly', a request that has no deadline
   * does so for only one request timeout or lease, because the session's expiry has the same effect as the request.
   */
  readonly keepsProcess: 'always' | 'briefly';
  /**
   * Whether `close` waits for the request (L24). One that only maintains a lock, watch or connection ends with the
   * session.
   */
  readonly delaysClose: 'always' | 'if-storing' | 'never';
  /** How the request takes part in the order of a client's calls (R29). */
  readonly callOrder:
    | 'none'
    /** It reads or writes its one key. */
    | 'read'
    | 'write'
    /** It reads its key, if it has one, but is not ordered among the other reads. */
    | 'check'
    /** It reads or writes each of its `keys`. */
    | 'per-key'
    /** It waits for the client's blocked writes. */
    | 'lock'
    /** Like 'lock', and it also writes its key if it has the `store` flag. */
    | 'release';
}

export interface OperationRow extends OperationSpec {
  /** The four letters of the opcode. */
  readonly name: string;
  readonly opcode: number;
}
