/**
 * Applies the policies of the cluster map to the writes of a node's primaries. A primary calls `check` for a write, and
 * then `onAdmitted` just before it appends it. Without policies, it calls neither.
 */
import { haveSameItems } from '../../base/arrays.ts';
import { readI32, writeU32 } from '../../base/bytes.ts';
import { type Policy, quotaCostOf } from '../../base/policies.ts';
import type { Code } from '../../errors.ts';
import type { KeyTable } from '../../keyspace/key-table.ts';
import { addAt, quotaOf } from '../../keyspace/prefix-usage.ts';
import { quotaText } from '../../protocol/error-texts.ts';
import type { OperationRow } from '../../protocol/operation-row.ts';
import { operationOfEntry, writesKey } from '../../protocol/operations.ts';
import { hasFlag, keyEndOf, WRITE_SEQUENCE, WriteFlag } from '../../protocol/write.ts';
import { RecordStatus } from '../../replication/outcomes.ts';
import { attachmentIn } from '../connection/session-ownership.ts';
import { memoryText } from '../connection/texts.ts';
import type { NodeContext } from '../context.ts';
import type { Evictor } from '../eviction/evictor.ts';
import { isScheduleState, isSignalWrite } from '../partition/admission.ts';
import type { PartitionPrimary } from '../partition/partition-primary.ts';
import type { Followers } from '../replication/followers.ts';
import type { LargeWrites } from '../replication/large-writes.ts';
import { Histories, recordMemory, recordQuotaCost } from './histories.ts';
import { type Eviction, type QuotaPolicy, Quotas } from './quotas.ts';
import { ABSENT, Effect, WriteChanges } from './write-changes.ts';
import { WriteGrowth } from './write-growth.ts';

/** The minimum time between two rounds of eviction. */
const ROUND_MS = 5;

const PURGE_ADVICE =
  '; the key has a history, so even a delete needs memory, and keyval history --purge frees some only by discarding the previous values for good';

export interface Rejection {
  readonly code: Code;
  readonly text: string;
}

interface PoliciesHost {
  readonly evictor: Eviction & Pick<Evictor, 'onRejected'>;
  readonly followers: Pick<Followers, 'hasMemory' | 'causeOfRejection'>;
  readonly largeWrites: Pick<LargeWrites, 'bodies'>;
}

export class Policies {
  /** True if the cluster has a policy. */
  isOn = false;
  quotas: Quotas | null = null;
  readonly #context: NodeContext;
  readonly #host: PoliciesHost;
  readonly #changes: WriteChanges = new WriteChanges();
  /** The growth of the write that was checked last. */
  readonly #growth: WriteGrowth = new WriteGrowth();
  /** The admitted writes whose uploaded values are being sent to the backups, by their request's body. */
  readonly #uploads: Map<Uint8Array, { readonly quota: number; readonly bytes: number }> = new Map();
  #histories: Histories | null = null;
  #current: readonly Policy[] | undefined;
  #roundAtMs: number = Number.NEGATIVE_INFINITY;

  constructor(context: NodeContext, host: PoliciesHost) {
    this.#context = context;
    this.#host = host;
  }

  /** Follows the policies and the placement. Call it when the cluster map has changed. */
  onMapChanged(): void {
    const policies = this.#context.clusterMap?.policies;
    if (policies !== this.#current) {
      this.#current = policies;
      this.isOn = policies !== undefined;
      const withHistory = policies?.filter(({ history }) => history !== undefined) ?? [];
      this.#histories = withHistory.every(({ history }) => history === 'off') ? null : new Histories(withHistory);
      this.#setQuotas(policies?.filter((policy): policy is QuotaPolicy => policy.quotaBytes !== undefined) ?? []);
    }
    this.quotas?.usage.update();
  }

  #setQuotas(policies: readonly QuotaPolicy[]): void {
    const { quotas } = this;
    const prefixes = policies.map(({ prefix }) => prefix);
    if (quotas !== null && haveSameItems(prefixes, quotas.usage.prefixes.names)) return quotas.update(policies);
    quotas?.usage.close();
    this.#uploads.clear();
    this.quotas = policies.length === 0 ? null : new Quotas(this.#context, this.#host.evictor, policies, quotas);
  }

