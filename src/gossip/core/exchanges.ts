/**
 * Runs exchanges: anti-entropy sessions in which two members reconcile their full state over one TCP connection (V13,
 * V15, V17). Both sides send each of these messages, in order:
 *
 *   1. A clock reading, so that a new member can adopt the cluster time.
 *   2. A summary with the checksums of the member table and the map.
 *   3. The member list, if the member checksums differ.
 *   4. If the maps differ: per-writer digests, batches of the entries that the peer has not seen, and the hashes of
 *      the values that the sender still holds, from which the peer infers deletions.
 *   5. A receipt that confirms whether everything was stored.
 */

import { type Entry, sizeOf } from './map/entry.ts';
import type { Slot } from './map/snapshot.ts';
import { ADDRESS_BYTES_MAX, type Member } from './members/member.ts';
import type { Parts } from './parts.ts';
import {
  BATCH,
  type Checksums,
  CLOCK,
  DIGESTS,
  HASHES,
  MEETING,
  MEMBERS,
  type Meeting,
  RECEIPT,
  WRITERS,
} from './wire/messages.ts';
import { ignoreStreamError, type Stream } from './wire/stream.ts';

const CONCURRENCY_MAX = 2;
/** The maximum size of a batch of entries. With the pause between batches, this limits an exchange to 10 MiB/s. */
const BATCH_BYTES = 256 * 1024;
const BATCH_PAUSE_MS = 25;
/** The encoded size of an entry's fixed-length fields, in bytes. */
const ENTRY_BYTES = 34;
/** How many entries received in one exchange are rebroadcast by UDP. The rest spread through later exchanges. */
const BROADCASTS_MAX = 256;

/**
 * The result of an exchange. `stored`: the peer stored everything it was sent. `not-stored`: the exchange completed, but
 * the peer is shutting down or rejected some entries. `failed`: the exchange did not complete.
 */
export type Outcome = 'stored' | 'not-stored' | 'failed';

export class Exchanges {
  /** True once a complete exchange has delivered the state that the cluster had before this member started (V20). */
  isSynced = false;
  readonly #parts: Parts;
  #running = 0;

  constructor(parts: Parts) {
    this.#parts = parts;
  }

  get isBusy(): boolean {
    return this.#running >= CONCURRENCY_MAX;
  }

  async runWith(member: Member): Promise<Outcome> {
    const stream = await this.#parts.streams.toMember(member, 'exchange').catch(ignoreStreamError);
    return stream === null ? 'failed' : this.run(stream);
  }

  /** Runs an exchange on an open connection, as either the initiator or the acceptor, and then closes it. */
  async run(stream: Stream): Promise<Outcome> {
    try {
      await this.#agreeOnTime(stream);
      const outcome = await this.#syncState(stream);
      void stream.end();
      return outcome;
    } catch (error) {
      stream.close();
      return ignoreStreamError(error) ?? 'failed';
    }
  }

