/**
 * Starts the requests of a wave, its *steps*, so that they take effect in order across partitions (R32, R33). Each step
 * is an ordinary request with its own reply. The steps after one that has not certainly taken its place in the order
 * are returned to the client, which sends them again later.
 */
import { readI32, readU16, readU32 } from '../../base/bytes.ts';
import { hashSlot, partitionOfSlot } from '../../base/hash-slot.ts';
import type { MapPartition } from '../../cluster/cluster-map.ts';
import * as codec from '../../protocol/client-codec.ts';
import { FRAME_HEADER_BYTES, FRAME_LENGTH_MIN, WAVE_BYTES_MAX, WAVE_STEPS_MAX } from '../../protocol/limits.ts';
import { ATOM, CASK, DELK, GETK, GETL, GOTK, INCR, MGET, MGOT, PUTK, TTLK } from '../../protocol/opcode.ts';
import type { OperationRow } from '../../protocol/operation-row.ts';
import { operationOf } from '../../protocol/operations.ts';
import { hasFlag, keyEndOf, WRITE_KEY, WRITE_SEQUENCE, WriteFlag } from '../../protocol/write.ts';
import { RecordStatus } from '../../replication/outcomes.ts';
import { isGatewayName } from '../access/access.ts';
import type { Connection } from '../connection/connection.ts';
import { malformed } from '../connection/rejections.ts';
import { replyEarly, replyFail } from '../connection/reply.ts';
import { attachmentIn } from '../connection/session-ownership.ts';
import type { Node } from '../node.ts';
import { CommitForecast } from '../partition/commit-forecast.ts';
import type { PartitionPrimary } from '../partition/partition-primary.ts';
import type { Write } from '../turns/write-guards.ts';

const READ_OPCODES: ReadonlySet<number> = new Set([GETK, MGET]);
const LOGGED_OPCODES: ReadonlySet<number> = new Set([GETL, PUTK, CASK, DELK, INCR, TTLK, ATOM]);

/** A request whose body is `bytes[start, end)`. */
interface Step extends Write {
  readonly from: Connection;
}

/** A partition of a wave, with the log position of the wave's first entry. */
interface Part {
  readonly start: number;
  forecast: CommitForecast | null;
}

export class WaveRequests {
  readonly #node: Pick<Node, 'context' | 'dataPlane' | 'requestStats'>;
  readonly #dispatch: (step: Step) => void;
  /** The number of the latest wave with entries in several partitions. */
  #latest = 0;

  constructor(node: Pick<Node, 'context' | 'dataPlane' | 'requestStats'>, dispatch: (step: Step) => void) {
    this.#node = node;
    this.#dispatch = dispatch;
  }

  /** Handles the WAVE frame whose body is `bytes[start, end)`. */
  handle(from: Connection, messageId: number, bytes: Uint8Array, start: number, end: number): void {
    // The steps bypass the check of permissions and the audit trail, which a gateway applies to its own callers.
    if (from.user !== null || from.peer >= 0 || !isGatewayName(from.name))
      return replyFail(from, messageId, 'KV_FORBIDDEN', "only a node's gateway may send a wave; use BTCH instead");
    const steps = stepsIn(from, bytes, start, end, this.#node.context.partitionCount);
    if (steps === null) return void malformed(from, messageId, 'WAVE');
    const started = READ_OPCODES.has((steps[0] as Step).row.opcode)
      ? this.#serveReads(steps)
      : this.#appendEntries(steps);
    for (const step of steps.slice(started)) replyEarly(from, step.messageId);
  }

  #start(step: Step): void {
    this.#node.requestStats.began(step.from, step.row, step.messageId);
    this.#dispatch(step);
  }

