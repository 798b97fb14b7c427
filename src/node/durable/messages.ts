/**
 * Defines the messages that members exchange about the durable store. Each is one STOR frame on a control link,
 * and holds a JSON object or packed watermarks. Messages are not acknowledged; senders repeat them periodically instead.
 */
import * as v from 'valibot';
import { readU16, readU32, readU48, writeU16, writeU32, writeU48 } from '../../base/bytes.ts';
import { isMergeDelay } from '../../base/merge-delay.ts';
import type { ReportedRoster } from '../../cluster/adoption.ts';
import { bytesOfJson, jsonOfBytes } from '../../cluster/json-fields.ts';
import type { CopyReport, Obstacle } from '../../cluster/load-choice.ts';
import { STORE_KINDS, STORE_MODES } from '../../cluster/map-store.ts';
import { EPOCH_MAX, NODE_ID_MAX, PARTITIONS_MAX, UNIX_MS_MAX } from '../../cluster/record-fields.ts';
import type { LogEnd, StopReport } from '../../cluster/stop-reports.ts';
import type { StoreOffer } from '../../cluster/store-switch.ts';
import type { FrameWriter } from '../../protocol/frame-writer.ts';
import { STOR } from '../../protocol/opcode.ts';
import type { Peer } from '../peers/peer.ts';

export type MarkRow = readonly [
  partition: number,
  firstEpoch: number,
  position: number,
  epoch: number,
  operation: number,
];
export type SettledRow = readonly [partition: number, firstEpoch: number, position: number];
export type FinalCommitRow = readonly [partition: number, epoch: number, commit: number];

export type StoreMessage =
  /** Tells the commander which store the sender wants (S25, S27). */
  | ({ readonly kind: 'offer' } & StoreOffer)
  /** Sent by the commander when the receiver's offer does not change the cluster's store for now (S25). */
  | { readonly kind: 'offer-deferred' }
  /**
   * Tells a primary how far the sender has stored each partition. Position 0 means that the sender has no usable stored
   * copy (S12).
   */
  | { readonly kind: 'marks'; readonly rows: readonly MarkRow[] }
  /**
   * Tells a follower up to which log position each partition is durably stored (S5). `incomplete` lists those whose
   * copies lack rejected rows (S31).
   */
  | { readonly kind: 'settled'; readonly rows: readonly SettledRow[]; readonly incomplete?: readonly number[] }
  /** Asks a primary to send `settled` as soon as it has reached these positions (S5). It needs `AWAITS_VERSION`. */
  | { readonly kind: 'awaits'; readonly rows: readonly SettledRow[] }
  /** Tells a primary that the sender can write to the shared store (S12). */
  | { readonly kind: 'reachable' }
  /** Tells the commander which stored copies the sender could load (S15, S29). */
  | { readonly kind: 'copies'; readonly rows: readonly CopyReport[]; readonly rosters: readonly ReportedRoster[] }
  /** Tells followers the final commit positions of a primary that is shutting down (S30). */
  | { readonly kind: 'final-commits'; readonly rows: readonly FinalCommitRow[] }
  /**
   * Tells the commander, while a partition has no primary, what the sender held at its last shutdown and in its rescue
   * files (S32, S33).
   */
  | { readonly kind: 'stops'; readonly rows: readonly StopReport[] }
  /** Sent by the commander to explain why partitions have not been loaded from the store yet. */
  | { readonly kind: 'obstacles'; readonly rows: readonly (Obstacle & { readonly partition: number })[] };

export const AWAITS_VERSION = 10;

/** Sends a store message to the member in `slot`, which may be this node. */
export type Send = (slot: number, message: StoreMessage) => void;

const upTo = (max: number) => v.pipe(v.number(), v.integer(), v.minValue(0), v.maxValue(max));
const partition = upTo(PARTITIONS_MAX - 1);
const u32 = upTo(EPOCH_MAX);
const u48 = upTo(UNIX_MS_MAX);
const reached = v.nullable(v.object({ epoch: u32, operation: u32, position: u48, logMs: u48, unixMs: u48 }));
const choice = v.nullable(v.object({ kind: v.picklist(STORE_KINDS), mode: v.picklist(STORE_MODES) }));
const flag = v.boolean();
const report = v.object({
  partition,
  epoch: u32,
  writerEpoch: u32,
  mark: reached,
  isDamaged: flag,
  isTruncated: v.exactOptional(v.literal(true)),
  isAdopted: flag,
  progress: reached,
  clockDoubt: v.exactOptional(v.object({ unixMs: u48, isBlocking: flag })),
});
export const logEndSchema: v.GenericSchema<LogEnd> = v.object({
  epoch: u32,
  operation: u32,
  firstEpoch: u32,
  lastChange: u48,
});
const logEnd = v.nullable(logEndSchema);
const stopReport = v.object({ partition, held: logEnd, rescued: logEnd, problem: v.nullable(v.string()) });