  /** Evicts keys and forgets failed uploads, unless it has just done so. Call it at the end of each event-loop turn. */
  runRound(): void {
    const { quotas } = this;
    const { nowMs, stopping } = this.#context;
    if (quotas === null || nowMs - this.#roundAtMs < ROUND_MS) return;
    this.#roundAtMs = nowMs;
    if (this.#uploads.size > 0) {
      const inTransfer = this.#host.largeWrites.bodies();
      for (const body of this.#uploads.keys()) if (!inTransfer.has(body)) this.#forgetUpload(body);
    }
    // A stopping node evicts no keys, or its final flush to the durable store might never finish (S30).
    if (quotas.evictsAny && !stopping) quotas.evict();
  }

  /** Returns the error for the write in `bytes[start, end)` if a policy does not admit it, or else null. */
  check(partition: PartitionPrimary, kind: number, bytes: Uint8Array, start: number, end: number): Rejection | null {
    const row = operationOfEntry(kind) as OperationRow;
    this.#measure(partition, row, bytes, start, end);
    if (hasFlag(bytes, start, WriteFlag.uploaded)) {
      this.#forgetUpload(bytes); // The write has passed `checkUpload`.
      return null;
    }
    const rejection = this.#fitsQuotasNow() ? null : this.#checkQuotas(partition, row, bytes, start, end);
    return rejection ?? (this.#admitRecords(partition) ? null : this.#rejectForMemory(partition));
  }

  /** Like `check`, for a write that can be checked again later. Returns false if it is near a limit. */
  passes(partition: PartitionPrimary, kind: number, bytes: Uint8Array, start: number, end: number): boolean {
    this.#measure(partition, operationOfEntry(kind) as OperationRow, bytes, start, end);
    return this.#fitsQuotasNow() && this.#admitRecords(partition);
  }

  /**
   * Saves the keys that have a history, and counts the growth of the write that has just been checked. The primary must
   * append that write next. Returns the number of entries that it has appended.
   */
  onAdmitted(partition: PartitionPrimary, kind: number, bytes: Uint8Array, start: number, end: number): number {
    const { keysWithHistory } = this.#growth;
    if (keysWithHistory > 0) {
      const changes = this.#changes.reset(operationOfEntry(kind) as OperationRow, bytes, start, end);
      this.#histories?.append(partition, changes, bytes, this.#context);
    }
    this.quotas?.onAdmitted(partition, this.#growth);
    return keysWithHistory;
  }

  /**
   * Checks a write whose value of `valueBytes` has been uploaded, before the value is sent to the backups (Q7). If it
   * returns null, the value counts against its quota for as long as `largeWrites` has this `body`.
   */
  checkUpload(partition: PartitionPrimary, row: OperationRow, body: Uint8Array, valueBytes: number): Rejection | null {
    const { quotas } = this;
    const growth = this.#growth;
    writeU32(body, keyEndOf(body, 0) + 4, valueBytes); // The client may have declared another length.
    if (quotas === null || isRetry(partition, body)) return null;
    this.#measure(partition, row, body, 0, body.length);
    const quota = growth.quotas[0] as number;
    if (growth.count === 0 || growth.gross[quota] === 0) return null;
    const fits = quotas.fitsNow(quota, growth) || quotas.fitsLater(quota, growth, quotas.pendingBytes[quota] as number);
    if (!fits) return this.#reject(quotas, quota, quotas.fitsLater(quota, growth, 0));
    const bytes = growth.gross[quota] as number;
    this.#uploads.set(body, { quota, bytes });
    addAt(quotas.pendingBytes, quota, bytes);
    return null;
  }

  #forgetUpload(body: Uint8Array): void {
    const upload = this.#uploads.get(body);
    if (upload === undefined) return;
    this.#uploads.delete(body);
    addAt((this.quotas as Quotas).pendingBytes, upload.quota, -upload.bytes);
  }

  /** Determines the growth of a write, relative to the committed values of its keys. */
  #measure(partition: PartitionPrimary, row: OperationRow, bytes: Uint8Array, start: number, end: number): void {
    this.#growth.clear();
    if (!writesKey(row, bytes, start)) return;
    const { keys } = partition.state;
    const usage = this.quotas?.usage;
    if (keys.usage === null) usage?.update();
    for (const change = this.#changes.reset(row, bytes, start, end); change.next();) {
      const quota = usage === undefined ? -1 : quotaOf(usage.prefixes, bytes, change.keyStart, change.keyEnd);
      const hasHistory = this.#histories?.policyOf(bytes, change.keyStart, change.keyEnd) != null;
      if (quota >= 0 || hasHistory) this.#measureKey(keys, change, bytes, quota, hasHistory);
    }
  }

  #measureKey(keys: KeyTable, change: WriteChanges, bytes: Uint8Array, quota: number, hasHistory: boolean): void {
    const { keyStart, keyEnd, effect } = change;
    const slot = keys.find(bytes, keyStart, keyEnd);
    const isRemoval = effect === Effect.remove || effect === Effect.touch;
    if (hasHistory) this.#growth.addRecord(recordMemory(keys, slot, change, bytes), isRemoval);
    if (quota < 0) return;
    const recordBytes = hasHistory ? recordQuotaCost(keys, slot, change, bytes) : 0;
    const oldBytes = slot < 0 ? 0 : quotaCostOf(keyEnd - keyStart + keys.valueLength(slot));
    const newLength = change.newLength(keys, slot);
    const newBytes = newLength === ABSENT ? 0 : quotaCostOf(keyEnd - keyStart + newLength);
    // The result of a scheduled run is a little longer than the state at its start, and must not be lost.
    const growsSlightly = slot >= 0 && (effect === Effect.increment || isScheduleState(bytes, keyStart, keyEnd));
    const mayUseReserve = isRemoval || growsSlightly || effect === Effect.storeEphemeral;
    const evictableBytes = slot >= 0 && keys.isEvictable(slot) ? oldBytes : 0;
    let growthBytes = newBytes - oldBytes + recordBytes;
    let worstBytes = growthBytes;
    if (recordBytes > 0 && slot >= 0) {
      // A record is made before the write is applied, and remains beside the old value if the write fails.
      if (!change.isCertain) worstBytes = Math.max(growthBytes, recordBytes);
      if (!change.replacesCommitted(keys, slot)) growthBytes = worstBytes;
    }
    // If one of several writes in flight removes the TTL, the next one saves the value after all.
    if (hasHistory && slot >= 0 && keys.lifetime(slot) !== 0) worstBytes = newBytes + recordBytes;
    this.#growth.add(quota, growthBytes, worstBytes, evictableBytes, mayUseReserve);
  }

  #admitRecords(partition: PartitionPrimary): boolean {
    const { recordBytes, recordsOnlyRemovals } = this.#growth;
    if (recordBytes === 0 || this.#host.followers.hasMemory(recordBytes, partition)) return true;
    const { memory } = this.#context;
    return recordsOnlyRemovals && !memory.isArenaExhausted && memory.admit(recordBytes, memory.limits.deadlines);
  }

  #rejectForMemory(partition: PartitionPrimary): Rejection {
    const { evictor, followers } = this.#host;
    const code = evictor.onRejected(this.#growth.recordBytes, partition);
    return this.#rejection(code, memoryText(code, evictor.isOn, null, followers.causeOfRejection(partition)));
  }

  #fitsQuotasNow(): boolean {
    const growth = this.#growth;
    for (let at = 0; at < growth.count; at += 1)
      if (!this.quotas?.fitsNow(growth.quotas[at] as number, growth)) return false;
    return true;
  }

