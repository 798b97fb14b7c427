/**
 * The interfaces between the public Vine API and its backends: either a gossip member in this process, or a remote node
 * reached through a client's connection. Backends receive only validated arguments and encoded values. The callbacks
 * passed to them never throw and never run user code synchronously.
 */
import type { Timers } from '../../base/ports.ts';
import type { KeyvalError } from '../../errors.ts';
import type { Change, MemberInfo, Quorum } from '../core/ports.ts';
import type { Answer } from './types.ts';

export type Unwatch = () => void;

export interface MapBackend<IsRemote extends boolean = boolean> {
  get(key: string): Answer<Change | undefined, IsRemote>;
  keys(): Answer<string[], IsRemote>;
  members(): Answer<MemberInfo[], IsRemote>;
  /**
   * Writes a key, or deletes it if `value` is null. Reads and writes take effect in call order. If the returned promise
   * rejects, the vine emits an `error` event.
   */
  set(key: string, value: Uint8Array | null): Answer<void, IsRemote>;
  quorumGet(key: string, quorum: Quorum): Promise<Change | undefined>;
  quorumSet(key: string, value: Uint8Array | null, quorum: Quorum): Promise<void>;
  /**
   * Calls `changed` with the current value of `key`, if any, and then with newer values and deletions, never with an
   * older one (V19). A null key watches all keys. Duplicate notifications are allowed. The watch ends when `failed` is
   * called.
   */
  watch(key: string | null, changed: (change: Change) => void, failed: (error: Error) => void): Unwatch;
  /** Calls `changed` whenever another member joins, fails or leaves. Existing members are not reported. */
  watchMembers(changed: (member: MemberInfo) => void, failed: (error: Error) => void): Unwatch;
  /** Resolves when the member has completed its initial state sync, or has no other member to join. */
  ready(): Promise<void>;
  /** Shuts the backend down. Called once, after all watches have been removed. */
  end(): Promise<void>;
}

export interface ElectionRules {
  readonly topic: string;
  /** The number of identical votes needed to decide the election, with total / 2 < min ≤ total (V23). */
  readonly min: number;
  readonly total: number;
  /** The time until the election expires, in milliseconds. 0 if the deadline has already passed. */
  readonly leftMs: number;
}

export interface Decision {
  readonly value: Uint8Array;
  /** The names of the voters that voted for the winning value. */
  readonly voters: readonly string[];
  /** A fencing token, or undefined if the election ran without a cluster (V24). */
  readonly token: bigint | undefined;
}

/** Receives the outcome of an election. Exactly one method is called, once, unless the backend shuts down first. */
export interface ElectionListener {
  /**
   * Called if this voter was chosen to act on the result. Resolves when the user's listeners have finished, whether or
   * not they threw.
   */
  quorum(decision: Decision): Promise<void>;
  /** Called if the election reached a quorum and another voter was chosen to act on it. */
  closed(): void;
  expired(): void;
  failed(error: Error): void;
}

export interface OpenElection {
  /** Casts this voter's vote. Called at most once. Votes are compared byte for byte. */
  vote(value: Uint8Array): void;
}

export interface ElectionBackend {
  /** Starts or joins an election. The caller never has two elections open on the same topic. */
  open(rules: ElectionRules, listener: ElectionListener): OpenElection;
  /**
   * Ends all elections. Called once, before the map backend shuts down. The call may come from a `quorum` listener, so
   * waiting for that listener would deadlock.
   */
  end(): Promise<void> | void;
}

export interface VineBackend<IsRemote extends boolean = boolean> {
  readonly map: MapBackend<IsRemote>;
  readonly elections: ElectionBackend;
  readonly timers: Pick<Timers, 'after' | 'atTurnEnd'>;
  /** Returns the wall-clock time in Unix milliseconds, for interpreting deadlines that users pass as dates. */
  unixMs(): number;
  /** Reports that an outage has failed a write or an election while the vine had no `error` listener. */
  warn?(error: KeyvalError): void;
}
