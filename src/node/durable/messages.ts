/** What members tell each other about the store: STOR frames on control links, each one JSON object. All are repeated, none is answered. */
import * as v from 'valibot';
import type { ReportedRoster } from '../../cluster/adoption.ts';
import { bytesOfJson, jsonOfBytes } from '../../cluster/json-fields.ts';
import type { CopyReport, Obstacle } from '../../cluster/load-choice.ts';
import { STORE_KINDS, STORE_MODES, type StoreChoice } from '../../cluster/map-store.ts';
import { EPOCH_MAX, NODE_ID_MAX, PARTITIONS_MAX, UNIX_MS_MAX } from '../../cluster/record-fields.ts';
import type { LogEnd, StopReport } from '../../cluster/stop-reports.ts';
import { STOR } from '../../protocol/opcode.ts';
import type { Peer } from '../peers/peer.ts';

/** S25, S27, to the commander: the sender was started with another store than the cluster has, or it is a standby member. */
export interface Offer {
  readonly kind: 'offer';
  readonly choice: StoreChoice | null;
  /** Its store has copies of another cluster, or the cluster is new and the sender was started with `--store-adopt`. */
  readonly adopts: boolean;
  /** None of its replicas has an entry. */
  readonly isUnused: boolean;
}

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
  | Offer
  /** S25, from the commander: the receiver's offer does not change the cluster's store at present. Since version 5. */
  | { readonly kind: 'offer-deferred' }
  /** S12, to a primary: how far the sender's local copies have got; position 0: it has none. */
  | { readonly kind: 'marks'; readonly rows: readonly MarkRow[] }
  /** S5, to a follower. */
  | { readonly kind: 'settled'; readonly rows: readonly SettledRow[] }
  /** S12, to a primary: the sender can write to the shared store. */
  | { readonly kind: 'reachable' }
  /** S15, S29, to the commander. Nodes before protocol version 5 neither send nor read `rosters`. */
  | { readonly kind: 'copies'; readonly rows: readonly CopyReport[]; readonly rosters: readonly ReportedRoster[] }
  /** S30, from a primary that stops to its followers. Since version 5. */
  | { readonly kind: 'final-commits'; readonly rows: readonly FinalCommitRow[] }
  /** S32, S33, to the commander while a partition has no primary. Since version 5. */
  | { readonly kind: 'stops'; readonly rows: readonly StopReport[] }
  /** From the commander: why partitions are not loaded. */
  | { readonly kind: 'obstacles'; readonly rows: readonly (Obstacle & { readonly partition: number })[] };

/** To the member in a slot, which may be this node. */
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
  v.object({ kind: v.literal('offer'), choice, adopts: flag, isUnused: flag }),
  v.object({ kind: v.literal('marks'), rows: v.array(v.tuple([partition, u32, u48, u32, u32])) }),
  v.object({ kind: v.literal('settled'), rows: v.array(v.tuple([partition, u32, u48])) }),
  v.object({ kind: v.literal('offer-deferred') }),
  v.object({ kind: v.literal('reachable') }),
  v.object({ kind: v.literal('final-commits'), rows: v.array(v.tuple([partition, u32, u48])) }),
  v.object({ kind: v.literal('stops'), rows: v.array(stopReport) }),
  v.object({ kind: v.literal('copies'), rows: v.array(report), rosters: v.optional(v.array(roster), []) }),
  v.object({
    kind: v.literal('obstacles'),
    rows: v.array(v.object({ partition, why: v.string(), needsOperator: flag })),
  }),
]);

/** A link with more than this unsent gets the next one instead. */
const UNSENT_BYTES_MAX: number = 16 * 1024 * 1024;

export function sendMessage(peer: Peer | null, message: StoreMessage): void {
  const frames = peer?.control?.frames;
  if (frames === undefined || frames.queuedBytes > UNSENT_BYTES_MAX) return;
  const bytes = bytesOfJson(message);
  frames.begin(STOR, 0);
  frames.bytes(bytes, 0, bytes.length);
  frames.end();
}

/** Null: it is none. */
export function decodeMessage(bytes: Uint8Array): StoreMessage | null {
  const parsed = v.safeParse(schema, jsonOfBytes(bytes), { abortEarly: true });
  return parsed.success ? parsed.output : null;
}
