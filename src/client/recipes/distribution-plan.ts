/**
 * Assigns the items of `distribute` to its members. Each member has two ephemeral keys: `items/ID` has the items that
 * it can work on, and `share/ID` those that it was last assigned. Members of different releases must
 * compute the same plan from the same keys.
 */

import { contentOf, hashesIn, ITEMS_PREFIX, SHARE_PREFIX } from '../input/member-values.ts';

/** The maximum number of items, whose hashes must fit into an ephemeral value. */
export const ITEMS_MAX = 10_000;

/** The hashes of a member's items. The last one is the first to move. */
type Share = number[];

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
