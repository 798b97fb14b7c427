/**
 * The rights of one user, indexed by key prefix. A check hashes the key byte by byte and looks up each length that a
 * granted prefix may have. Its cost depends on the length of the key, not on the number of prefixes, and it allocates
 * nothing.
 */
import { RELAY_PREFIX } from '../../base/redis-databases.ts';
import type { StepCounter, Steps } from '../../base/steps.ts';

export const RIGHTS = ['read', 'write', 'lock', 'admin'] as const;
export type Right = (typeof RIGHTS)[number];
/** The key prefixes for which each right is granted. */
export type Grants = { readonly [right in Right]?: readonly string[] };

export const WILDCARD_ADVICE =
  'a * in a prefix matches only a literal *, so write "app/" instead of "app/*" in the users file, and "" for all keys';

const RIGHT_BITS: Readonly<Record<Right, number>> = { read: 1, write: 2, lock: 4, admin: 8 };
const RELAY_BYTES = Buffer.from(RELAY_PREFIX);

interface Entry {
  /** The UTF-8 bytes of the prefix, one per character. This takes far less memory than a typed array. */
  readonly bytes: string;
  /** The rights granted for this prefix, as a combination of `RIGHT_BITS`. */
  rights: number;
  /** The next entry in the chain of prefixes that have the same hash. */
  readonly next: Entry | undefined;
}

export class Permissions {
  readonly #entries: Map<number, Entry> = new Map();
  /** The rights that are granted for at least one prefix. */
  #rights = 0;
  #longest = 0;
  /** Bit `n % 32` is set if a prefix has `n` bytes. */
  #lengths = 0;
  /** The part before the first `*` of each prefix that has one. It grants nothing, and only explains rejections. */
  #stems: Permissions | null = null;

  /** Builds the index. The result never changes afterwards. */
  static *build(grants: Grants, counter: StepCounter): Steps<Permissions> {
    const permissions = new Permissions();
    for (const right of RIGHTS) {
      for (const prefix of grants[right] ?? []) {
        permissions.#grant(RIGHT_BITS[right], byteString(prefix));
        if (prefix.includes('*')) {
          permissions.#stems ??= new Permissions();
          permissions.#stems.#grant(RIGHT_BITS[right], byteString(prefix.slice(0, prefix.indexOf('*'))));
        }
        if (counter.count()) yield;
      }
    }
    return permissions;
  }

  /** Returns whether `right` is granted for a prefix of `key[start..end)` that has at least `lengthMin` bytes. */
  allows(right: Right, key: Uint8Array, start: number, end: number, lengthMin = 0): boolean {
    const bit = RIGHT_BITS[right];
    const longest = Math.min(this.#longest, end - start);
    let hash = HASH_START;
    for (let length = 0; length <= longest; length += 1) {
      if (length > 0) hash = nextHash(hash, key[start + length - 1] as number);
      if ((this.#lengths & (1 << length)) === 0 || length < lengthMin) continue;
      for (let entry = this.#entries.get(hash); entry !== undefined; entry = entry.next) {
        if ((entry.rights & bit) !== 0 && entry.bytes.length === length && matches(entry.bytes, key, start))
          return true;
      }
    }
    return false;
  }

  /**
   * Returns false if a channel, or a prefix of channels, reaches a Redis channel for which `right` is not granted. The
   * channel `redis/{channels}/NAME` needs a grant for NAME or one that spells out `redis/{channels}`, because a shorter
   * prefix such as `redis/` is meant for the databases' keys.
   */
  allowsRelayed(right: Right, name: Uint8Array, start: number, end: number, isPrefix: boolean): boolean {
    const length = Math.min(end - start, RELAY_PREFIX.length);
    if (length < RELAY_PREFIX.length && !isPrefix) return true;
    for (let at = 0; at < length; at += 1) if (name[start + at] !== RELAY_BYTES[at]) return true;
    const lengthMin = RELAY_PREFIX.length - 1;
    return (
      this.allows(right, name, start + length, end) ||
      this.allows(right, name, start, end, lengthMin) ||
      this.allows(right, RELAY_BYTES, 0, RELAY_BYTES.length, lengthMin)
    );
  }

  /** Returns true if a prefix for `right` has a `*` that was probably meant as a wildcard for `key`. */
  hasWildcardFor(right: Right, key: Uint8Array): boolean {
    return this.#stems?.allows(right, key, 0, key.length) ?? false;
  }

  allowsAnywhere(right: Right): boolean {
    return (this.#rights & RIGHT_BITS[right]) !== 0;
  }

  /** Computes whether these permissions allow everything that `other` allows. */
  *includes(other: Permissions, counter: StepCounter): Steps<boolean> {
    for (const first of other.#entries.values()) {
      for (let entry: Entry | undefined = first; entry !== undefined; entry = entry.next) {
        const { rights } = entry;
        const prefix = Buffer.from(entry.bytes, 'latin1');
        const reachesRelay = (permissions: Permissions, right: Right): boolean =>
          permissions.allowsRelayed(right, prefix, 0, prefix.length, true);
        const isLost = (right: Right): boolean =>
          (rights & RIGHT_BITS[right]) !== 0 &&
          (!this.allows(right, prefix, 0, prefix.length) || (!reachesRelay(this, right) && reachesRelay(other, right)));
        if (RIGHTS.some(isLost)) return false;
        if (counter.count()) yield;
      }
    }
    return true;
  }

  /** Returns up to `limit` of the prefixes for which `right` is granted, in sorted order. */
  prefixes(right: Right, limit: number): string[] {
    const found: string[] = [];
    if (!this.allowsAnywhere(right)) return found;
    for (const first of this.#entries.values()) {
      for (let entry: Entry | undefined = first; entry !== undefined; entry = entry.next) {
        if ((entry.rights & RIGHT_BITS[right]) !== 0) found.push(Buffer.from(entry.bytes, 'latin1').toString());
        if (found.length === limit) return found.sort();
      }
    }
    return found.sort();
  }

  #grant(bit: number, bytes: string): void {
    let hash = HASH_START;
    for (let at = 0; at < bytes.length; at += 1) hash = nextHash(hash, bytes.charCodeAt(at));
    const first = this.#entries.get(hash);
    let entry = first;
    while (entry !== undefined && entry.bytes !== bytes) entry = entry.next;
    if (entry === undefined) this.#entries.set(hash, { bytes, rights: bit, next: first });
    else entry.rights |= bit;
    this.#rights |= bit;
    this.#longest = Math.max(this.#longest, bytes.length);
    this.#lengths |= 1 << bytes.length;
  }
}

const HASH_START = 0x011c9dc5;

/** One round of FNV-1a, cut to 30 bits so that V8 stores the result without allocating. */
function nextHash(hash: number, byte: number): number {
  return Math.imul(hash ^ byte, 0x01000193) & 0x3fffffff;
}

function byteString(text: string): string {
  return Buffer.byteLength(text) === text.length ? text : Buffer.from(text).toString('latin1');
}

function matches(bytes: string, key: Uint8Array, start: number): boolean {
  for (let at = 0; at < bytes.length; at += 1) if (key[start + at] !== bytes.charCodeAt(at)) return false;
  return true;
}