const nodeId = upTo(NODE_ID_MAX);
const roster = v.object({
  origin: v.string(),
  recoveries: u32,
  mapVersion: upTo(Number.MAX_SAFE_INTEGER),
  node: nodeId,
  members: v.array(v.object({ id: nodeId, address: v.string() })),
});

const schema = v.variant('kind', [
  v.object({
    kind: v.literal('offer'),
    choice,
    adopts: flag,
    isUnused: flag,
    isDefault: v.exactOptional(flag),
    hasDefaultMode: v.exactOptional(flag),
    canFill: v.exactOptional(flag),
    hasCaughtUp: v.exactOptional(flag),
    isLoading: v.exactOptional(flag),
    isFailing: v.exactOptional(flag),
    storeMergeMs: v.exactOptional(v.union([v.literal('size'), v.pipe(v.number(), v.check(isMergeDelay))])),
  }),
  v.object({
    kind: v.literal('settled'),
    rows: v.array(v.tuple([partition, u32, u48])),
    incomplete: v.exactOptional(v.array(partition)),
  }),
  v.object({ kind: v.literal('offer-deferred') }),
  v.object({ kind: v.literal('reachable') }),
  v.object({ kind: v.literal('awaits'), rows: v.array(v.tuple([partition, u32, u48])) }),
  v.object({ kind: v.literal('final-commits'), rows: v.array(v.tuple([partition, u32, u48])) }),
  v.object({ kind: v.literal('stops'), rows: v.array(stopReport) }),
  v.object({ kind: v.literal('copies'), rows: v.array(report), rosters: v.array(roster) }),
  v.object({
    kind: v.literal('obstacles'),
    rows: v.array(v.object({ partition, why: v.string(), needsOperator: flag })),
  }),
]);

/**
 * A store message is dropped if its link has more than this many bytes queued. The next periodic message replaces it.
 */
const UNSENT_BYTES_MAX: number = 16 * 1024 * 1024;

/**
 * A `marks` message is packed, because one follows every batch. It is this byte, which starts no JSON text, and then
 * the rows: partition u16 | first epoch u32 | position u48 | epoch u32 | operation u32.
 */
const PACKED_MARKS = 1;
const MARK_ROW_BYTES = 20;

export function sendMessage(peer: Peer | null, message: StoreMessage): void {
  const frames = peer?.control?.frames;
  if (frames === undefined || frames.queuedBytes > UNSENT_BYTES_MAX) return;
  frames.begin(STOR, 0);
  if (message.kind === 'marks') packMarks(frames, message.rows);
  else {
    const bytes = bytesOfJson(message);
    frames.bytes(bytes, 0, bytes.length);
  }
  frames.end();
}

function packMarks(frames: FrameWriter, rows: readonly MarkRow[]): void {
  frames.reserve(1 + rows.length * MARK_ROW_BYTES);
  const { buffer } = frames;
  buffer[frames.length++] = PACKED_MARKS;
  for (const row of rows) {
    const at = frames.length;
    writeU16(buffer, at, row[0]);
    writeU32(buffer, at + 2, row[1]);
    writeU48(buffer, at + 6, row[2]);
    writeU32(buffer, at + 12, row[3]);
    writeU32(buffer, at + 16, row[4]);
    frames.length = at + MARK_ROW_BYTES;
  }
}

function unpackMarks(bytes: Uint8Array): StoreMessage | null {
  if ((bytes.length - 1) % MARK_ROW_BYTES !== 0) return null;
  const rows: MarkRow[] = [];
  for (let at = 1; at < bytes.length; at += MARK_ROW_BYTES)
    rows.push([
      readU16(bytes, at),
      readU32(bytes, at + 2),
      readU48(bytes, at + 6),
      readU32(bytes, at + 12),
      readU32(bytes, at + 16),
    ]);
  return { kind: 'marks', rows };
}

/** Parses and validates the body of a STOR frame. Returns null if it is malformed. */
export function decodeMessage(bytes: Uint8Array): StoreMessage | null {
  if (bytes[0] === PACKED_MARKS) return unpackMarks(bytes);
  const parsed = v.safeParse(schema, jsonOfBytes(bytes), { abortEarly: true });
  return parsed.success ? parsed.output : null;
}
