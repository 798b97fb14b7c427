/**
 * The interfaces through which a node uses clocks, the network, disks and threads. `io/` provides the real
 * implementations, and the simulator provides simulated ones.
 */

import type { Clock, Crypto, Disk, DnsResolver, Log, Multicast, Random, Timers, Transport } from '../base/ports.ts';
import type { Turn } from '../base/turn.ts';
import type { WorkerPool } from '../bulk/worker-pool.ts';
import type { RescueFolder } from '../durable/rescue-port.ts';
import type { LocalStore, ProgressFile, Store } from '../durable/store-port.ts';
import type { KeyvalError } from '../errors.ts';
import type { HelloFields } from '../protocol/login.ts';
import type { CertificateFacts, DiskFacts } from '../protocol/node-facts.ts';

export interface NodePorts {
  readonly clock: Clock;
  readonly timers: Timers;
  readonly random: Random;
  readonly crypto: Crypto;
  readonly transport: Transport;
  readonly log: Log;
  readonly turn: Turn;
  readonly workers: WorkerPool;
  /** Notifies other nodes when the main thread stalls. If it is absent, a stall looks like a crash to them. */
  readonly liveness?: LivenessPort;
  /** DNS lookups for node discovery. If absent, `dns:` and `srv:` join sources find no nodes. */
  readonly lookUps?: DnsResolver;
  /** Multicast for node discovery. If absent, `--join multicast` finds no nodes. */
  readonly multicast?: Multicast;
  /** The state directory, which holds the node's identity and Raft state. Null if the node persists nothing. */
  readonly disk: Disk | null;
  /** Returns the latest measurements of free disk space. */
  diskFacts?(): readonly DiskFacts[];
  /** Returns true if the latest check found the state directory deleted or replaced. It does not access the disk. */
  isStateDirectoryMissing?(): boolean;
  /** The durable store for keys. The node opens the store, and the code that created the store closes it. */
  readonly store?: Store;
  /** The SQLite store with which the state directory was last used, if `store` is absent or shared (S39). */
  readonly previousStore?: LocalStore;
  /** Names the store with which the state directory was last used, if `store` is the default and differs from it. */
  readonly otherStore?: string;
  /**
   * Records how far the partitions have progressed, so that the node can log how many writes are missing after a load
   * from the durable store.
   */
  readonly progressFile?: ProgressFile;
  /** The folder in which a stopping node saves writes that did not reach the durable store. */
  readonly rescueFolder?: RescueFolder;
  /** Returns the files that may contain values, except those of a local store that is in use (S41). */
  findLeftFiles?(isStoreInUse: boolean): Promise<string[]>;
  /** The current TLS certificate. `expiresAtMs` is a Unix time in milliseconds. */
  readonly certificate?: CertificateFacts;
  /** Opens a writer that routes each key to its primary, as a client does. It is called on the first bulk import. */
  openBulkWriter(): Promise<BulkWriter>;
  /** Returns the process ID, CPU time and resident memory for the node's status. */
  processFacts(): ProcessFacts;
  /** Returns how long the event loop has worked since the previous call. If it is absent, work takes no time. */
  takeBusyMs?(): number;
}

/** Tells other nodes that this process is still alive while its main thread is stalled. See peers/links.ts. */
export interface LivenessPort {
  /** Signals that the main thread is responsive. Call it on every tick. */
  ticked(): void;
  /** Sets the nodes to notify during a stall, and the HELO fields for logging in to them. */
  peers(addresses: readonly string[], hello: HelloFields): void;
  /** Stops all notifications. */
  close(): Promise<void>;
}

export interface BulkWriter {
  /**
   * Writes a value unconditionally, with retries. A `ttlMs` of 0 means no expiry. The caller must not modify `key` or
   * `value` until the promise settles.
   */
  put(key: Uint8Array, value: Uint8Array, ttlMs: number, timeoutMs: number): Promise<unknown>;
  /** Writes rows of one partition (base/wire-rows.ts) in one request. */
  putRows(rows: Uint8Array, timeoutMs: number): Promise<unknown>;
  /** Returns the message that `put` would have reported for one key of a failed `putRows`. */
  messageFor(error: KeyvalError, key: Uint8Array): string;
  close(): Promise<void>;
}

/** The memory of a process that runs nothing but one node. */
export interface ProcessMemory {
  /** The memory of the machine or container. */
  readonly availableBytes: number;
  /** Returns the resident size of the process, and the size of all buffers that are allocated and not yet collected. */
  sample(): { readonly residentBytes: number; readonly bufferBytes: number };
  /** Returns the size of the strings and objects that only a full garbage collection can free. */
  heapBytes(): number;
  /** Runs a full garbage collection. */
  collect(): void;
}

export interface ProcessFacts {
  readonly pid: number;
  /** The user and system CPU time used so far, in microseconds. */
  readonly cpuMicros: number;
  /** The system's part of `cpuMicros`. */
  readonly systemMicros?: number;
  readonly residentBytes: number;
}
