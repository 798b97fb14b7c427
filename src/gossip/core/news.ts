/** Spreads changes by datagram: soon to three members, then again every 200 ms (V16). What finds no room is left to exchanges. */
import { MEMBERS_MAX } from './limits.ts';
import type { Entry } from './map/entry.ts';
import type { Member } from './members/member.ts';
import type { Parts } from './parts.ts';
import { PAYLOAD_BYTES_MAX } from './wire/datagrams.ts';
import { encode, joined } from './wire/fields.ts';
import { MESSAGE } from './wire/messages.ts';

const FANOUT = 3;
const FIRST_MS = 10;
const REPEAT_MS = 200;
/** To one member in one round: well within its socket's buffer. */
const DATAGRAMS_MAX = 16;
const STALE_MS = 10_000;
/** With news of so many members under way, that of others waits for the next repeat: it would cost 300 datagrams a second. */
const CROWDED = 16;

interface Item {
  readonly addedMs: number;
  /** Encoded when it first leaves: of a key that is written in a loop, only the last write is. */
  bytes: Uint8Array | null;
  sent: number;
}

/** A member, or a key. */
type Subject = Member | string;

/** News that waits for the same timer. Members come first, so that no flood of writes holds up a refutation. */
class Round {
  readonly members = new Map<Subject, Item>();
  readonly keys = new Map<Subject, Item>();
  isTimed = false;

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

  /** Its present state is sent. */
  spread(subject: Subject): void {
    const { context, members } = this.#parts;
    if (members.live.length === 0) return;
    this.#repeats.of(subject).delete(subject);
    const waits = typeof subject !== 'string' && subject !== members.self && this.#repeats.members.size >= CROWDED;
    this.#queue(waits ? this.#repeats : this.#first, subject, { addedMs: context.nowMs, bytes: null, sent: 0 });
  }

  /** Sends now what has not left yet. */
  flush(): void {
    this.#send(this.#first);
  }

  #queue(round: Round, subject: Subject, item: Item): void {
    const items = round.of(subject);
    if (items.size < MEMBERS_MAX || items.has(subject)) items.set(subject, item);
    this.#time(round);
  }

  #time(round: Round): void {
    if (round.isTimed || round.members.size + round.keys.size === 0) return;
    round.isTimed = true;
    this.#parts.context.after(round === this.#first ? FIRST_MS : REPEAT_MS, () => {
      round.isTimed = false;
      this.#send(round);
      this.#time(round);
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
      for (const payload of packed(items.map(({ bytes }) => bytes as Uint8Array))) datagrams.send(target, payload);
    }
    for (const [subject, item] of due)
      if (targets.length > 0 && item.sent < sendsMax) this.#queue(this.#repeats, subject, item);
  }

  /** Chance alone leaves somebody out of one change in fifteen (99 members, 10 % loss); but everybody is somebody's neighbour. */
  #targets(round: Round): Member[] {
    const { context, members } = this.#parts;
    const drawn = context.sample(members.live, FANOUT);
    const neighbour = round === this.#repeats ? members.neighbour : undefined;
    return neighbour === undefined ? drawn : [...new Set([neighbour, ...drawn])].slice(0, FANOUT);
  }

  #takeDue(round: Round): Map<Subject, Item> {
    const { nowMs } = this.#parts.context;
    const due = new Map<Subject, Item>();
    let room = DATAGRAMS_MAX * PAYLOAD_BYTES_MAX;
    for (const items of [round.members, round.keys]) {
      for (const [subject, item] of items) {
        if (room <= 0) return due;
        items.delete(subject);
        if (nowMs - item.addedMs > STALE_MS) continue;
        item.bytes ??= this.#encode(subject);
        if (item.bytes === null) continue;
        room -= item.bytes.length;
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
  const whole = (entry.value?.length ?? 0) < PAYLOAD_BYTES_MAX ? encode(MESSAGE, { kind: 'entry', entry }) : null;
  return whole !== null && whole.length <= PAYLOAD_BYTES_MAX
    ? whole
    : encode(MESSAGE, { kind: 'notice', write: entry });
}

function packed(messages: readonly Uint8Array[]): Uint8Array[] {
  const payloads: Uint8Array[][] = [];
  let room = 0;
  for (const message of messages) {
    if (message.length > room) {
      payloads.push([]);
      room = PAYLOAD_BYTES_MAX;
    }
    payloads.at(-1)?.push(message);
    room -= message.length;
  }
  return payloads.map(joined);
}
