/** The messages and interfaces between the main thread and the lock renewal thread. */
import type { KeyvalError } from '../../errors.ts';
import type { LinkOptions } from '../connection/node-link.ts';
import type { LeaseCells } from './lease-board.ts';
import type { PulseCells } from './pulse.ts';

/** Everything that the renewal thread needs to renew the leases of one client. */
export interface RenewalWork {
  readonly endpoints: readonly string[];
  /** The cluster that the client uses. Some of the endpoints may lead to another. */
  readonly clusterId: string;
  readonly login: LinkOptions;
  readonly session: Uint8Array;
  readonly leaseMs: number;
  readonly hangBudgetMs: number;
  readonly leases: LeaseCells;
  readonly pulse: PulseCells;
}

/** A message to the renewal thread that starts renewing for a client, or stops it if `work` is null. */
export interface RenewalCommand {
  readonly client: number;
  readonly work: RenewalWork | null;
}

/** A message from the renewal thread: a node has reported that an operator broke a lock of this client. */
export interface LockBrokenNotice {
  readonly client: number;
  readonly partition: number;
  readonly token: bigint;
}

/** Receives the notices of broken locks that arrive on the renewal thread's connections. */
export type LockBrokenListener = (partition: number, token: bigint) => void;

/** A service that renews lock leases while the main thread is busy. */
export interface RenewalHost {
  /** The offset from this thread's monotonic clock to the process-wide clock, in milliseconds. */
  readonly originMs: number;
  /**
   * Starts renewing a client's leases and returns a function that stops it. `failed` is called at most once, when
   * renewal has stopped permanently. `breakSuspected` is called for each notice of a lock that may be broken.
   */
  begin(work: RenewalWork, failed: (error: KeyvalError) => void, breakSuspected: LockBrokenListener): RenewalEnd;
}

/** Stops background renewal for a client. */
export type RenewalEnd = () => Promise<void>;
