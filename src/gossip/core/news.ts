/**
 * Broadcasts membership changes and writes ("news") over UDP. Each change goes to three members almost immediately and
 * is then retransmitted every 200 ms (V16). Changes that overflow the queue spread through full state syncs instead.
 */
import { MEMBERS_MAX } from './limits.ts';
import type { Entry } from './map/entry.ts';
import type { Member } from './members/member.ts';
import type { Parts } from './parts.ts';
import { PAYLOAD_BYTES_MAX } from './wire/datagrams.ts';
import { concatBytes, encode } from './wire/fields.ts';
import { MESSAGE } from './wire/messages.ts';

const FANOUT = 3;
const FIRST_MS = 10;
const REPEAT_MS = 200;
/** The approximate number of datagrams sent to one member per round, low enough to fit its socket receive buffer. */
const DATAGRAMS_MAX = 16;
const STALE_MS = 10_000;
/**
 * Once this many membership changes are being retransmitted, further ones wait for the next retransmission round.
 * Sending each one immediately would cost up to 300 datagrams per second.
 */
const MEMBER_BACKLOG_MAX = 16;

interface Item {
  readonly addedMs: number;
  /**
   * The encoded message, or null until it is first sent. Encoding late means that only the latest of several rapid
   * writes to a key is encoded.
   */
  bytes: Uint8Array | null;
  sent: number;
}

/** What a broadcast is about: a member whose state changed, or a key that was written. */
type Subject = Member | string;

/**
 * The pending broadcasts that are sent when one timer fires. Membership changes go first, so that a flood of writes
 * cannot delay a member's refutation of a suspicion.
 */
class Round {
  readonly members = new Map<Subject, Item>();
  readonly keys = new Map<Subject, Item>();
  isScheduled = false;

  of(subject: Subject): Map<Subject, Item> {
    return typeof subject === 'string' ? this.keys : this.members;
  }
}

export class News {
  readonly #parts: Parts;
  readonly #first = new Round();
  readonly #repeats = new Round();

  constructor(parts: Parts) {
    this.#parts = parts;
  }

  /** Queues a broadcast of a member's or key's current state, replacing any earlier broadcast about it. */
  spread(subject: Subject): void {
    const { context, members } = this.#parts;
    if (members.live.length === 0) return;
    this.#repeats.of(subject).delete(subject);
    const waits =
      typeof subject !== 'string' && subject !== members.self && this.#repeats.members.size >= MEMBER_BACKLOG_MAX;
    this.#queue(waits ? this.#repeats : this.#first, subject, { addedMs: context.nowMs, bytes: null, sent: 0 });
  }

  /** Immediately sends the broadcasts that are waiting for their first transmission. */
  flush(): void {
    this.#send(this.#first);
  }

  #queue(round: Round, subject: Subject, item: Item): void {
    const items = round.of(subject);
    if (items.size < MEMBERS_MAX || items.has(subject)) items.set(subject, item);
    this.#schedule(round);
  }

  #schedule(round: Round): void {
    if (round.isScheduled || round.members.size + round.keys.size === 0) return;
    round.isScheduled = true;
    this.#parts.context.after(round === this.#first ? FIRST_MS : REPEAT_MS, () => {
      round.isScheduled = false;
      this.#send(round);
      this.#schedule(round);
    });
  }

  #send(round: Round): void {
    const { members, datagrams } = this.#parts;
    const sendsMax = Math.max(8, 4 * Math.ceil(Math.log10(members.live.length + 2)));
    const due = this.#takeDue(round);
    const targets = this.#targets(round);
    for (const target of targets) {
      const items = [...due.values()].filter(({ sent }) => sent < sendsMax);
      for (const item of items) item.sent += 1;
      for (const payload of packMessages(items.map(({ bytes }) => bytes as Uint8Array)))
        datagrams.send(target, payload);
    }
    for (const [subject, item] of due)
      if (targets.length > 0 && item.sent < sendsMax) this.#queue(this.#repeats, subject, item);
  }

  /**
   * Picks the recipients of a round. Retransmissions always include this member's successor on the ring of member IDs,
   * so every member is covered. With random recipients alone, one change in fifteen misses some member (measured with
   * 99 members and 10 % packet loss).
   */
  #targets(round: Round): Member[] {
    const { context, members } = this.#parts;
    const drawn = context.sample(members.live, FANOUT);
    const neighbour = round === this.#repeats ? members.neighbour : undefined;
    return neighbour === undefined ? drawn : [...new Set([neighbour, ...drawn])].slice(0, FANOUT);
  }

  #takeDue(round: Round): Map<Subject, Item> {
    const { nowMs } = this.#parts.context;
    const due = new Map<Subject, Item>();
    let freeBytes = DATAGRAMS_MAX * PAYLOAD_BYTES_MAX;
    for (const items of [round.members, round.keys]) {
      for (const [subject, item] of items) {
        if (freeBytes <= 0) return due;
        items.delete(subject);
        if (nowMs - item.addedMs > STALE_MS) continue;
        item.bytes ??= this.#encode(subject);
        if (item.bytes === null) continue;
        freeBytes -= item.bytes.length;
        due.set(subject, item);
      }
    }
    return due;
  }

  #encode(subject: Subject): Uint8Array | null {
    const { context, map } = this.#parts;
    if (typeof subject !== 'string') return encode(MESSAGE, { kind: 'member', record: subject.record(context.nowMs) });
    const entry = map.get(subject);
    return entry && entryOrNotice(entry);
  }
}

function entryOrNotice(entry: Entry): Uint8Array {
  const complete = (entry.value?.length ?? 0) < PAYLOAD_BYTES_MAX ? encode(MESSAGE, { kind: 'entry', entry }) : null;
  return complete !== null && complete.length <= PAYLOAD_BYTES_MAX
    ? complete
    : encode(MESSAGE, { kind: 'notice', write: entry });
}

function packMessages(messages: readonly Uint8Array[]): Uint8Array[] {
  const payloads: Uint8Array[][] = [];
  let freeBytes = 0;
  for (const message of messages) {
    if (message.length > freeBytes) {
      payloads.push([]);
      freeBytes = PAYLOAD_BYTES_MAX;
    }
    payloads.at(-1)?.push(message);
    freeBytes -= message.length;
  }
  return payloads.map(concatBytes);
}