  /**
   * Swaps clock readings. A member that has never synced its clock adopts the peer's time if the peer has synced or has
   * been running longer. The accepting side decides first, so the time in its reply is already final.
   */
  async #agreeOnTime(stream: Stream): Promise<void> {
    const { context, time, map, members } = this.#parts;
    const sendClock = (): void =>
      stream.send(CLOCK, { timeMs: time.nowMs, upMs: time.upMs, isSettled: time.isSettled });
    const requestedMs = context.nowMs;
    if (stream.calledAt !== null) sendClock();
    const theirs = await stream.receive(CLOCK);
    if (!time.isSettled) {
      const follows = theirs.isSettled || theirs.upMs > time.upMs;
      map.shiftStamps(time.settle(follows ? theirs.timeMs : time.nowMs, context.nowMs - requestedMs));
      members.self.startedMs = Math.max(0, time.nowMs - time.upMs);
    }
    if (stream.calledAt === null) sendClock();
  }

  async #syncState(stream: Stream): Promise<Outcome> {
    const { context, members, map } = this.#parts;
    const { id, calledAt } = stream;
    const mine: Meeting = {
      records: members.recordsFor(id),
      calledAt: calledAt !== null && calledAt.length <= ADDRESS_BYTES_MAX ? calledAt : null,
      mapSum: map.sum,
      memberSum: members.sum,
      vectorSum: map.vector.sum,
      isSynced: this.isSynced,
      isBusy: this.isBusy,
    };
    if (!mine.isBusy) this.#running += 1;
    try {
      const theirs = await stream.swap(MEETING, mine);
      // Do not rebroadcast the state that a joining member downloads, because the other members already have it.
      const spreads = members.live.length > 0 && (mine.isSynced || calledAt === null);
      for (const record of theirs.records) members.merge(record);
      if (calledAt !== null) members.get(id)?.recordReply(id, calledAt);
      if (theirs.calledAt !== null) members.reachedAt(theirs.calledAt);
      if (mine.memberSum !== theirs.memberSum) {
        const records = members.all().map((member) => member.record(context.nowMs));
        members.mergeList(await stream.swap(MEMBERS, records), spreads);
      }
      const differs = mine.mapSum !== theirs.mapSum || mine.vectorSum !== theirs.vectorSum;
      if (differs && (mine.isBusy || theirs.isBusy)) return 'failed';
      const hasAll = !differs || (await this.#reconcileMap(stream, spreads));
      this.isSynced ||= hasAll && (theirs.isSynced || this.#canBootstrapWith(id));
      context.counts.exchanges += 1;
      return (await stream.swap(RECEIPT, hasAll && !this.#parts.isEnding)) ? 'stored' : 'not-stored';
    } finally {
      if (!mine.isBusy) this.#running -= 1;
    }
  }

  /**
   * Returns true if an exchange with the unsynced peer `id` counts as an initial sync. Normally it does not, because
   * neither side has the cluster's state. But if all members are new, the oldest one has missed nothing, so this holds
   * when either side is the oldest. The exception is when unreached join addresses outnumber the live peers, since an
   * established cluster may be running at those addresses.
   */
  #canBootstrapWith(id: number): boolean {
    const { self, live } = this.#parts.members;
    const oldest = live.reduce((best, member) => (member.isOlderThan(best) ? member : best), self);
    return (oldest === self || oldest.id === id) && this.#parts.joiner.missing <= live.length;
  }

  /** Reconciles the local map with the peer's. Returns false if this member rejected any of the peer's entries. */
  async #reconcileMap(stream: Stream, spreads: boolean): Promise<boolean> {
    const { map, members } = this.#parts;
    const before = map.snapshot();
    const theirs = await stream.swap(DIGESTS, before.digests());
    const rejected = await this.#swapEntries(stream, before.unseenBy(theirs), spreads ? BROADCASTS_MAX : 0);
    const after = map.snapshot();
    const differing = after.differingFrom(theirs);
    const writers = differing.map(({ writer }) => writer);
    const requested = await stream.swap(WRITERS, writers);
    const held = await stream.swap(HASHES, before.hashesOf(requested));
    const peerName = members.get(stream.id)?.name ?? '';
    for (const entry of after.droppedBy(differing, held)) if (!rejected.has(entry.key)) map.drop(entry, peerName);
    if (rejected.size === 0) map.mergeVector(theirs);
    return rejected.size === 0;
  }

  /** Sends `unseen` in batches while applying the peer's batches. Returns the keys of the entries rejected locally. */
  async #swapEntries(stream: Stream, unseen: readonly Slot[], broadcastsMax: number): Promise<Set<string>> {
    const { context, map, news } = this.#parts;
    const rejected = new Set<string>();
    for (let at = 0, taken = 0; ; await context.sleep(BATCH_PAUSE_MS)) {
      const entries: Entry[] = [];
      for (let freeBytes = BATCH_BYTES; at < unseen.length; at += 1) {
        const entry = map.entryOf(unseen[at] as Slot);
        freeBytes -= ENTRY_BYTES + entry.origin.length + sizeOf(entry);
        if (freeBytes < 0) break;
        entries.push(entry);
      }
      const theirs = await stream.swap(BATCH, { entries, isLast: at === unseen.length });
      for (const entry of theirs.entries) {
        const outcome = map.applyRemote(entry);
        if (outcome === 'refused') rejected.add(entry.key);
        if (outcome === 'taken' && taken++ < broadcastsMax) news.spread(entry.key);
      }
      if (theirs.isLast && at === unseen.length) return rejected;
    }
  }
}

