/**
 * The rules of `distribute` that supplement the plan, which every process must compute alike (C48). A member announces
 * its failing items as the share of an ID without a list, which the plan ignores.
 */
import { largestOf, pushAll } from '../../base/arrays.ts';
import { finish } from '../../base/mix.ts';
import type { Random } from '../../base/ports.ts';
import { KEEP_SUFFIX } from '../../base/protected-keys.ts';
import { contentOf, hashesIn, hashOf, ITEMS_PREFIX, SHARE_PREFIX } from '../input/member-values.ts';

const MEMBER_SUFFIX = `00000001${KEEP_SUFFIX}`;
const FAILURES_SUFFIX = `00000002${KEEP_SUFFIX}`;
/** The largest share that gives up an extra item. In a larger share, one item more or less is not worth a move. */
const SMALL_SHARE_MAX = 4;
/** The number of members in which an item must fail to add one backoff delay before its attempts. */
const MOVES_PER_DELAY = 4;

export type GroupKeys = ReadonlyMap<string, Buffer | null>;
export type Plan = ReadonlyMap<string, readonly number[]>;

/** For each client, the number of its live calls, and the first digits that remain for its next IDs. */
const clients: WeakMap<object, { calls: number; readonly digits: string[] }> = new WeakMap();

/** The identity of one call. Low IDs get the items that do not divide evenly, so a client uses all ranges equally. */
export class Identity implements Disposable {
  readonly id: string;
  readonly #client: { calls: number };

  constructor(owner: object, random: Random) {
    const client = clients.get(owner) ?? { calls: 0, digits: [] };
    clients.set(owner, client);
    client.calls += 1;
    this.#client = client;
    if (client.digits.length === 0) pushAll(client.digits, '0123456789abcdef');
    const [digit] = client.digits.splice(random.u32() % client.digits.length, 1);
    const bytes = Buffer.alloc(8);
    random.fill(bytes);
    this.id = digit + bytes.toString('hex').slice(1) + MEMBER_SUFFIX;
  }

  get hasOtherGroups(): boolean {
    return this.#client.calls > 1;
  }

  [Symbol.dispose](): void {
    this.#client.calls -= 1;
  }
}

export function failuresKeyOf(id: string): string {
  return SHARE_PREFIX + id.slice(0, -MEMBER_SUFFIX.length) + FAILURES_SUFFIX;
}

export function isFailuresKey(key: string): boolean {
  return key.endsWith(FAILURES_SUFFIX);
}

export function idOf(key: string): string {
  return key.slice(key.indexOf('/') + 1);
}

export function readHashes(keys: GroupKeys, key: string): Set<number> {
  return new Set(hashesIn(contentOf(key, keys.get(key))));
}

function listOf(keys: GroupKeys, id: string): Buffer {
  return contentOf(ITEMS_PREFIX + id, keys.get(ITEMS_PREFIX + id));
}

/** Returns the IDs of the members that list any item. */
export function listMembers(keys: GroupKeys): string[] {
  return [...keys].flatMap(([key, value]) =>
    key.startsWith(ITEMS_PREFIX) && contentOf(key, value).length > 0 ? idOf(key) : [],
  );
}

/**
 * Returns true if a newcomer must not wait for the `silent` members, because no other is alive or lists one of its
 * items.
 */
export function isNeeded(keys: GroupKeys, silent: ReadonlySet<string>, hashes: Iterable<number>): boolean {
  const members = listMembers(keys);
  const unlisted = new Set(hashes);
  for (const id of members) if (unlisted.size > 0) for (const hash of hashesIn(listOf(keys, id))) unlisted.delete(hash);
  return unlisted.size > 0 || members.every((id) => silent.has(id));
}

/** Returns the item that a member with a small share has only because it joined before one with a lower ID, if any. */
export function findExtraItem(keys: GroupKeys, plan: Plan, self: string): number | undefined {
  const share = plan.get(self) ?? [];
  if (share.length > SMALL_SHARE_MAX) return undefined;
  const peers = [...plan].filter(([id]) => listOf(keys, id).equals(listOf(keys, self)));
  const extras = peers.filter(([, { length }]) => length >= share.length).length;
  return peers.findIndex(([id]) => id === self) >= extras ? share.at(-1) : undefined;
}

