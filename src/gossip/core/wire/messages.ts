/**
 * Defines every message that gossip members send after the handshake. The order of the variants and fields in this file
 * determines the wire format.
 */
import { ByteReader } from '../../../base/byte-reader.ts';
import {
  ADDRESSES_MAX,
  KEY_BYTES_MAX,
  MEMBERS_MAX,
  NAME_BYTES_MAX,
  VALUE_BYTES_MAX,
  VALUE_TAG_BYTES,
} from '../limits.ts';
import { BEATEN_MAX, type Entry, type Write } from '../map/entry.ts';
import type { WriterDigest } from '../map/snapshot.ts';
import { ACCUSERS_MAX, ADDRESS_BYTES_MAX, type MemberRecord, STATES } from '../members/member.ts';
import { bytes, flag, type Layout, list, oneOf, orNull, struct, text, u16, u32, u48, u53, union } from './fields.ts';

const name = text(NAME_BYTES_MAX);
const address = text(ADDRESS_BYTES_MAX);
const key = text(KEY_BYTES_MAX);

const record = struct<MemberRecord>({
  id: u53,
  refutation: u48,
  state: oneOf(STATES),
  accusers: list(u53, ACCUSERS_MAX),
  ageMs: u32,
  startedMs: u48,
  name,
  addresses: list(address, ADDRESSES_MAX),
});

const write = { key, timeMs: u48, counter: u16, writer: u53, number: u48 };
const entry = struct<Entry>({
  ...write,
  origin: name,
  value: orNull(bytes(VALUE_BYTES_MAX + VALUE_TAG_BYTES)),
  ageMs: u32,
  beaten: list(struct({ writer: u53, number: u48 }), BEATEN_MAX),
});

/** The sender's own member record, plus the receiver's if the sender considers the receiver suspect or dead. */
const records = list(record, 2);

export interface Checksums {
  readonly mapSum: number;
  readonly memberSum: number;
}

export interface Ping {
  readonly kind: 'ping';
  readonly sequence: number;
  readonly records: readonly MemberRecord[];
}

export interface Ack extends Checksums {
  readonly kind: 'ack';
  readonly sequence: number;
  readonly records: readonly MemberRecord[];
  readonly timeMs: number;
}

const ping = { sequence: u48, records };
const ack = { ...ping, timeMs: u48, mapSum: u48, memberSum: u48 };

/** A message sent over UDP. One datagram carries one or more messages. */
export type Message =
  | Ping
  | Ack
  | { readonly kind: 'pingFor'; readonly sequence: number; readonly target: number }
  /**
   * The reply to `pingFor`. It is sent immediately with `isAlive` false (Lifeguard's nack), and again with true if the
   * target acknowledges the ping.
   */
  | { readonly kind: 'pinged'; readonly sequence: number; readonly isAlive: boolean }
  | { readonly kind: 'member'; readonly record: MemberRecord }
  | { readonly kind: 'entry'; readonly entry: Entry }
  /** Announces a write whose value is too large for a datagram. The receiver fetches the value over TCP. */
  | { readonly kind: 'notice'; readonly write: Write };

export const MESSAGE: Layout<Message> = union<Message>({
  ping,
  ack,
  pingFor: { sequence: u48, target: u53 },
  pinged: { sequence: u48, isAlive: flag },
  member: { record },
  entry: { entry },
  notice: { write: struct<Write>(write) },
});

/** Decodes all messages in a datagram's payload. Returns null if any of them is malformed. */
export function readMessages(payload: Uint8Array): Message[] | null {
  const reader = new ByteReader(payload);
  const messages: Message[] = [];
  while (reader.remaining > 0 && !reader.isTruncated) messages.push(MESSAGE.read(reader));
  return reader.isComplete ? messages : null;
}

/** What a TCP connection will be used for. The initiator sends this as its first message after the handshake. */
export type Purpose = 'requests' | 'exchange';
export const PURPOSE: Layout<Purpose> = oneOf(['requests', 'exchange']);

export type Request =
  Ping | { readonly kind: 'read'; readonly key: string } | { readonly kind: 'write'; readonly entry: Entry };

export type Reply =
  | Ack
  | { readonly kind: 'found'; readonly entry: Entry | null; readonly isSynced: boolean }
  /**
   * The reply to a write. `held` means that the replica has this write or the newer one in `later`. `gone` means that
   * the replica saw the write earlier and the key has since been deleted.
   */
  | { readonly kind: 'written'; readonly outcome: 'held' | 'gone' | 'refused'; readonly later: Entry | null };

export const REQUEST: Layout<Request> = union<Request>({ ping, read: { key }, write: { entry } });
export const REPLY: Layout<Reply> = union<Reply>({
  ack,
  found: { entry: orNull(entry), isSynced: flag },
  written: { outcome: oneOf(['held', 'gone', 'refused']), later: orNull(entry) },
});

// The messages of an exchange (a full state sync), in protocol order. Both sides send each message.

export interface ClockReading {
  readonly timeMs: number;
  readonly upMs: number;
  readonly isSettled: boolean;
}

export interface Meeting extends Checksums {
  readonly records: readonly MemberRecord[];
  /** The address that the initiator dialed, or null if the sender accepted the connection. */
  readonly calledAt: string | null;
  readonly vectorSum: number;
  readonly isSynced: boolean;
  /** True if the sender is at its limit of concurrent state syncs and cannot reconcile the map now. */
  readonly isBusy: boolean;
}

export interface Batch {
  readonly entries: readonly Entry[];
  readonly isLast: boolean;
}

export const CLOCK: Layout<ClockReading> = struct({ timeMs: u48, upMs: u48, isSettled: flag });
export const MEETING: Layout<Meeting> = struct<Meeting>({
  records,
  calledAt: orNull(address),
  mapSum: u48,
  memberSum: u48,
  vectorSum: u48,
  isSynced: flag,
  isBusy: flag,
});
export const MEMBERS: Layout<readonly MemberRecord[]> = list(record, MEMBERS_MAX);
export const DIGESTS: Layout<readonly WriterDigest[]> = list(struct({ writer: u53, upTo: u48, lastMs: u48, sum: u48 }));
export const BATCH: Layout<Batch> = struct({ entries: list(entry), isLast: flag });
export const WRITERS: Layout<readonly number[]> = list(u53);
export const HASHES: Layout<readonly number[]> = list(u48);
/** The last message of a state sync. True if the sender stored every entry it received and is not shutting down. */
export const RECEIPT: Layout<boolean> = flag;