const INTERVAL_MS = 30_000;
const UNSYNCED_INTERVAL_MS = 500;
/** How long checksums must differ before an exchange starts. Just under two probe intervals, to allow for jitter. */
const MISMATCH_GRACE_MS = 1900;
const CALLS_MAX = 2;

/**
 * Decides when this member starts an exchange (a full state sync with one peer over TCP): frequently until its first
 * sync succeeds, whenever probe replies keep showing different checksums, and otherwise every 30 s (V17).
 */
export class ExchangeSchedule {
  readonly #parts: Parts;
  /**
   * For each checksum, the monotonic time since which every probe reply has shown a mismatch. Infinity if the checksums
   * match, or if an update has arrived since that could explain the mismatch.
   */
  readonly #mismatchSinceMs: Record<keyof Checksums, number> = { mapSum: Infinity, memberSum: Infinity };
  readonly #calls = new Set<Member>();
  /** The checksums that last triggered an exchange, and when. The same mismatch triggers at most one every 30 s. */
  #lastAttempt = { sums: '', atMs: 0 };
  #lastMs: number;
  #pauseMs = UNSYNCED_INTERVAL_MS;

  constructor(parts: Parts) {
    this.#parts = parts;
    this.#lastMs = parts.context.nowMs;
  }

  tick(): void {
    const { context, members, exchanges } = this.#parts;
    if (members.live.length === 0) this.#lastMs = context.nowMs;
    if (context.nowMs - this.#lastMs < (exchanges.isSynced ? INTERVAL_MS : this.#pauseMs)) return;
    // Add jitter so that members that started together do not all sync at the same time.
    this.#lastMs = context.nowMs - (exchanges.isSynced ? context.randomBelow(INTERVAL_MS / 10) : 0);
    this.#pauseMs = Math.min(INTERVAL_MS, 1.2 * this.#pauseMs);
    for (const member of context.sample(members.live, 1)) void this.#startExchange(member);
  }

  onUpdateReceived(of: keyof Checksums): void {
    this.#mismatchSinceMs[of] = Infinity;
  }

  /**
   * Compares the checksums in a probe reply with the local ones, and starts an exchange if the mismatch persists.
   * @param isUrgent True if UDP to the peer is blocked. No datagram will fix the mismatch, so there is no wait (V7).
   */
  compare(member: Member, theirs: Checksums, isUrgent: boolean): void {
    const { context, map, members } = this.#parts;
    const { nowMs } = context;
    const mismatchSinceMs = this.#mismatchSinceMs;
    mismatchSinceMs.mapSum = theirs.mapSum === map.sum ? Infinity : Math.min(mismatchSinceMs.mapSum, nowMs);
    mismatchSinceMs.memberSum =
      theirs.memberSum === members.sum ? Infinity : Math.min(mismatchSinceMs.memberSum, nowMs);
    if (nowMs - Math.min(mismatchSinceMs.mapSum, mismatchSinceMs.memberSum) < (isUrgent ? 0 : MISMATCH_GRACE_MS))
      return;
    const sums = [map.sum, members.sum, theirs.mapSum, theirs.memberSum].join();
    if (sums === this.#lastAttempt.sums && nowMs - this.#lastAttempt.atMs < INTERVAL_MS) return;
    void this.#startExchange(member).then((hasRun) => {
      if (hasRun) this.#lastAttempt = { sums, atMs: nowMs };
    });
  }

  async #startExchange(member: Member): Promise<boolean> {
    const { exchanges } = this.#parts;
    if (exchanges.isBusy || this.#calls.size >= CALLS_MAX || this.#calls.has(member)) return false;
    this.#calls.add(member);
    const hasRun = (await exchanges.runWith(member)) !== 'failed';
    this.#calls.delete(member);
    return hasRun;
  }
}
