/** What the sick scenario needs from keyval and from etcd. A node is identified by the number of its host. */
import type { Role } from './cases.ts';

export interface SystemClient {
  /** A key prefix for each partition. */
  readonly prefixes: readonly string[];
  get(key: string): Promise<string | null>;
  put(key: string, value: string): Promise<unknown>;
  lockAndRelease(key: string): Promise<unknown>;
  /** Acquires a lock, and returns a function that reports whether it has been held ever since. */
  hold(key: string): Promise<() => boolean>;
}

export interface SetAside {
  readonly host: number;
  readonly reason: string;
  readonly unixMs: number;
}

/** What a fault needs from the cluster, besides its setup. */
export interface Layout {
  /** The number of zones, to which the nodes are assigned in turn. */
  readonly zones?: number;
  /** True to give each node a small disk that `fillDisk` can fill. */
  readonly hasSmallDisks?: boolean;
}

export interface System {
  readonly endpoints: readonly string[];
  /** Signs of bugs in the nodes' logs. */
  readonly complaints: readonly string[];
  /** Each time that a node was set aside. */
  readonly setAside: readonly SetAside[];
  /** Returns a node that has a replica and exactly this role, after moving primaries if necessary. */
  arrange(role: Role): Promise<number>;
  roleOf(host: number): Promise<Role>;
  /** Returns the other node that has this role for most of the data of `host`. */
  partnerOf(host: number, role: 'primary' | 'backup'): Promise<number>;
  connect(sick: number): Promise<SystemClient>;
  /** Fills a node's small disk for the rest of the case, and resolves when its store fails. etcd has no such disks. */
  fillDisk?(host: number): Promise<void>;
  signal(host: number, signal: NodeJS.Signals): void;
  kill(host: number): Promise<unknown>;
  launch(host: number): void;
  /** Returns the number of keys that a node holds itself, or 0 if it does not reply. */
  countKeys(host: number): Promise<number>;
}
