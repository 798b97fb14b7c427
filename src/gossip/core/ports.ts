/**
 * The interfaces between a gossip member and its host: settings, injected I/O and event callbacks. All addresses are
 * `IP:port` strings in the format of `formatAddress`.
 */
import type { Clock, Crypto, Log, Random, Timers, Transport } from '../../base/ports.ts';

export interface GossipSettings {
  /** The member's name. It appears in logs, determines the member's keys in quorum calls, and identifies its votes. */
  readonly name: string;
  /** The group's name. Members communicate only if they have the same cluster name and secret (V10). */
  readonly cluster: string;
  readonly secret: Uint8Array | null;
  /** If true, a member without a secret also rejects private addresses that are not loopback addresses (V4). */
  readonly isLoopbackOnly?: boolean;
  /** A second secret that is accepted from other members while the secret is being rotated. */
  readonly acceptSecret?: Uint8Array | undefined;
  /** The addresses at which this member accepts UDP and TCP, with the most likely to be reachable first. */
  readonly addresses: readonly string[];
  /**
   * The maximum number of incoming connections still in the handshake. Default: 256. Lower it to save file descriptors.
   */
  readonly unauthenticatedMax?: number;
}

/** Encrypts and decrypts with AES-256-GCM, using `counter` as the nonce. A 16-byte tag follows the ciphertext. */
export interface Cipher {
  seal(key: Uint8Array, counter: number, plain: Uint8Array): Uint8Array;
  /** Decrypts a message. Returns null if it fails authentication with this key and counter. */
  open(key: Uint8Array, counter: number, sealed: Uint8Array): Uint8Array | null;
}

export interface GossipPorts {
  readonly clock: Clock;
  readonly timers: Timers;
  readonly random: Random;
  readonly log: Log;
  readonly crypto: Pick<Crypto, 'hmac' | 'equal'>;
  readonly cipher: Cipher;
  readonly transport: Transport;
  /**
   * Sends a UDP datagram from the member's own port, and may retain the buffer. Never throws: a datagram that cannot be
   * sent is dropped.
   */
  send(datagram: Uint8Array, to: string): void;
  /** Resolves a seed passed to `join` to its current addresses. Rejects with an explanatory Error if there are none. */
  resolve(source: string): Promise<readonly string[]>;
}

export interface MemberInfo {
  readonly name: string;
  /** A random ID that identifies one run of the member's process, in hexadecimal. It changes on every restart. */
  readonly incarnation: string;
  readonly addresses: readonly string[];
  readonly state: 'alive' | 'suspect' | 'dead' | 'left';
  readonly isSelf: boolean;
}

/** The latest write of a key in the gossiped map. */
export interface Change {
  readonly key: string;
  /** The value, or null if the key was deleted. The buffer is shared with the map and must not be modified. */
  readonly value: Uint8Array | null;
  /**
   * The name of the member that made the write. For a deletion whose tombstone has expired, the name of the member from
   * which the deletion was learned.
   */
  readonly origin: string;
  /** The time of the write in milliseconds, on the clock that the members agree on. */
  readonly timeMs: number;
  /**
   * The logical counter of the write's timestamp. Writes are ordered by `timeMs`, `counter` and `writer` (V12). A
   * deletion whose tombstone has expired carries the timestamp of the value that it removed.
   */
  readonly counter: number;
  readonly writer: number;
  /** The write's sequence number among all writes of the same writer (V14). */
  readonly number: number;
}

/**
 * Callbacks for the events of a gossip member. They run synchronously while the member is updating its state, so they
 * must only record the event, and must neither throw nor call back into the member.
 */
export interface GossipListener {
  /**
   * Called when a key is written, locally or remotely, even if the value is the same. Not called when a key that does
   * not exist is deleted.
   */
  changed(change: Change): void;
  /**
   * Called when the timestamp of an early local write is adjusted because the member has adopted the cluster time
   * (V13).
   */
  restamped?(change: Change): void;
  /** Called when another member joins (`alive`), fails (`dead`) or shuts down (`left`). */
  memberChanged(member: MemberInfo): void;
  /** Called when a probe sent by this member fails and its target becomes suspect. */
  suspected?(member: MemberInfo): void;
  /** Called when another live member has the same name as this one. `keepsName` is true if this one is older (V6). */
  nameShared?(other: MemberInfo, keepsName: boolean): void;
}

/**
 * The parameters of a quorum call: `needed` of the key's `n` replicas must reply within `timeoutMs`. `needed` is R for
 * a read and W for a write. Both counts are integers, with 1 ≤ needed ≤ n.
 */
export interface Quorum {
  readonly n: number;
  readonly needed: number;
  readonly timeoutMs: number;
}

/** Cumulative counters since the member started. */
export interface GossipCounts {
  datagramsSent: number;
  bytesSent: number;
  /** The number of datagrams and connections rejected because they were malformed, replayed or from another cluster. */
  refused: number;
  exchanges: number;
  suspicions: number;
}
