/**
 * Checks the updates of one watch, including after it resumes from a cursor (C8 to C14). A watch first lists the
 * existing keys. Its events must then be exactly the committed changes of each partition, until it reports a reset and
 * lists the keys again.
 */

import { Cursor } from '../../../src/client/watch/cursor.ts';
import type { ResetReason, WatchEvent, WatchUpdate } from '../../../src/client/watch/updates.ts';
import { INLINE_VALUE_BYTES_MAX } from '../../../src/protocol/limits.ts';
import { RunPart } from '../scenario/run-part.ts';
import type { Workload } from '../scenario/workload.ts';
import type { FeedObserver } from './feed-observer.ts';
import { ALL_KEYS, EPHEMERAL_KEYS } from './keys.ts';
import { formatRevision, formatValue, type Ledger, type PartitionLedger, type Value, type Version } from './ledger.ts';

export type Event = WatchEvent<string>;
export type Range = { readonly key: string } | { readonly prefix: string };

const RESET_COUNTERS = { start: 'watchStarts', lagged: 'laggedResets', 'data-loss': 'dataLossResets' } as const;

/** The set of keys that a watch or a mirror (a client's live copy of a key range) covers, and their partitions. */
export class Scope {
  readonly range: Range;
  readonly keys: readonly string[];
  readonly partitions: readonly PartitionLedger[];
  readonly hasValues: boolean;
  readonly #ledger: Ledger;
  /** The size above which an event has no value. A mirror has no such limit. */
  readonly #valueBytesMax: number;

  constructor(ledger: Ledger, range: Range, hasValues: boolean, valueBytesMax: number = INLINE_VALUE_BYTES_MAX) {
    this.#valueBytesMax = valueBytesMax;
    this.range = range;
    this.#ledger = ledger;
    this.hasValues = hasValues;
    this.keys = ALL_KEYS.filter((key) => ('key' in range ? key === range.key : key.startsWith(range.prefix)));
    const isSpread = 'prefix' in range && !range.prefix.includes('}');
    this.partitions = isSpread ? ledger.partitions : [ledger.of(this.keys[0] as string)];
  }

  get name(): string {
    return 'key' in this.range ? this.range.key : this.range.prefix;
  }