  #checkQuotas(
    partition: PartitionPrimary,
    row: OperationRow,
    bytes: Uint8Array,
    start: number,
    end: number,
  ): Rejection | null {
    const quotas = this.quotas as Quotas;
    const growth = this.#growth;
    growth.mayUseReserve ||= isSignalWrite(row, partition.state.keys, bytes, start, end);
    let delayed = -1;
    for (let at = 0; at < growth.count; at += 1) {
      const quota = growth.quotas[at] as number;
      if (quotas.fitsNow(quota, growth)) continue;
      if (!quotas.fitsLater(quota, growth, 0)) return this.#reject(quotas, quota, false);
      delayed = quota;
    }
    return delayed < 0 ? null : this.#reject(quotas, delayed, true);
  }

  #reject(quotas: Quotas, quota: number, isTemporary: boolean): Rejection {
    const evicting = quotas.evicts(quota) ? 'unevictable' : 'full';
    const prefix = quotas.usage.prefixes.names[quota] as string;
    const text = quotaText(prefix, quotas.limits[quota] as number, isTemporary ? 'temporary' : evicting);
    if (!isTemporary) quotas.onRejected(quota, this.#growth);
    return this.#rejection(isTemporary ? 'KV_OVERLOADED' : 'KV_OUT_OF_MEMORY', text);
  }

  #rejection(code: Code, text: string): Rejection {
    return { code, text: code === 'KV_OUT_OF_MEMORY' && this.#growth.recordBytes > 0 ? text + PURGE_ADVICE : text };
  }
}

/** Returns whether the primary will reply to the write in `body` without appending it again (R22). */
function isRetry({ state: { attachments } }: PartitionPrimary, body: Uint8Array): boolean {
  const attachment = attachmentIn(attachments, body, 0);
  const sequence = readI32(body, WRITE_SEQUENCE);
  const { outcomes } = attachments;
  return (
    attachment >= 0 &&
    (outcomes.isAnswered(attachment, sequence) || outcomes.status(attachment, sequence) !== RecordStatus.none)
  );
}
