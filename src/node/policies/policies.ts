/**
 * Applies the policies of the cluster map to the writes of a node's primaries. A primary calls `check` for a write, and
 * then `onAdmitted` just before it appends it. Without policies, it calls neither.
 */
import { haveSameItems } from '../../base/arrays.ts';
import { readI32, writeU32 } from '../../base/bytes.ts';
import { type Policy, quotaCostOf } from '../../base/policies.ts';
import type { Code } from '../../errors.ts';
import { addAt, quotaOf } from '../../keyspace/prefix-usage.ts';
import { quotaText } from '../../protocol/error-texts.ts';
import type { OperationRow } from '../../protocol/operation-row.ts';
import { operationOfEntry, writesKey } from '../../protocol/operations.ts';
import { hasFlag, keyEndOf, WRITE_SEQUENCE, WriteFlag } from '../../protocol/write.ts';
import { RecordStatus } from '../../replication/outcomes.ts';
import { attachmentIn } from '../connection/session-ownership.ts';
import type { NodeContext } from '../context.ts';
import { isSignalWrite } from '../partition/admission.ts';
import type { PartitionPrimary } from '../partition/partition-primary.ts';
import type { LargeWrites } from '../replication/large-writes.ts';
import { type Eviction, type QuotaPolicy, Quotas } from './quotas.ts';
import { ABSENT, Effect, WriteChanges } from './write-changes.ts';
import { WriteGrowth } from './write-growth.ts';

/** The minimum time between two rounds of counting and eviction. */
const ROUND_MS = 5;

export interface Rejection {
  readonly code: Code;
  readonly text: string;
}

interface PoliciesHost {
  readonly evictor: Eviction;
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
      this.#setQuotas(policies?.filter((policy): policy is QuotaPolicy => policy.quotaBytes !== undefined) ?? []);
    }
    this.quotas?.usage.update();
  }

  #setQuotas(policies: readonly QuotaPolicy[]): void {
    const { quotas } = this;
    const prefixes = policies.map(({ prefix }) => prefix);
    if (quotas !== null && haveSameItems(prefixes, quotas.usage.prefixes.names))
      return quotas.limits.set(policies.map(({ quotaBytes }) => quotaBytes));
    quotas?.usage.close();
    this.#uploads.clear();
    this.quotas = policies.length === 0 ? null : new Quotas(this.#context, this.#host.evictor, policies, quotas);
  }

  /** Counts new replicas and evicts keys, unless it has just done so. Call it at the end of each event-loop turn. */
  runRound(): void {
    const { quotas } = this;
    const { nowMs, stopping } = this.#context;
    if (quotas === null || nowMs - this.#roundAtMs < ROUND_MS) return;
    this.#roundAtMs = nowMs;
    quotas.usage.update();
    if (this.#uploads.size > 0) {
      const inTransfer = this.#host.largeWrites.bodies();
      for (const body of this.#uploads.keys()) if (!inTransfer.has(body)) this.#forgetUpload(body);
    }
    // A stopping node evicts no keys, or its final flush to the durable store might never finish (S30).
    if (this.#host.evictor.isOn && !stopping) quotas.evict();
  }

  /** Returns the error for the write in `bytes[start, end)` if a policy does not admit it, or else null. */
  check(partition: PartitionPrimary, kind: number, bytes: Uint8Array, start: number, end: number): Rejection | null {
    if (this.passes(partition, kind, bytes, start, end)) return null;
    if (!hasFlag(bytes, start, WriteFlag.uploaded))
      return this.#checkQuotas(partition, operationOfEntry(kind) as OperationRow, bytes, start, end);
    return null; // It has passed `checkUpload`.
  }

  /** Returns true for a write that is not near any limit, and therefore needs no further `check`. */
  passes(partition: PartitionPrimary, kind: number, bytes: Uint8Array, start: number, end: number): boolean {
    const row = operationOfEntry(kind) as OperationRow;
    const growth = this.#growth;
    growth.clear();
    if (!writesKey(row, bytes, start)) return true;
    if (this.#uploads.size > 0) this.#forgetUpload(bytes);
    this.#measure(partition, row, bytes, start, end);
    for (let at = 0; at < growth.count; at += 1)
      if (!this.quotas?.fitsNow(growth.quotas[at] as number, growth)) return false;
    return true;
  }

  /** Does the bookkeeping for the write that has just passed `check`. The primary must append it next. */
  onAdmitted(partition: PartitionPrimary): void {
    this.quotas?.onAdmitted(partition, this.#growth);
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
    growth.clear();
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

  /** Adds the growth of each key, relative to its committed value. */
  #measure(partition: PartitionPrimary, row: OperationRow, bytes: Uint8Array, start: number, end: number): void {
    const { keys } = partition.state;
    const usage = this.quotas?.usage;
    if (usage === undefined) return;
    if (keys.usage === null) usage.update();
    for (const change = this.#changes.reset(row, bytes, start, end); change.next(); ) {
      const { keyStart, keyEnd, effect } = change;
      const quota = quotaOf(usage.prefixes, bytes, keyStart, keyEnd);
      if (quota < 0) continue;
      const slot = keys.find(bytes, keyStart, keyEnd);
      const oldBytes = slot < 0 ? 0 : quotaCostOf(keyEnd - keyStart + keys.valueLength(slot));
      const newLength = change.newLength(keys, slot);
      const newBytes = newLength === ABSENT ? 0 : quotaCostOf(keyEnd - keyStart + newLength);
      const mayUseReserve = effect === Effect.storeEphemeral || (effect === Effect.increment && slot >= 0);
      this.#growth.add(quota, newBytes - oldBytes, slot >= 0 && keys.isEvictable(slot) ? oldBytes : 0, mayUseReserve);
    }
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
    const evicting = this.#host.evictor.isOn ? 'unevictable' : 'full';
    const prefix = quotas.usage.prefixes.names[quota] as string;
    const text = quotaText(prefix, quotas.limits[quota] as number, isTemporary ? 'temporary' : evicting);
    if (!isTemporary) quotas.onRejected(quota);
    return { code: isTemporary ? 'KV_OVERLOADED' : 'KV_OUT_OF_MEMORY', text };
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
