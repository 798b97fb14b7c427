/** The edges a node runs on: real ones in `io/`, simulated ones in the simulator. */

import type { Clock, Crypto, Disk, Log, LookUps, Multicast, Random, Timers, Transport } from '../base/ports.ts';
import type { Turn } from '../base/turn.ts';
import type { WorkerPool } from '../bulk/worker-pool.ts';
import type { RescueFolder } from '../durable/rescue-port.ts';
import type { ProgressFile, Store } from '../durable/store-port.ts';
import type { HelloFields } from '../protocol/login.ts';

export interface NodePorts {
  readonly clock: Clock;
  readonly timers: Timers;
  readonly random: Random;
  readonly crypto: Crypto;
  readonly transport: Transport;
  readonly log: Log;
  readonly turn: Turn;
  readonly workers: WorkerPool;
  /** Without it nobody is told of a main thread that stands still. */
  readonly liveness?: LivenessPort;
  /** Without it other nodes are found by their addresses only. */
  readonly lookUps?: LookUps;
  /** Without it nobody is found by `--join multicast`. */
  readonly multicast?: Multicast;
  /** Where the node keeps what must outlive it; null: nowhere. */
  readonly disk: Disk | null;
  /** Where keys outlive the cluster. The node opens it; the program that made it closes it. */
  readonly store?: Store;
  /** Without it the log cannot say how much a load from the store lacks. */
  readonly progressFile?: ProgressFile;
  /** Where a stopping node saves the writes that are not in the store. */
  readonly rescueFolder?: RescueFolder;
  /** Of TLS, the one in force. Milliseconds since 1970. */
  readonly certificate?: { readonly expiresAtMs: number };
  /** A way to write keys wherever they belong, as a client of the cluster would. Asked for at the first bulk load. */
  openBulkWriter(): Promise<BulkWriter>;
  /** For status. */
  processFacts(): ProcessFacts;
}

/** Speaks for this node to others while its main thread stands still; see links.ts. */
export interface LivenessPort {
  /** The main thread comes round: to be said with every tick. */
  ticked(): void;
  /** Who is to be told if it does not, and how to log in there. */
  peers(addresses: readonly string[], hello: HelloFields): void;
  /** From now on nobody is told anything. */
  close(): Promise<void>;
}

export interface BulkWriter {
  /** Stores a value whatever the key held, with retries. `ttlMs` 0: until deleted. The bytes stay as they are meanwhile. */
  put(key: Uint8Array, value: Uint8Array, ttlMs: number, timeoutMs: number): Promise<unknown>;
  close(): Promise<void>;
}

export interface ProcessFacts {
  readonly pid: number;
  /** Processor time used so far, user and system. */
  readonly cpuMicros: number;
  readonly residentBytes: number;
}
