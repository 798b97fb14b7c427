/**
 * Anti-entropy over one connection (V13, V15, V17). Both sides take the same steps: clocks, meeting, the lists of members if
 * they differ, and if the maps differ: digests, batches of unseen entries, and which values each still has. Last, a receipt.
 */
import { type Entry, sizeOf } from './map/entry.ts';
import type { Slot } from './map/snapshot.ts';
import { ADDRESS_BYTES_MAX, type Member } from './members/member.ts';
import type { Parts } from './parts.ts';
import { BATCH, CLOCK, DIGESTS, HASHES, MEETING, MEMBERS, type Meeting, RECEIPT, WRITERS } from './wire/messages.ts';
import { type Stream, streamFailed } from './wire/stream.ts';

const AT_ONCE = 2;
/** Together: 10 MiB a second. */
const BATCH_BYTES = 256 * 1024;
const BATCH_PAUSE_MS = 25;
/** Of an entry's fixed fields. */
const ENTRY_BYTES = 34;
/** So many entries of one exchange go on as news; the rest by further exchanges. */
const NEWS_MAX = 256;

/** Of a whole exchange: whether the other side keeps all that it was sent. It does not if it is ending, or full. */
export type Outcome = 'kept' | 'unkept' | 'failed';

export class Exchanges {
  /** A whole exchange has brought what the cluster knew before this member started (V20). */
  isSynced = false;
  readonly #parts: Parts;
  #running = 0;

  constructor(parts: Parts) {
    this.#parts = parts;
  }

  get isBusy(): boolean {
    return this.#running >= AT_ONCE;
  }

  async with(member: Member): Promise<Outcome> {
    const stream = await this.#parts.streams.toMember(member, 'exchange').catch(streamFailed);
    return stream === null ? 'failed' : this.run(stream);
  }

  /** As caller or callee; closes the connection. */
  async run(stream: Stream): Promise<Outcome> {
    try {
      await this.#agreeOnTime(stream);
      const outcome = await this.#meet(stream);
      void stream.end();
      return outcome;
    } catch (error) {
      stream.close();
      return streamFailed(error) ?? 'failed';
    }
  }

  /** The callee decides, and answers with a time that is settled. */
  async #agreeOnTime(stream: Stream): Promise<void> {
    const { context, time, map, members } = this.#parts;
    const tell = (): void => stream.send(CLOCK, { timeMs: time.nowMs, upMs: time.upMs, isSettled: time.isSettled });
    const askedMs = context.nowMs;
    if (stream.calledAt !== null) tell();
    const theirs = await stream.receive(CLOCK);
    if (!time.isSettled) {
      const follows = theirs.isSettled || theirs.upMs > time.upMs;
      map.shiftStamps(time.settle(follows ? theirs.timeMs : time.nowMs, context.nowMs - askedMs));
      members.self.startedMs = Math.max(0, time.nowMs - time.upMs);
    }
    if (stream.calledAt === null) tell();
  }

  async #meet(stream: Stream): Promise<Outcome> {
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
      // What a newcomer learns from the cluster is news to nobody.
      const spreads = members.live.length > 0 && (mine.isSynced || calledAt === null);
      for (const record of theirs.records) members.merge(record);
      if (calledAt !== null) members.get(id)?.answeredAs(id, calledAt);
      if (theirs.calledAt !== null) members.reachedAt(theirs.calledAt);
      if (mine.memberSum !== theirs.memberSum) {
        members.mergeList(
          await stream.swap(
            MEMBERS,
            members.all().map((member) => member.record(context.nowMs)),
          ),
          spreads,
        );
      }
      const differs = mine.mapSum !== theirs.mapSum || mine.vectorSum !== theirs.vectorSum;
      if (differs && (mine.isBusy || theirs.isBusy)) return 'failed';
      const hasAll = !differs || (await this.#evenOut(stream, spreads));
      this.isSynced ||= hasAll && (theirs.isSynced || this.#beginsCluster(id));
      context.counts.exchanges += 1;
      return (await stream.swap(RECEIPT, hasAll && !this.#parts.isEnding)) ? 'kept' : 'unkept';
    } finally {
      if (!mine.isBusy) this.#running -= 1;
    }
  }

  /**
   * Two newcomers learn nothing from each other. But where all are new the oldest has missed nothing, unless the join
   * addresses name as many more that nobody has reached.
   */
  #beginsCluster(id: number): boolean {
    const { self, live } = this.#parts.members;
    const oldest = live.reduce((best, member) => (member.isOlderThan(best) ? member : best), self);
    return (oldest === self || oldest.id === id) && this.#parts.joiner.missing <= live.length;
  }

  /** False: this member has refused some entry. */
  async #evenOut(stream: Stream, spreads: boolean): Promise<boolean> {
    const { map, members } = this.#parts;
    const before = map.snapshot();
    const theirs = await stream.swap(DIGESTS, before.digests());
    const refused = await this.#swapEntries(stream, before.unseenBy(theirs), spreads ? NEWS_MAX : 0);
    const after = map.snapshot();
    const differing = after.differingFrom(theirs);
    const asked = await stream.swap(
      WRITERS,
      differing.map(({ writer }) => writer),
    );
    const held = await stream.swap(HASHES, before.hashesOf(asked));
    const teller = members.get(stream.id)?.name ?? '';
    for (const entry of after.droppedBy(differing, held)) if (!refused.has(entry.key)) map.drop(entry, teller);
    if (refused.size === 0) map.catchUp(theirs);
    return refused.size === 0;
  }

  /** Returns the keys whose entries this member has refused. */
  async #swapEntries(stream: Stream, unseen: readonly Slot[], newsMax: number): Promise<Set<string>> {
    const { context, map, news } = this.#parts;
    const refused = new Set<string>();
    for (let at = 0, taken = 0; ; await context.sleep(BATCH_PAUSE_MS)) {
      const entries: Entry[] = [];
      for (let room = BATCH_BYTES; at < unseen.length; at += 1) {
        const entry = map.entryOf(unseen[at] as Slot);
        room -= ENTRY_BYTES + entry.origin.length + sizeOf(entry);
        if (room < 0) break;
        entries.push(entry);
      }
      const theirs = await stream.swap(BATCH, { entries, isLast: at === unseen.length });
      for (const entry of theirs.entries) {
        const outcome = map.take(entry);
        if (outcome === 'refused') refused.add(entry.key);
        if (outcome === 'taken' && taken++ < newsMax) news.spread(entry.key);
      }
      if (theirs.isLast && at === unseen.length) return refused;
    }
  }
}
