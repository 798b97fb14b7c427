/**
 * The map backend for a vine whose gossip member runs in this process. It is created before the member starts, and
 * buffers any writes made until then.
 */
import { describeValue } from '../../../base/option-table.ts';
import type { TimerHandle, Timers } from '../../../base/ports.ts';
import { KeyvalError } from '../../../errors.ts';
import { KEYS_MAX, MAP_BYTES_MAX } from '../../core/limits.ts';
import type { Change, GossipListener, MemberInfo, Quorum } from '../../core/ports.ts';
import type { MapBackend, Unwatch } from '../backend.ts';

/** The interval at which waiting calls check whether the member has completed its initial state sync. */
const SYNC_POLL_MS = 20;

/** The subset of the `Gossip` class that a vine uses. */
export interface Member extends Pick<MapBackend<false>, 'get' | 'set' | 'members' | 'quorumGet' | 'quorumSet'> {
  readonly isSynced: boolean;
  values(): Iterable<Change>;
  nowMs(): number;
}

type Watcher = (change: Change) => void;

interface Waiter {
  waitedMs: number;
  resolve(waitedMs: number): void;
  reject(error: Error): void;
}

export class MemberMap implements MapBackend<false>, GossipListener {
  readonly #timers: Pick<Timers, 'after'>;
  /** The watchers of each key. Watchers of all keys are stored under null. */
  readonly #watchers = new Map<string | null, Set<Watcher>>();
  readonly #memberWatchers = new Set<(member: MemberInfo) => void>();
  readonly #waiters = new Set<Waiter>();
  /** Writes made before the member started. Watchers are notified only when these are applied to the member. */
  readonly #bufferedWrites = new Map<string, Uint8Array | null>();
  #bufferedBytes = 0;
  #member: Member | null = null;
  #poll: TimerHandle | null = null;
  #failure: Error | null = null;

  constructor(timers: Pick<Timers, 'after'>) {
    this.#timers = timers;
  }

  get member(): Member | null {
    return this.#member;
  }

  /** Attaches the started member and applies the buffered writes. The member must use this object as its listener. */
  attach(member: Member): void {
    this.#member = member;
    for (const [key, value] of this.#bufferedWrites) member.set(key, value);
    this.#bufferedWrites.clear();
  }

  /** Rejects all current and future waits for the initial state sync with `error`. */
  close(error: Error): void {
    this.#failure ??= error;
    this.#poll?.cancel();
    for (const waiter of this.#waiters) waiter.reject(error);
  }

  changed(change: Change): void {
    for (const watcher of this.#watchers.get(change.key) ?? []) watcher(change);
    for (const watcher of this.#watchers.get(null) ?? []) watcher(change);
  }

  memberChanged(member: MemberInfo): void {
    for (const watcher of this.#memberWatchers) watcher(member);
  }

  get(key: string): Change | undefined {
    if (this.#member !== null) return this.#member.get(key);
    const value = this.#bufferedWrites.get(key) ?? null;
    return value === null ? undefined : { key, value, origin: '', timeMs: 0, counter: 0, writer: 0, number: 0 };
  }

  keys(): string[] {
    if (this.#member !== null) return Array.from(this.#member.values(), ({ key }) => key);
    return [...this.#bufferedWrites.keys()].filter((key) => this.#bufferedWrites.get(key) !== null);
  }

  members(): MemberInfo[] {
    return this.#member?.members() ?? [];
  }

  set(key: string, value: Uint8Array | null): void {
    if (this.#member !== null) return this.#member.set(key, value);
    const previous = this.#bufferedWrites.get(key);
    const isNew = previous === undefined;
    const bytes =
      this.#bufferedBytes + (isNew ? Buffer.byteLength(key) : 0) + (value?.length ?? 0) - (previous?.length ?? 0);
    if (bytes > MAP_BYTES_MAX || (isNew && this.#bufferedWrites.size >= KEYS_MAX))
      throw new KeyvalError(
        'KV_OUT_OF_MEMORY',
        `cannot write ${describeValue(key)}: a vine is limited to ${KEYS_MAX} keys and ${MAP_BYTES_MAX} bytes`,
      );
    this.#bufferedBytes = bytes;
    this.#bufferedWrites.set(key, value);
  }

  quorumGet(key: string, quorum: Quorum): Promise<Change | undefined> {
    return this.#whenSynced(key, quorum, (member, rest) => member.quorumGet(key, rest));
  }

  quorumSet(key: string, value: Uint8Array | null, quorum: Quorum): Promise<void> {
    return this.#whenSynced(key, quorum, (member, rest) => member.quorumSet(key, value, rest));
  }

  watch(key: string | null, changed: Watcher): Unwatch {
    const watchers = this.#watchers.get(key) ?? new Set();
    this.#watchers.set(key, watchers.add(changed));
    const current = key === null ? this.#member?.values() : [this.#member?.get(key)];
    for (const change of current ?? []) if (change !== undefined) changed(change);
    return () => {
      if (watchers.delete(changed) && watchers.size === 0) this.#watchers.delete(key);
    };
  }

  watchMembers(changed: (member: MemberInfo) => void): Unwatch {
    this.#memberWatchers.add(changed);
    return () => void this.#memberWatchers.delete(changed);
  }

  async ready(): Promise<void> {
    if (this.#member?.isSynced !== true) await this.#wait(Promise.withResolvers());
  }

  /** Does nothing, because the member's owner shuts it down. A node keeps gossiping after `node.vine` has ended. */
  end(): Promise<void> {
    return Promise.resolve();
  }

  /**
   * Runs a quorum call once the member has completed its initial state sync, deducting the wait from the timeout.
   * Before the sync, the member knows too few peers to choose a key's replicas.
   */
  async #whenSynced<T>(key: string, quorum: Quorum, call: (member: Member, rest: Quorum) => Promise<T>): Promise<T> {
    if (this.#member?.isSynced) return call(this.#member, quorum);
    const { timeoutMs } = quorum;
    const synced = Promise.withResolvers<number>();
    const late = `no quorum for ${describeValue(key)}: this member did not sync with the group within ${timeoutMs} ms; await ready() first`;
    const timer = this.#timers.after(timeoutMs, () => synced.reject(new KeyvalError('KV_NO_QUORUM', late)));
    const waitedMs = await this.#wait(synced).finally(() => timer.cancel());
    return call(this.#member as Member, { ...quorum, timeoutMs: Math.max(1, timeoutMs - waitedMs) });
  }

  #wait({ promise, resolve, reject }: PromiseWithResolvers<number>): Promise<number> {
    if (this.#failure !== null) return Promise.reject(this.#failure);
    const waiter = { waitedMs: 0, resolve, reject };
    this.#waiters.add(waiter);
    this.#pollSoon();
    return promise.finally(() => this.#waiters.delete(waiter));
  }

  #pollSoon(): void {
    this.#poll ??= this.#timers.after(SYNC_POLL_MS, () => {
      this.#poll = null;
      for (const waiter of this.#waiters) {
        waiter.waitedMs += SYNC_POLL_MS;
        if (this.#member?.isSynced) waiter.resolve(waiter.waitedMs);
        else this.#pollSoon();
      }
    });
  }
}
