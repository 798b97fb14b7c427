/**
 * Assigns the items of `distribute` to its members. Each member has two ephemeral keys: `items/ID` has the items that
 * it can work on, and `share/ID` those that it was last assigned. A value is a sequence of 48-bit hashes, the first of
 * which is that of its key. Members of different releases must compute the same plan from the same keys.
 */

import { absorbText, finish } from '../../base/mix.ts';

const HASH_BYTES = 6;
/** The maximum number of items, whose hashes must fit into an ephemeral value. */
export const ITEMS_MAX = 10_000;
export const ITEMS_PREFIX = 'items/';
export const SHARE_PREFIX = 'share/';

/** The hashes of a member's items. The last one is the first to move. */
type Share = number[];

export function hashOf(text: string): number {
  return (finish(absorbText(0x9e3779b9, text)) >>> 16) * 2 ** 32 + finish(absorbText(0x243f6a88, text));
}

export function encodeHashes(key: string, hashes: Iterable<number>): Buffer {
  const all = [hashOf(key), ...Float64Array.from(hashes).sort()];
  const value = Buffer.alloc(all.length * HASH_BYTES);
  for (const [index, hash] of all.entries()) value.writeUIntBE(hash, index * HASH_BYTES, HASH_BYTES);
  return value;
}

/** Returns the bytes after the hash of the key, or none if the value was not written by `encodeHashes` for this key. */
export function contentOf(key: string, value: Buffer | null | undefined): Buffer {
  const isValid = value?.length && value.length % HASH_BYTES === 0 && value.readUIntBE(0, HASH_BYTES) === hashOf(key);
  return isValid ? value.subarray(HASH_BYTES) : Buffer.alloc(0);
}

export function* hashesIn(content: Buffer): Generator<number> {
  for (let offset = 0; offset < content.length; offset += HASH_BYTES) yield content.readUIntBE(offset, HASH_BYTES);
}

function smallestOf(shares: readonly Share[]): Share {
  return shares.reduce((smallest, share) => (share.length < smallest.length ? share : smallest));
}

/** Returns each member's share by its ID. An item stays with its member unless moving it makes the shares more even. */
export function planShares(keys: ReadonlyMap<string, Buffer | null>): Map<string, Share> {
  const read = (key: string): Buffer => contentOf(key, keys.get(key));
  const memberKeys = [...keys.keys()].filter((key) => key.startsWith(ITEMS_PREFIX)).sort();
  const shares = new Map(memberKeys.map((key): [string, Share] => [key.slice(ITEMS_PREFIX.length), []]));
  const candidates = new Map<number, Share[]>();
  // Equal lists are decoded once, and items with the same candidates use one array.
  for (const [list, members] of Map.groupBy(shares, ([id]) => read(ITEMS_PREFIX + id).toString('latin1'))) {
    const extended = new Map<Share[] | undefined, Share[]>();
    for (const hash of new Set(hashesIn(Buffer.from(list, 'latin1')))) {
      const before = candidates.get(hash);
      if (!extended.has(before)) extended.set(before, [...(before ?? []), ...members.map(([, share]) => share)]);
      candidates.set(hash, extended.get(before) as Share[]);
    }
  }
  const unassigned = new Map(candidates);
  for (const [id, share] of shares)
    for (const hash of hashesIn(read(SHARE_PREFIX + id)))
      if (unassigned.get(hash)?.includes(share) && unassigned.delete(hash)) share.push(hash);
  for (const [hash, among] of [...unassigned].sort(([, a], [, b]) => a.length - b.length)) smallestOf(among).push(hash);
  while (moveSurplus([...shares.values()], candidates));
  return shares;
}

/** Offers each item to its smallest candidate, always from the largest share. Returns true if any item has moved. */
function moveSurplus(shares: readonly Share[], candidates: ReadonlyMap<number, Share[]>): boolean {
  const donors = shares.map((share) => ({ share, untried: share.length })).filter(({ untried }) => untried > 0);
  let hasMoved = false;
  while (donors.length > 0) {
    const donor = donors.reduce((largest, one) => (one.share.length > largest.share.length ? one : largest));
    const index = --donor.untried;
    if (index === 0) donors.splice(donors.indexOf(donor), 1);
    const receiver = smallestOf(candidates.get(donor.share[index] as number) as Share[]);
    if (donor.share.length - receiver.length < 2) continue;
    receiver.push(donor.share.splice(index, 1)[0] as number);
    hasMoved = true;
  }
  return hasMoved;
}
