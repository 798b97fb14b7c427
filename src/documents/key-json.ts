/** The JSON forms of key details, folders and hot keys. Bytes that are not valid UTF-8 are in the fields ending in 64. */

export interface KeyDetails {
  readonly key?: string;
  readonly key64?: string;
  /** The size of the value. */
  readonly bytes: number;
  readonly revision: string;
  /** The remaining time to live. Absent if the key does not expire. */
  readonly ttlMs?: number | undefined;
  /** Present only if it was requested and has at most 64 KiB. */
  readonly value?: string;
  readonly value64?: string;
}

/** Represents all keys with this prefix in a listing with a delimiter. */
export interface FolderRow {
  readonly prefix?: string;
  readonly prefix64?: string;
}

export interface HotKey {
  readonly key?: string;
  readonly key64?: string;
  /** The reads that all nodes together served in the last second. */
  readonly readsPerSecond: number;
  /** The address of the key's primary, or null if that node did not report the key. */
  readonly primary: string | null;
  /** The number of other nodes that hold a cached copy. */
  readonly nodeCopies: number;
  /** The number of clients whose near caches hold a copy from the primary. */
  readonly nearCaches: number;
}

export interface HotKeysDocument {
  /** The most frequently read key comes first. */
  readonly keys: readonly HotKey[];
  /** The addresses of the nodes that did not reply, whose reads are missing. */
  readonly unreachable: readonly string[];
}
