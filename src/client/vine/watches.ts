/**
 * The polling loops behind the listeners of `kv.vine`. Key changes are fetched by long polling, and membership changes
 * are found by comparing successive member lists. Both can resume on a different node.
 */
import type { Timers } from '../../base/ports.ts';
import type { KeyvalError } from '../../errors.ts';
import type { MemberInfo } from '../../gossip/core/ports.ts';
import {
  type ChangePage,
  compareWireStamps,
  VINE_WAIT_MS_MAX,
  type VineArguments,
  VineCommand,
  type WireChange,
  type WireStamp,
} from '../../protocol/vine-codec.ts';
import { delay } from '../../waiting.ts';
import type { VineNode } from './vine-node.ts';

const POLL_MS = 1000;
const RECHECK_BATCH_SIZE = 64;

/** One iteration of a polling loop. Aborting `stop` cancels the request or sleep in progress. */
export type WatchStep = (node: VineNode, stop: AbortController) => Promise<void>;

export interface MembersReply {
  readonly members: MemberInfo[];
  /** The incarnation IDs of the members that listeners should consider alive. Excludes flapping members (V11). */
  readonly announced: readonly string[];
}

/** Returns a polling step that reports changes to `key`, or to all keys if `key` is empty. */
export function changeWatch(key: string, changed: (change: WireChange) => void): WatchStep {
  const delivered = new DeliveredKeys();
  let last = { feed: '', cursor: 0, floor: 0 };
  let waitMs = 0;
  /** The previous feed, until it is known whether the current node's map descends from that feed's map. */
  let previousFeed = '';
  const take = (change: WireChange | undefined): void => {
    if (change !== undefined && delivered.take(change)) changed(change);
  };
  return async (node, stop) => {
    const args: VineArguments = { feed: last.feed, cursor: last.cursor, waitMs };
    const { changes, hasMore, ...page } = await node.request<ChangePage>(VineCommand.changes, key, args, stop);
    if (page.feed !== last.feed || page.floor > Math.max(last.floor, last.cursor)) delivered.markAllUnverified();
    if (page.feed !== last.feed) previousFeed ||= last.feed;
    last = page;
    changes.forEach(take);
    const unverified = delivered.nextUnverified(hasMore ? 0 : RECHECK_BATCH_SIZE);
    const replies = await Promise.all(unverified.map((unverifiedKey) => changeSince(node, delivered, unverifiedKey)));
    replies.forEach(take);
    const hasProgress = replies.some((change) => change !== undefined);
    if (!delivered.isFiltering) previousFeed = '';
    if (previousFeed !== '' && !hasMore && !hasProgress && (await isSynced(node))) {
      if (!(await knowsMember(node, previousFeed))) {
        // All nodes have restarted, and their clocks may be behind. List the changes again without a filter.
        delivered.onMapLost();
        last = { ...last, cursor: 0 };
      }
      previousFeed = '';
    }
    if (!delivered.hasUnverified && previousFeed === '') waitMs = VINE_WAIT_MS_MAX;
    else waitMs = hasProgress ? 0 : POLL_MS;
  };
}

async function isSynced(node: VineNode): Promise<boolean> {
  return (await node.request<{ isSynced: boolean }>(VineCommand.hello, '', {})).isSynced;
}

/** Returns true if the node knows the member that served a feed, as alive or dead. A feed's ID is that incarnation. */
async function knowsMember(node: VineNode, feed: string): Promise<boolean> {
  const { members } = await node.request<MembersReply>(VineCommand.members, '', {});
  return members.some(({ incarnation }) => incarnation === feed);
}

/**
 * Fetches the state of a key if the node has caught up with the write `since`, and otherwise returns undefined. If the
 * user may no longer read the key, stops tracking it so that the watch can continue for other keys.
 */
async function changeSince(
  node: VineNode,
  delivered: DeliveredKeys,
  { key, since }: UnverifiedKey,
): Promise<WireChange | undefined> {
  try {
    return (await node.request<{ change?: WireChange }>(VineCommand.get, key, { since })).change;
  } catch (error) {
    if ((error as KeyvalError).code !== 'KV_FORBIDDEN') throw error;
    delivered.forget(key);
    return undefined;
  }
}