  /** Serves reads at one instant, up to the first one that gets no complete reply. Returns the number started. */
  #serveReads(steps: readonly Step[]): number {
    let started = 0;
    for (const step of steps) {
      const at = step.from.frames.length;
      this.#start(step);
      started += 1;
      if (!hasCompleteReply(step, at)) break;
    }
    return started;
  }

  /**
   * Appends the steps' entries, and sends them to each backup in one frame, which it receives entirely or not at all.
   * Returns the number of steps started.
   */
  #appendEntries(steps: readonly Step[]): number {
    const { context, dataPlane } = this.#node;
    dataPlane.replicator.sendNow();
    const parts = new Map<PartitionPrimary, Part>();
    const first = context.primaries[(steps[0] as Step).partition] ?? null;
    const isFlowing = first !== null && dataPlane.replicator.isFlowing(first);
    let started = 0;
    for (const step of steps) {
      const primary = context.primaries[step.partition] ?? null;
      const isKnown = primary !== null && parts.has(primary);
      if (started > 0 && !(isKnown || (isFlowing && this.#sharesFate(first, primary)))) break;
      // A request that waits would be appended outside the wave.
      if (started > 0 && (!primary?.writable || dataPlane.turns.mayDelay(step))) break;
      if (primary !== null && !isKnown) parts.set(primary, { start: primary.log.next, forecast: null });
      const willCommit = primary !== null && isCertain(primary, parts.get(primary) as Part, step);
      this.#start(step);
      started += 1;
      if (!willCommit || !isInLog(primary, step)) break;
    }
    if (parts.size < 2) return started;
    const wave = ++this.#latest;
    for (const [{ waves, log, primary }, { start }] of parts) waves.add({ wave, start, end: log.next }, primary.commit);
    dataPlane.replicator.sendNow(true);
    return started;
  }

  /** Returns true if both partitions' entries will reach the same backups, and a failover will elect the same one. */
  #sharesFate(first: PartitionPrimary, other: PartitionPrimary | null): boolean {
    if (other === null || !this.#node.dataPlane.replicator.isFlowing(other)) return false;
    const partitions = this.#node.context.clusterMap?.partitions as readonly MapPartition[];
    const [one, two] = [partitions[first.id] as MapPartition, partitions[other.id] as MapPartition];
    const rankedInSync = ({ target, isr }: MapPartition): string =>
      `${isr.toSorted()} ${target.filter((slot) => isr.includes(slot))}`;
    return rankedInSync(one) === rankedInSync(two);
  }
}

/** Returns true if the output at offset `at` is a read's final reply. The client fetches an omitted large value later. */
function hasCompleteReply({ from: { frames }, bytes, start }: Step, at: number): boolean {
  const opcode = frames.length > at ? readU32(frames.buffer, at + 4) : 0;
  if (opcode !== GOTK) return opcode === MGOT;
  const flags = frames.buffer[at + FRAME_HEADER_BYTES + codec.GOT_FLAGS] as number;
  const needsValue = ((bytes[start + codec.READ_FLAGS] as number) & codec.OmitFlag.any) === 0;
  return !needsValue || (flags & (codec.GotFlag.apart | codec.GotFlag.fragmented)) === 0;
}

/** Returns the `RecordStatus` of a step's sequence number, or `none` if the primary no longer knows it (R22). */
function statusOf({ state: { attachments } }: PartitionPrimary, { bytes, start }: Step): number {
  const attachment = attachmentIn(attachments, bytes, start);
  const sequence = readI32(bytes, start + WRITE_SEQUENCE);
  if (attachment < 0 || attachments.outcomes.isAnswered(attachment, sequence)) return RecordStatus.none;
  return attachments.outcomes.status(attachment, sequence);
}

/** Returns true if this attempt of a step, or an earlier one, has a log entry and was not declined (R30). */
function isInLog(primary: PartitionPrimary, step: Step): boolean {
  const status = statusOf(primary, step);
  return primary.writable && status !== RecordStatus.none && status !== RecordStatus.declined;
}

/** Returns false for a transaction that has failed or may fail, because the client then runs it again. */
function isCertain(primary: PartitionPrimary, part: Part, step: Step): boolean {
  const { row, bytes, start, end } = step;
  if (row.opcode !== ATOM) return true;
  const status = statusOf(primary, step);
  if (status !== RecordStatus.none) return status === RecordStatus.applied;
  part.forecast ??= new CommitForecast(primary);
  return row.keys?.isValid(bytes, keyEndOf(bytes, start), end) === true && part.forecast.isCertain(bytes, start, end);
}

/** Returns the steps of a wave, or null unless either all or none of them have log entries. */
function stepsIn(from: Connection, bytes: Uint8Array, at: number, limit: number, partitions: number): Step[] | null {
  if (at === limit || limit - at > WAVE_BYTES_MAX) return null;
  const steps: Step[] = [];
  for (let frame = at, end = at; frame < limit; frame = end) {
    const length = limit - frame < FRAME_HEADER_BYTES ? 0 : readU32(bytes, frame);
    end = frame + 4 + length;
    if (length < FRAME_LENGTH_MIN || end > limit || steps.length === WAVE_STEPS_MAX) return null;
    const [opcode, start] = [readU32(bytes, frame + 4), frame + FRAME_HEADER_BYTES];
    const isRead = READ_OPCODES.has(steps[0]?.row.opcode ?? opcode);
    const keyStart = start + (isRead ? codec.READ_KEY : WRITE_KEY);
    if (keyStart > end || !(isRead ? READ_OPCODES : LOGGED_OPCODES).has(opcode)) return null;
    const keyEnd = isRead ? keyStart + readU16(bytes, start + codec.READ_KEY_LENGTH) : keyEndOf(bytes, start);
    if (keyEnd > end || (!isRead && hasFlag(bytes, start, WriteFlag.uploaded | WriteFlag.fenced))) return null;
    const partition = partitionOfSlot(hashSlot(bytes, keyStart, keyEnd), partitions);
    const row = operationOf(opcode) as OperationRow;
    steps.push({ partition, row, from, messageId: readU32(bytes, frame + 8), bytes, start, end });
  }
  return steps;
}
