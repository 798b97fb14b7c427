/**
 * Finds out, before a snapshot is sent, whether the follower has read a copy of the partition from its local store
 * (S36). The primary asks with a SNAP frame that has no slice. The follower replies once it has finished reading, with
 * the digest of its copy if it has one.
 */

import { readU16, readU32 } from '../../base/bytes.ts';
import { BucketDigest } from '../../keyspace/bucket-digest.ts';
import { SNAP, SNPD } from '../../protocol/opcode.ts';
import * as codec from '../../protocol/peer-codec.ts';
import { type Follower, FollowerState } from '../../replication/follower.ts';
import type { BaseOffer } from '../../state/snapshot/base-comparison.ts';
import type { Connection } from '../connection/connection.ts';
import type { NodeContext } from '../context.ts';
import type { CopyPreloader } from '../durable/copy-preloader.ts';
import type { PartitionPrimary } from '../partition/partition-primary.ts';
import type { Peer } from '../peers/peer.ts';

const REPEAT_REQUEST_MS = 1000;
/** The transfer number in a question and its reply. No transfer has this number. */
export const QUESTION = 0;

interface Question {
  readonly partition: PartitionPrimary;
  /** The connection on which the follower was asked. A follower that has restarted since has another one. */
  readonly link: Connection;
  readonly askedAtMs: number;
  /** The follower's reply: null if it has no base copy, and undefined while the reply is pending. */
  offer?: BaseOffer | null;
}

/** The primary's side: asks the followers, and holds their replies until the snapshots start. */
export class BaseQuestions {
  readonly #context: NodeContext;
  readonly #questions: Map<Follower, Question> = new Map();

  constructor(context: NodeContext) {
    this.#context = context;
  }

  get bytes(): number {
    let bytes = 0;
    for (const { offer } of this.#questions.values()) bytes += offer?.digest.bytes ?? 0;
    return bytes;
  }

  /**
   * Returns the base copy to use for a snapshot that starts now, or null if there is none. Returns undefined if the
   * snapshot must wait for the follower's reply, and asks the follower if necessary.
   */
  takeOffer(partition: PartitionPrimary, follower: Follower, link: Connection): BaseOffer | null | undefined {
    const { clusterMap, nowMs } = this.#context;
    if (clusterMap?.store?.kind !== 'local') return null;
    const known = this.#questions.get(follower);
    if (known?.link === link && known.offer !== undefined) {
      this.#questions.delete(follower);
      return known.offer;
    }
    if (known?.link === link && nowMs - known.askedAtMs < REPEAT_REQUEST_MS) return undefined;
    this.#questions.set(follower, { partition, link, askedAtMs: nowMs });
    codec.beginNamed(link.frames, SNAP, 0, partition.id, partition.epoch);
    link.frames.u32(QUESTION);
    link.frames.end();
    return undefined;
  }

  /**
   * Records a follower's reply (SNPD). Returns the partition and the follower whose snapshot can now start, or null if
   * the reply is outdated. A reply without a valid digest means that the follower has no base copy.
   */
  onReply(peer: Peer, bytes: Uint8Array, start: number, end: number): readonly [PartitionPrimary, Follower] | null {
    const partition = this.#context.primaries[readU16(bytes, start + codec.SNAP_PARTITION)] ?? null;
    const follower = partition?.primary.follower(peer.slot) ?? null;
    if (follower === null || partition?.epoch !== readU32(bytes, start + codec.SNAP_CONFIGURATION)) return null;
    const question = this.#questions.get(follower);
    // Any other status means that the follower does not know this epoch yet. It is asked again later.
    if (question === undefined || bytes[start + codec.SNAPPED_STATUS] !== codec.SnapStatus.more) return null;
    const digest = BucketDigest.decode(bytes.subarray(start + codec.SNAPPED_DIGEST, end));
    question.offer = digest && { keys: readU32(bytes, start + codec.SNAPPED_KEYS), digest };
    return [partition, follower];
  }

  /** Forgets the followers that no longer need a snapshot. */
  tick(): void {
    for (const [follower, { partition }] of this.#questions) {
      const isCurrent = !partition.ended && partition.primary.followers.includes(follower);
      if (!isCurrent || follower.state !== FollowerState.needsSnapshot) this.#questions.delete(follower);
    }
  }
}

/** The follower's side: replies to each question as soon as it is known whether there is a base copy. */
export class BaseReplies {
  readonly #copies: CopyPreloader | null;
  /** The unanswered questions, by partition. */
  readonly #waiting: Map<number, { readonly peer: Peer; readonly epoch: number }> = new Map();

  constructor(copies: CopyPreloader | null) {
    this.#copies = copies;
    if (copies !== null) copies.onFinished = (partition): void => this.#reply(partition);
  }

  onQuestion(peer: Peer, partition: number, epoch: number): void {
    this.#waiting.set(partition, { peer, epoch });
    this.#reply(partition);
  }

  /** Replies to the questions that have been waiting for a store that no longer makes progress. */
  tick(): void {
    for (const partition of this.#waiting.keys()) this.#reply(partition);
  }

  #reply(partition: number): void {
    const question = this.#waiting.get(partition);
    if (question === undefined || this.#copies?.isExpected(partition)) return;
    this.#waiting.delete(partition);
    const frames = question.peer.bulk?.frames;
    if (frames === undefined) return;
    const copy = this.#copies?.get(partition);
    codec.beginNamed(frames, SNPD, 0, partition, question.epoch);
    frames.u32(QUESTION);
    frames.u8(codec.SnapStatus.more);
    if (copy?.digest) {
      frames.u32(copy.keys.size);
      frames.bytes(copy.digest.encode(), 0, copy.digest.bytes);
    }
    frames.end();
  }
}
