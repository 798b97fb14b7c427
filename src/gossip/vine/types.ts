/** What users of a vine give and get. */

/** A member in this process answers at once, a node over a connection later. */
export type Answer<T, IsRemote extends boolean> = IsRemote extends true ? Promise<T> : T;

export interface VineMember {
  readonly name: string;
  /** Differs for each run of a process. */
  readonly incarnation: string;
  readonly addresses: readonly string[];
  /** `left`: it has called `end()`. */
  readonly state: 'alive' | 'suspect' | 'dead' | 'left';
  readonly isSelf: boolean;
}

export interface VineChange {
  readonly key: string;
  /** The name of the member that wrote it. */
  readonly origin: string;
  /** When it was written: milliseconds since 1970 on the members' common clock. */
  readonly timeMs: number;
}

/** `undefined`: the key was deleted. */
export type KeyListener<T = unknown> = (value: T | undefined, change: VineChange) => unknown;

/** Awaited, it gives the key's value as soon as there is one. Iterated, it gives that and newer ones until the vine ends. */
export interface KeyValues<T = unknown>
  extends Pick<Promise<T>, 'then' | 'catch' | 'finally'>,
    AsyncIterable<T | undefined> {}

export interface QuorumOptions {
  /** How many members are asked; default 3. */
  readonly n?: number;
  /** How many of them must answer a read; default: a majority. */
  readonly r?: number;
  /** How many of them must take a write; default: a majority. */
  readonly w?: number;
  /** Default 1,000. */
  readonly timeoutMs?: number;
}

export interface VineReadyOptions {
  /** Default: no limit. */
  readonly timeoutMs?: number;
}

export interface ElectionOptions {
  readonly topic: string;
  /** How many members may vote. */
  readonly total: number;
  /** How many equal votes decide: more than half of `total`, by default just that. */
  readonly min?: number;
  /** A date (a Date, its text, or milliseconds since 1970) or a duration (milliseconds, `'30s'`); default: one minute. */
  readonly expire?: Date | string | number;
}

export interface ElectionResult {
  /** The names of those who voted for the value. */
  readonly voters: readonly string[];
  /** A fencing token; only a cluster gives one. */
  readonly token: bigint | undefined;
}

export interface VineEvents {
  /** The value of every key, and each change. A deletion is `undefined`. */
  data: (key: string, value: unknown, change: VineChange) => unknown;
  /** Another name for `data`. */
  gossip: VineEvents['data'];
  /** Another member has come (`alive`) or gone (`dead`, `left`). */
  member: (member: VineMember) => unknown;
  /** This voter is the one to act on an election. It has acted when the promise that it returns has settled. */
  quorum: (topic: string, value: unknown, result: ElectionResult) => unknown;
  /** An election has ended without a quorum. */
  expire: (topic: string) => unknown;
  /** What no call could throw, and what listeners throw. Without a listener it is an uncaught exception. */
  error: (error: Error) => unknown;
}