export function memberWatch(timers: Timers, changed: (member: MemberInfo) => void): WatchStep {
  let before: ReadonlyMap<string, MemberInfo> | null = null;
  return async (node, stop) => {
    const { members, announced } = await node.request<MembersReply>(VineCommand.members, '', {}, stop);
    const living = members.filter(({ isSelf, incarnation }) => isSelf || announced.includes(incarnation));
    const now = new Map(living.map((member) => [member.incarnation, member]));
    const goneNames = new Set<string>();
    for (const [incarnation, member] of before ?? []) {
      if (now.has(incarnation)) continue;
      goneNames.add(member.name);
      const hasLeft = members.some((one) => one.incarnation === incarnation && one.state === 'left');
      changed({ ...member, isSelf: false, state: hasLeft ? 'left' : 'dead' });
    }
    for (const member of living) {
      // Announce a restarted member again after its previous run's death, so that the last event for its name is
      // `alive`.
      if (before?.has(member.incarnation) === false || goneNames.has(member.name))
        changed({ ...member, state: 'alive' });
    }
    before = now;
    await delay(timers, POLL_MS, stop.signal);
  };
}

/**
 * Returns a polling step that pings the node every second. A long poll alone cannot distinguish an idle node from a
 * frozen one.
 */
export function heartbeat(timers: Timers): WatchStep {
  return async (node, stop) => {
    await delay(timers, POLL_MS, stop.signal);
    await node.request(VineCommand.hello, '', {}, stop);
  };
}

const DELETIONS_RETAINED = 100_000;

interface UnverifiedKey {
  readonly key: string;
  readonly since: WireStamp;
}

/**
 * Records the timestamp of the last change delivered to a listener for each key. After a failover to a node that lags
 * behind, these timestamps are used to filter out older values (V19).
 */
class DeliveredKeys {
  /** The timestamps of the values delivered to the listener. A value from a map that was lost has none. */
  readonly #values: Map<string, WireStamp | null> = new Map();
  /** The timestamps of the deletions delivered to the listener, oldest first. */
  readonly #deletions: Map<string, WireStamp> = new Map();
  /** The keys for which the current node has not yet shown a state at least as new as the one the listener received. */
  #unverifiedValues: Set<string> = new Set();
  #unverifiedDeletions: Set<string> = new Set();

  get hasUnverified(): boolean {
    return this.#unverifiedValues.size > 0;
  }

  markAllUnverified(): void {
    this.#unverifiedValues = new Set([...this.#values.keys()].filter((key) => this.#values.get(key) !== null));
    this.#unverifiedDeletions = new Set(this.#deletions.keys());
  }

  /** Forgets the timestamps of the unverified keys, because the map that held those writes no longer exists. */
  onMapLost(): void {
    for (const key of this.#unverifiedValues) this.#values.set(key, null);
    for (const key of this.#unverifiedDeletions) this.#deletions.delete(key);
    this.#unverifiedValues.clear();
    this.#unverifiedDeletions.clear();
  }

  /** True if a change of some key would be withheld from the listener unless it is newer than an earlier one. */
  get isFiltering(): boolean {
    return this.hasUnverified || this.#unverifiedDeletions.size > 0;
  }

  /**
   * Returns up to `count` keys to recheck with the node, because their deletion may have been missed. Successive calls
   * rotate through all such keys.
   */
  nextUnverified(count: number): UnverifiedKey[] {
    const keys = [...this.#unverifiedValues.keys().take(count)];
    for (const key of keys) {
      this.#unverifiedValues.delete(key);
      this.#unverifiedValues.add(key);
    }
    return keys.map((key) => ({ key, since: this.#values.get(key) as WireStamp }));
  }

  forget(key: string): void {
    this.#unverifiedValues.delete(key);
    this.#values.delete(key);
  }

  /** Records a change. Returns true if it should be delivered, and false if it is stale or deletes an unknown key. */
  take(change: WireChange): boolean {
    const { key, value, stamp } = change;
    if (this.#isOlder(change)) return false;
    this.#unverifiedValues.delete(key);
    this.#unverifiedDeletions.delete(key);
    this.#deletions.delete(key);
    const hadValue = this.#values.delete(key);
    (value === null ? this.#deletions : this.#values).set(key, stamp);
    if (this.#deletions.size > DELETIONS_RETAINED) this.#forgetDeletions();
    return value !== null || hadValue;
  }

  /**
   * Returns true if the change predates what the listener has received. A deletion whose tombstone has expired carries
   * the timestamp of the value that it removed, so on a tie the deletion wins.
   */
  #isOlder({ key, stamp }: WireChange): boolean {
    if (this.#unverifiedValues.has(key)) return compareWireStamps(stamp, this.#values.get(key) as WireStamp) < 0;
    return this.#unverifiedDeletions.has(key) && compareWireStamps(stamp, this.#deletions.get(key) as WireStamp) <= 0;
  }

  #forgetDeletions(): void {
    for (const key of [...this.#deletions.keys().take(DELETIONS_RETAINED / 10)]) {
      this.#deletions.delete(key);
      this.#unverifiedDeletions.delete(key);
    }
  }
}
