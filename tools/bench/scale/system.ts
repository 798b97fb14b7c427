/** The interface through which the scale benchmark drives three servers of keyval, Redis or etcd. */
import type { DataSet } from '../store/data-set.ts';

export type SystemName = 'keyval' | 'redis' | 'etcd';

export interface Place {
  /** A temporary folder for the files of all systems, so that they use the same disk. */
  readonly folder: string;
  readonly port: number;
}

export interface System extends AsyncDisposable {
  readonly name: SystemName;
  readonly endpoints: readonly string[];
  /** The process IDs of the running servers. */
  readonly pids: readonly number[];
  get(key: string): Promise<string | null>;
  /** Resolves when all servers have the keys and are idle. */
  fill(data: DataSet): Promise<void>;
  countKeys(): Promise<number>;
  /** Returns how many locks the servers consider held. */
  countLocks(): Promise<number>;
  /** Returns the longest CPU time for which a server has blocked its event loop since a Unix time, if it is known. */
  longestStepMs?(sinceMs: number): number;
  /**
   * Kills the server that orders the writes, and resolves when writes succeed again. Redis lacks this method, because
   * it fails over only with further processes.
   */
  failOver?(): Promise<void>;
  /** Replaces the killed server, or else a replica, with an empty one. Resolves when that server has all keys. */
  rebuild(): Promise<void>;
  /** Stops all servers in an orderly way, so that they save their keys. */
  stop(): Promise<void>;
  /** Starts the stopped servers, and resolves when all of them serve. */
  start(): Promise<void>;
}

/** The limit for any one step of the benchmark. It only ends a run that hangs. */
export const STEP_TIMEOUT_MS = 900_000;
