/**
 * The CLUS command `usage`, and the tree of folders in which nodes and clients add up its results. All names in the
 * request and the reply are in base64, and omit the requested prefix.
 */

export const USAGE_PARTITIONS_MAX = 1024;
export const USAGE_DELIMITERS_MAX = 16;
export const LARGEST_KEYS = 10;

export interface UsageRequest {
  readonly command: 'usage';
  readonly prefix: string;
  /** Each of these bytes ends a folder's name. */
  readonly delimiters: string;
  readonly partitions: readonly number[];
  /** The first key to count in the first partition. Unlike a slot, a key is a valid cursor on every replica. */
  readonly from: string;
}

export interface UsagePage {
  readonly root: PackedFolder;
  readonly largest: readonly LargeKey[];
  /** The number of requested partitions that the node has finished or skipped. */
  readonly passed: number;
  /** The partitions that the node skipped, because it does not serve them as primary. */
  readonly skipped: readonly number[];
  /** The cursor for the partition after the passed ones. */
  readonly from: string;
  /** Present if the cluster has policies, so that the client queries them only then. */
  readonly hasPolicies?: true;
}

export interface LargeKey {
  readonly name: string;
  readonly bytes: number;
  readonly hasTtl: boolean;
  /** True if `name` is only the start of a long key. */
  readonly truncated: boolean;
}

export interface Size {
  keys: number;
  /** The lengths of the keys and their values. */
  bytes: number;
}

export interface Amounts extends Size {
  keysWithoutTtl: number;
  bytesWithoutTtl: number;
}

type AmountList = [keys: number, bytes: number, keysWithoutTtl: number, bytesWithoutTtl: number];
type PackedFolder = readonly [amounts: AmountList, isPruned: boolean, children: [string, PackedFolder][]];

/** A folder may be dropped only while it has less than this share of both the keys and the bytes. */
export const NEGLIGIBLE_SHARE: number = 1 / 1024;
/**
 * The root retains this many children even if they are negligible, and other folders a part according to their share.
 */
export const RETAINED_CHILDREN = 256;
const EMPTY: Size = { keys: 0, bytes: 0 };

/** Returns the greater of the shares that `part` has of `keys` and of `bytes`. */
export function shareOf(part: Size, { keys, bytes }: Size): number {
  return Math.max(part.keys / (keys || 1), part.bytes / (bytes || 1));
}

export class UsageTree implements Amounts {
  keys = 0;
  bytes = 0;
  keysWithoutTtl = 0;
  bytesWithoutTtl = 0;
  /** True if subfolders may have been dropped, so that the amounts of all descendants are lower bounds. */
  isPruned = false;
  readonly children: Map<string, UsageTree> = new Map();
  /** The size of the root before this folder was added. */
  #since: Size = EMPTY;

  add(keys: number, bytes: number, keysWithoutTtl: number, bytesWithoutTtl: number): void {
    this.keys += keys;
    this.bytes += bytes;
    this.keysWithoutTtl += keysWithoutTtl;
    this.bytesWithoutTtl += bytesWithoutTtl;
  }

  /** Returns the subfolder with this name, and creates it if necessary. */
  open(name: string, since: Size = EMPTY): UsageTree {
    let child = this.children.get(name);
    if (child === undefined) {
      child = new UsageTree();
      child.#since = since;
      this.children.set(name, child);
    }
    return child;
  }

  merge([amounts, isPruned, children]: PackedFolder, since: Size = { keys: this.keys, bytes: this.bytes }): void {
    this.add(...amounts);
    this.isPruned ||= isPruned;
    for (const [name, child] of children) this.open(name, since).merge(child, since);
  }

  /**
   * Drops negligible folders. As in lossy counting, a folder is compared with what the root has gained since the folder
   * was added, so repeated pruning does not multiply the error, and a large folder that arrives late is retained.
   */
  prune(root: Size = this): void {
    const retained = Math.floor(RETAINED_CHILDREN * shareOf(this, root));
    if (this.children.size > retained) {
      const ranked = [...this.children].sort((a, b) => shareOf(b[1], root) - shareOf(a[1], root));
      for (const [name, child] of ranked.slice(retained)) {
        const gained = { keys: root.keys - child.#since.keys, bytes: root.bytes - child.#since.bytes };
        if (shareOf(child, gained) >= NEGLIGIBLE_SHARE) continue;
        this.children.delete(name);
        this.isPruned = true;
      }
    }
    for (const child of this.children.values()) child.prune(root);
  }

  pack(): PackedFolder {
    const amounts: AmountList = [this.keys, this.bytes, this.keysWithoutTtl, this.bytesWithoutTtl];
    return [amounts, this.isPruned, Array.from(this.children, ([name, child]) => [name, child.pack()])];
  }
}