/** The tasks of one member, given the plan and the failing items. */
export interface Duties {
  /** The items to work on, each with the number of extra backoff delays that precede an attempt. */
  readonly assigned: Map<number, number>;
  /** The items that fail in every member that lists them. */
  readonly failingEverywhere: Set<number>;
  /** The items that have failed everywhere and still fail somewhere. They are no evidence against any member. */
  readonly failedEverywhere: Set<number>;
  /** For each item of the member's own share, the number of other members in which it fails. */
  readonly failuresElsewhere: Map<number, number>;
  /**
   * The items of the member's own share that have just failed in one more member, and probably for a shared cause:
   * they have failed everywhere before, or no member is healthy.
   */
  readonly spreading: Set<number>;
}

export function createDuties(): Duties {
  return {
    assigned: new Map(),
    failingEverywhere: new Set(),
    failedEverywhere: new Set(),
    failuresElsewhere: new Map(),
    spreading: new Set(),
  };
}

/**
 * Returns the duties of the member `self`. An item that fails in its planned owner goes to a substitute, but still
 * counts for the planned share, so no other item moves. If it fails everywhere, all members retry it. The other members
 * together then make as many attempts as the planned owner.
 */
export function assignDuties(keys: GroupKeys, plan: Plan, self: string, previous: Duties): Duties {
  const share = plan.get(self) ?? [];
  const duties: Duties = { ...createDuties(), assigned: new Map(share.map((hash) => [hash, 0])) };
  const members = [...plan.keys()].map((id) => ({
    id,
    seed: hashOf(id),
    failing: readHashes(keys, failuresKeyOf(id)),
  }));
  const own = members.find(({ id }) => id === self);
  if (own === undefined || members.every(({ failing }) => failing.size === 0)) return duties;
  // Equal lists are decoded once.
  const lists = [...Map.groupBy(members, ({ id }) => listOf(keys, id).toString('latin1'))].map(([list, group]) => ({
    hashes: new Set(hashesIn(Buffer.from(list, 'latin1'))),
    group,
  }));
  for (const owner of members)
    for (const hash of plan.get(owner.id) ?? []) {
      if (!owner.failing.has(hash) && !own.failing.has(hash)) continue;
      const candidates = lists.flatMap(({ hashes, group }) => (hashes.has(hash) ? group : []));
      const healthy = candidates.filter(({ failing }) => !failing.has(hash));
      if (healthy.length === 0) duties.failingEverywhere.add(hash);
      if (!owner.failing.has(hash) || !candidates.includes(own)) continue;
      // With rendezvous hashing, the choice does not depend on the other items.
      const weights: number[] = healthy.map(({ seed }): number => finish(seed ^ hash));
      if (healthy.length === 0) duties.assigned.set(hash, owner === own ? 0 : candidates.length - 2);
      else if (healthy[weights.indexOf(largestOf(weights, -Infinity))] !== own) duties.assigned.delete(hash);
      else duties.assigned.set(hash, Math.floor((candidates.length - healthy.length) / MOVES_PER_DELAY));
    }
  const { failingEverywhere, failedEverywhere, failuresElsewhere, spreading } = duties;
  for (const hash of previous.failedEverywhere.union(failingEverywhere))
    if (members.some(({ failing }) => failing.has(hash))) failedEverywhere.add(hash);
  // A healthy member may fail on a few items, because a bad item visits the members before it has failed everywhere.
  const countOthers = (hashes?: Iterable<number>): number => new Set(hashes).difference(failedEverywhere).size;
  const isNoneHealthy = members.every(({ id, failing }) => 2 * countOthers(failing) >= countOthers(plan.get(id)));
  for (const hash of share) {
    const count = members.filter((member) => member !== own && member.failing.has(hash)).length;
    failuresElsewhere.set(hash, count);
    const hasSpread = count > (previous.failuresElsewhere.get(hash) ?? 0);
    if (hasSpread && (isNoneHealthy || failedEverywhere.has(hash))) spreading.add(hash);
  }
  return duties;
}
