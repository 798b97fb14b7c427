/**
 * What a vine runs on: a member in this process, or a node that is asked over a client's connection. Backends see checked
 * arguments and encoded values only. The callbacks they are given never throw and run no user code at once.
 */
import type { Timers } from '../../base/ports.ts';
import type { Change, MemberInfo, Quorum } from '../core/ports.ts';
import type { Answer } from './types.ts';

export type Unwatch = () => void;

export interface MapBackend<IsRemote extends boolean = boolean> {
  get(key: string): Answer<Change | undefined, IsRemote>;
  keys(): Answer<string[], IsRemote>;
  members(): Answer<MemberInfo[], IsRemote>;
  /** Null deletes. Writes and reads take effect in the order of their calls. A rejection becomes the event `error`. */
  set(key: string, value: Uint8Array | null): Answer<void, IsRemote>;
  quorumGet(key: string, quorum: Quorum): Promise<Change | undefined>;
  quorumSet(key: string, value: Uint8Array | null, quorum: Quorum): Promise<void>;
  /**
   * Tells the present value of `key` (null: of every key) if there is one, then newer ones and deletions, never an older one
   * (V19). Repeats do no harm. `failed` ends the watch.
   */
  watch(key: string | null, changed: (change: Change) => void, failed: (error: Error) => void): Unwatch;
  /** Tells of other members that come or go from now on. */
  watchMembers(changed: (member: MemberInfo) => void, failed: (error: Error) => void): Unwatch;
  /** Resolves when the member has had a whole exchange or has nobody to join. */
  ready(): Promise<void>;
  /** Called once, after all watches have ended. */
  end(): Promise<void>;
}

export interface ElectionRules {
  readonly topic: string;
  /** total / 2 < min ≤ total (V23). */
  readonly min: number;
  readonly total: number;
  /** From now; 0 if the time has passed. */
  readonly leftMs: number;
}

export interface Decision {
  readonly value: Uint8Array;
  /** The names of those who voted for it. */
  readonly voters: readonly string[];
  /** Only a cluster gives one (V24). */
  readonly token: bigint | undefined;
}

/** Exactly one of these is called, once, unless the backend ends first. */
export interface ElectionListener {
  /** This voter is the one to be told. Resolves when the user's listeners have finished, whether or not they threw. */
  quorum(decision: Decision): Promise<void>;
  /** Another voter has been told. */
  closed(): void;
  expired(): void;
  failed(error: Error): void;
}

export interface OpenElection {
  /** Called at most once. Equal bytes are the same choice. */
  vote(value: Uint8Array): void;
}

export interface ElectionBackend {
  /** A vine has one open election for a topic at a time. */
  open(rules: ElectionRules, listener: ElectionListener): OpenElection;
  /** Called once, before the map's backend ends, perhaps by a listener of `quorum`: it must not wait for that one. */
  end(): Promise<void> | void;
}

export interface VineBackend<IsRemote extends boolean = boolean> {
  readonly map: MapBackend<IsRemote>;
  readonly elections: ElectionBackend;
  readonly timers: Pick<Timers, 'after' | 'atTurnEnd'>;
  /** The wall clock, for dates that users give. */
  unixMs(): number;
}
