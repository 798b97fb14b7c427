/**
 * Checks the updates of one pub/sub subscription, including after it resumes from a cursor (C31). It must deliver
 * exactly the committed messages of each partition, unless it reports a gap. It may report a gap only if a partition
 * has lost data or a node has discarded buffered messages.
 */

import { Cursor } from '../../../src/client/watch/cursor.ts';
import type { ChannelMessage, SubscriptionUpdate } from '../../../src/client/watch/subscription.ts';
import { RunPart } from '../scenario/run-part.ts';
import type { Workload } from '../scenario/workload.ts';
import type { FeedObserver } from './feed-observer.ts';
import { formatValue, type Ledger } from './ledger.ts';
import type { LoggedMessage, MessageLog } from './message-log.ts';
import type { Scope } from './watch-model.ts';

export class SubscriptionModel extends RunPart {
  /** The channels that the subscription covers. The simulation uses the same names for channels and for keys. */
  readonly scope: Scope;
  /** The cursor of the last update that the subscriber received, from which a new subscription resumes. */
  cursor: string | undefined;
  readonly #ledger: Ledger;
  readonly #feeds: FeedObserver;
  readonly #log: MessageLog;
  /** For each partition, the index in the message log of the first message that may still be delivered. */
  #positions: number[] = [];
  /** For each partition, the revision up to which the subscription has received or skipped all messages. */
  readonly #revisions: bigint[] = [];
  #isLive = false;

  constructor(load: Workload, ledger: Ledger, feeds: FeedObserver, log: MessageLog, scope: Scope) {
    super(load);
    this.#ledger = ledger;
    this.#feeds = feeds;
    this.#log = log;
    this.scope = scope;
  }

  /**
   * Call this before each `subscribe`. If an earlier subscription has set `this.cursor`, the new one is expected to
   * resume from there.
   */
  onOpening(): void {
    this.#isLive = false;
    if (this.cursor === undefined) this.#positions = this.#log.partitions.map(({ length }) => length);
  }

  onOpened(cursor: string): void {
    if (this.cursor === undefined) this.#skipTo(cursor);
    else if (cursor !== this.cursor) this.#fail('wrong start', 'did not start at its cursor');
    this.cursor = cursor;
    this.#isLive = true;
  }

  /** True if the subscription is open, is not currently interrupted and has received every committed message. */
  get isCurrent(): boolean {
    return this.#isLive && this.scope.partitions.every(({ id }) => this.#nextOf(id, this.#positions[id] ?? 0) < 0);
  }

  onUpdate(update: SubscriptionUpdate<string>): void {
    this.cursor = update.cursor;
    if (update.type === 'message') this.#onMessage(update);
    else if (update.type === 'gap') this.#onGap(update.reason, update.cursor);
    else if (this.#isLive === (update.type === 'live')) this.#fail('wrong status', `was '${update.type}' twice`);
    else this.#isLive = update.type === 'live';
  }

  #messagesOf(id: number): readonly LoggedMessage[] {
    return this.#log.partitions[id] as LoggedMessage[];
  }

  /**
   * Returns the index of the next event that the subscription must report for partition `id`: a message on one of its
   * channels, or a partition restart. Searches the message log from index `from`, and returns -1 if there is none.
   */
  #nextOf(id: number, from: number): number {
    return this.#messagesOf(id).findIndex(
      ({ channel }, index) => index >= from && (channel === null || this.scope.keys.includes(channel)),
    );
  }

  #hasRestarted(id: number): boolean {
    return this.#messagesOf(id).findLastIndex(({ channel }) => channel === null) >= (this.#positions[id] as number);
  }

  #onMessage(message: ChannelMessage<string>): void {
    const { channel, value, revision } = message;
    if (!this.scope.keys.includes(channel)) return this.#fail('wrong message', `got a message on '${channel}'`);
    const { id } = this.#ledger.of(channel);
    const index = this.#nextOf(id, this.#positions[id] as number);
    const expected = this.#messagesOf(id)[index];
    if (expected?.channel !== channel || expected.value !== value || expected.revision !== revision)
      return this.#fail('wrong message', `got ${formatValue(message)} instead of ${formatValue(expected ?? null)}`);
    this.#positions[id] = index + 1;
    this.#revisions[id] = revision;
    this.counters.count('messagesDelivered');
    this.world.note(Number(BigInt.asIntN(32, revision)));
    // In write-through mode, a subscriber may receive a message only after the keys that were written in the same
    // transaction are in the durable store. `onRevision` checks that.
    if (expected.hasWrites && !this.#hasRestarted(id)) this.load.recorder.onRevision?.(channel, revision);
  }

  #onGap(reason: 'lagged' | 'data-loss', cursor: string): void {
    this.counters.count('messageGaps');
    const explains = ({ id }: { id: number }): boolean => {
      if (reason === 'data-loss') return this.#hasRestarted(id);
      if ((this.#feeds.droppedAt[id] as bigint) > (this.#revisions[id] as bigint)) return true;
      const missed = this.#messagesOf(id)[this.#nextOf(id, this.#positions[id] as number)];
      return missed !== undefined && missed.revision <= (this.#feeds.evictedUpTo[id] as bigint);
    };
    if (!this.scope.partitions.some(explains)) this.#fail('gap without a cause', `reported '${reason}'`);
    this.#skipTo(cursor);
  }

  /**
   * Moves the expected position in each partition to the cursor `text`. Fails the run if resuming from that cursor
   * would deliver old messages again.
   */
  #skipTo(text: string): void {
    const { range, name, partitions } = this.scope;
    const cursor = Cursor.parse(text, { isPrefix: 'prefix' in range, isChannel: true, bytes: Buffer.from(name) });
    for (const [at, { id }] of partitions.entries()) {
      const position = this.#messagesOf(id).findLastIndex(({ revision }) => revision <= cursor.revision(at)) + 1;
      const next = this.#nextOf(id, position);
      if (next >= 0 && next < (this.#positions[id] as number))
        this.#fail('wrong start', `went back to ${formatValue(this.#messagesOf(id)[next])}`);
      this.#positions[id] = position;
      this.#revisions[id] = cursor.revision(at);
    }
  }

  #fail(rule: string, text: string): void {
    this.world.fail(`C31: ${rule}`, `the subscription to '${this.scope.name}' ${text}`);
  }
}