  /** Returns whether `event` is the put event that wrote `value`. Also returns true if both are undefined. */
  shows(event: Event | undefined, value: Value | undefined): boolean {
    if (event === undefined || value === undefined) return event === value;
    const size = this.hasValues ? value.text.length : null;
    if (event.type !== 'put' || event.revision !== value.revision || event.size !== size) return false;
    if (size !== null && size > this.#valueBytesMax) return event.error?.code === 'KV_TOO_LARGE';
    return event.error === undefined && event.value === (size === null ? null : value.text);
  }

  /**
   * Returns whether `state`, the keys as the watcher sees them, equals the given committed state of `partition`. Only
   * the watched keys of that partition are compared.
   */
  matches(state: ReadonlyMap<string, Event>, partition: PartitionLedger, { keys }: Version): boolean {
    return this.keys.every((key) => this.#ledger.of(key) !== partition || this.shows(state.get(key), keys.get(key)));
  }

  changesOf({ changed }: Version): string[] {
    return changed.filter((key) => this.keys.includes(key));
  }
}

export function applyEvents(state: Map<string, Event>, events: readonly Event[]): void {
  for (const event of events) {
    if (event.type === 'put') state.set(event.key, event);
    else state.delete(event.key);
  }
}

export class WatchModel extends RunPart {
  readonly scope: Scope;
  /** The cursor of the last update that the watcher received, from which a new watch resumes. */
  cursor: string | undefined;
  readonly #ledger: Ledger;
  readonly #feeds: FeedObserver;
  readonly #state: Map<string, Event> = new Map();
  /**
   * For each partition, the index of the last committed state that the watch has delivered. While the watch is still
   * listing the existing keys, it is the index of the oldest state that the listing may show.
   */
  #positions: number[] = [];
  /** For each key, the revision of its last event. Cleared when the watch starts over and lists the keys again. */
  readonly #revisions: Map<string, bigint> = new Map();
  #phase: 'new' | 'listing' | 'following' = 'new';
  #isSynced = false;

  constructor(load: Workload, ledger: Ledger, feeds: FeedObserver, scope: Scope) {
    super(load);
    this.#ledger = ledger;
    this.#feeds = feeds;
    this.scope = scope;
  }

  /**
   * Call this before each watch starts. If an earlier watch has set `this.cursor`, the new one is expected to resume
   * from there.
   */
  onOpen(): void {
    this.#isSynced = false;
    if (this.#phase === 'following') return this.counters.count('watchesResumed');
    this.#phase = 'new';
    this.#positions = this.#ledger.indexes();
  }

  /** True if the watch has delivered the keys that existed at its start, and every change committed since then. */
  get isCurrent(): boolean {
    return this.#isSynced && this.scope.partitions.every((partition) => this.#nextOf(partition) < 0);
  }

  onUpdate(update: WatchUpdate<string>): void {
    this.cursor = update.cursor;
    if (update.type !== 'changes') this.#isSynced = update.type === 'synced';
    if (update.type === 'reset') this.#onReset(update.reason);
    else if (update.type === 'stale') this.counters.count('staleWatches');
    else if (this.#phase === 'new') this.#fail('C14: no reset', `started with '${update.type}'`);
    else if (update.type === 'changes') this.#onEvents(update.events);
    else if (this.#phase === 'listing') this.#onListed(update.cursor);
  }

  #onReset(reason: ResetReason): void {
    this.counters.count(RESET_COUNTERS[reason]);
    const hasCause =
      reason === 'start' ? this.#phase === 'new' : this.scope.partitions.some((one) => this.#explains(one, reason));
    if (!hasCause) this.#fail('C9: reset without a cause', `was reset with '${reason}' while ${this.#phase}`);
    // Record from which committed state the watch lists the keys again. A new watch (reason `start`) chose that state
    // before it emitted this `reset` event, so for it, keep the earlier positions that `onOpen` recorded.
    if (reason !== 'start') this.#positions = this.#ledger.indexes();
    this.#phase = 'listing';
    this.#state.clear();
    this.#revisions.clear();
  }

  /**
   * Returns whether the watch had a valid reason to start over: the partition lost data, or discarded unread changes.
   */
  #explains(partition: PartitionLedger, reason: 'lagged' | 'data-loss'): boolean {
    const { id, versions } = partition;
    const position = this.#positions[id] as number;
    if (reason === 'data-loss') return partition.find(position + 1, ({ isRestart }) => isRestart) >= 0;
    if ((this.#feeds.droppedAt[id] as bigint) > (versions[position] as Version).revision) return true;
    const missed = versions[partition.find(position + 1, (version) => this.scope.changesOf(version).length > 0)];
    return missed !== undefined && missed.revision <= (this.#feeds.evictedUpTo[id] as bigint);
  }

  /**
   * Checks the existing keys that the watch listed at its start. They must equal the committed state at the cursor
   * `text`, and must include every change that was committed before the watch started or was reset.
   */
  #onListed(text: string): void {
    const { scope } = this;
    const cursor = Cursor.parse(text, { isPrefix: 'prefix' in scope.range, bytes: Buffer.from(scope.name) });
    this.#phase = 'following';
    for (const [at, partition] of scope.partitions.entries()) {
      const earliest = this.#positions[partition.id] as number;
      const index = partition.indexAt(cursor.revision(at));
      const version = partition.versions[index] as Version;
      this.#positions[partition.id] = index;
      const next = this.#nextOf(partition);
      if (scope.matches(this.#state, partition, version) && (next < 0 || next > earliest)) continue;
      const expected = `partition ${partition.id} had ${formatValue(version.keys)} at ${formatRevision(version.revision)}`;
      this.#fail('C14: wrong listing', `was synced with ${formatValue(this.#state)}, but ${expected}`);
    }
  }

  /**
   * Returns the position in the partition's history of the next change or restart that the watch must report, or -1.
   */
  #nextOf(partition: PartitionLedger): number {
    const from = (this.#positions[partition.id] as number) + 1;
    return partition.find(from, (version) => version.isRestart || this.scope.changesOf(version).length > 0);
  }

  #onEvents(events: readonly Event[]): void {
    this.counters.count('watchEvents', events.length);
    for (const event of events) {
      const { key, revision } = event;
      if (!this.scope.keys.includes(key) || revision <= (this.#revisions.get(key) ?? 0n))
        return this.#fail('C14: unexpected event', `got ${formatValue(event)}, which is out of range or out of order`);
      this.#revisions.set(key, revision);
      this.world.note(Number(BigInt.asIntN(32, revision)));
      this.#checkSettled(event);
    }
    applyEvents(this.#state, events);
    if (this.#phase !== 'following') return;
    for (const partition of this.scope.partitions) {
      const own = events.filter(({ key }) => this.#ledger.of(key) === partition);
      while (own.length > 0) this.#takeBatch(partition, own);
    }
  }

  /**
   * Checks that in write-through mode a change is stored before a watch reports it (C13). Ephemeral keys are exempt,
   * and so are partitions that have restarted since the change.
   */
  #checkSettled({ key, revision }: Event): void {
    if (EPHEMERAL_KEYS.includes(key)) return;
    const partition = this.#ledger.of(key);
    if (partition.find(partition.indexAt(revision) + 1, ({ isRestart }) => isRestart) < 0)
      this.load.recorder.onRevision?.(key, revision);
  }

  /** Removes the events of the partition's next commit from the start of `events`, and checks them. */
  #takeBatch(partition: PartitionLedger, events: Event[]): void {
    const index = this.#nextOf(partition);
    const version = partition.versions[index];
    const keys = version === undefined ? [] : this.scope.changesOf(version);
    const batch = events.splice(0, keys.length || events.length);
    const previous = partition.versions[index - 1] as Version;
    const isDelivered = (key: string): boolean =>
      batch.some((event) => event.key === key && this.#isChange(event, version as Version, previous));
    if (version === undefined || keys.length === 0 || !keys.every(isDelivered)) {
      const text = `got ${formatValue(batch)}, but the next version of partition ${partition.id} is ${formatValue(version ?? null)}`;
      return this.#fail('C8: wrong events', text);
    }
    const last = partition.versions[this.#positions[partition.id] as number] as Version;
    if (version.revision >> 32n > last.revision >> 32n) this.counters.count('failoversResumed');
    this.#positions[partition.id] = index;
  }

  #isChange(event: Event, { keys, revision, cause }: Version, previous: Version): boolean {
    const value = keys.get(event.key);
    if (value !== undefined) return event.cause === 'write' && this.scope.shows(event, value);
    const removal = previous.keys.get(event.key)?.isEphemeral ? 'release' : 'delete';
    return event.type === 'delete' && event.revision === revision && event.cause === (cause ?? removal);
  }

  #fail(rule: string, text: string): void {
    this.world.fail(rule, `the watch of '${this.scope.name}' ${text}`);
  }
}
