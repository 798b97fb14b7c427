/**
 * Writes of values too large for one frame. The value first goes to every replica that must hold it, in pieces on the bulk
 * link; when all of them have it whole, one small entry of the log names it and commits like any other. Until then nothing
 * is appended: a replica that is lost on the way means "not done". A follower that comes later gets the value before the
 * entry that names it, too.
 */
import type { KeyvalError } from '../../errors.ts';
import { sendUpload } from '../../protocol/pieces.ts';
import { renameUpload } from '../../protocol/write.ts';
import type { Follower } from '../../replication/follower.ts';
import type { Connection } from '../connection/connection.ts';
import { replyFail, replyMoved } from '../connection/reply.ts';
import type { NodeContext } from '../context.ts';
import type { PartitionPrimary } from '../partition/partition-primary.ts';
import type { Peer } from '../peers/peer.ts';
import { dropLeftUploads } from './left-uploads.ts';

interface LargeWrite {
  readonly upload: number;
  readonly partition: PartitionPrimary;
  readonly kind: number;
  readonly to: Connection;
  readonly messageId: number;
  readonly body: Uint8Array;
  readonly value: Uint8Array;
  /** Slots of those that are to have the value. */
  readonly members: readonly number[];
  /** Of them, those that have not yet said that they have it. */
  readonly missing: Set<number>;
  /** Peers to which pieces are still on their way. */
  readonly sending: Set<Peer>;
  /** Peers to which some have left, with how many drops they had been told of before. */
  readonly begun: Map<Peer, number>;
  failed: boolean;
}

/** A value that a follower needs before an entry that is in the log already. */
interface Carried {
  readonly peer: Peer;
  readonly upload: number;
  readonly partition: PartitionPrimary;
  readonly position: number;
  readonly member: number;
  /** Drops that the peer had been told of before the first piece left; −1: none has. */
  begunAt: number;
  /** Pieces may still be on their way. */
  sending: boolean;
  ended: boolean;
}

export class LargeWrites {
  readonly #context: NodeContext;
  readonly #writes: Map<number, LargeWrite> = new Map();
  readonly #carried: Set<Carried> = new Set();
  #bytes = 0;

  constructor(context: NodeContext) {
    this.#context = context;
  }

  /** Memory held by values that no entry names yet. */
  get bytes(): number {
    return this.#bytes;
  }

  begin(
    partition: PartitionPrimary,
    kind: number,
    to: Connection,
    messageId: number,
    body: Uint8Array,
    value: Uint8Array,
  ): void {
    if (!partition.writable) return void partition.refuseNow(to, messageId);
    const members = partition.primary.followers.filter(({ mustHold }) => mustHold).map(({ member }) => member);
    const write: LargeWrite = {
      upload: this.#newUpload(partition),
      partition,
      kind,
      to,
      messageId,
      body,
      value,
      members,
      missing: new Set(members),
      sending: new Set(),
      begun: new Map(),
      failed: false,
    };
    this.#writes.set(write.upload, write);
    this.#bytes += value.length;
    if (members.length === 0) return this.#append(write);
    for (const member of members) if (!write.failed) this.#send(write, member);
  }

  /** Numbers of several primaries may meet in one log: chance keeps them apart. */
  #newUpload(partition: PartitionPrimary): number {
    for (;;) {
      const upload = this.#context.random.u32();
      if (!this.#writes.has(upload) && !partition.kept.hasNamed(upload)) return upload;
    }
  }

  #send(write: LargeWrite, member: number): void {
    const peer = this.#context.members.peerOf(member);
    const link = peer?.bulk ?? null;
    if (peer === null || !peer.healthy || link === null) {
      return this.#fail(write, peer === null ? `the member in slot ${member} is away` : `${peer.name}: ${peer.reason}`);
    }
    write.sending.add(peer);
    sendUpload(link.queue, write.upload, write.upload, write.value, () => !this.#goesOn(write, peer))
      .then(() => this.#sentTo(write, peer))
      .catch((error: unknown) => this.#notSent(peer, link, error));
  }

  /** Asked before each piece. */
  #goesOn(write: LargeWrite, peer: Peer): boolean {
    if (!this.#writes.has(write.upload)) return false;
    if (!write.begun.has(peer)) write.begun.set(peer, peer.pieceDrops.added);
    return true;
  }

  #notSent(peer: Peer, link: Connection, error: unknown): void {
    this.#context.log.write('error', 'large value not sent', { peer: peer.name, message: String(error) });
    link.destroy();
  }

  /** All pieces have left, or the write has failed meanwhile: then the peer is told to forget what it got. */
  #sentTo(write: LargeWrite, peer: Peer): void {
    write.sending.delete(peer);
    if (write.failed) this.#drop(write, peer);
  }

  /** A peer has the whole value, or could not take it. */
  uploaded(peer: Peer, upload: number, error: KeyvalError | null): void {
    const write = this.#writes.get(upload);
    if (write === undefined) return this.#cameLater(peer, upload, error);
    peer.pieceDrops.answered(write.begun.get(peer) ?? 0);
    if (error !== null) return this.#fail(write, error.message);
    write.missing.delete(peer.slot);
    if (write.missing.size === 0) this.#append(write);
  }

  #append(write: LargeWrite): void {
    const { partition, upload, body, members } = write;
    this.#writes.delete(upload);
    this.#bytes -= write.value.length;
    renameUpload(body, 0, upload);
    partition.kept.name(upload, write.value);
    const position = partition.log.next;
    const appended = partition.write(write.kind, write.to, write.messageId, body, 0, body.length);
    if (!appended) {
      partition.kept.unname(upload);
      return this.#dropAt(write);
    }
    for (let at = position; at < partition.log.next; at += 1) {
      if (at >= partition.applied && partition.kept.uploadAt(at) === upload)
        partition.holders.set(at, new Set(members));
    }
    if (partition.applied < partition.log.next) return;
    partition.kept.letGo(upload);
    this.gone(upload, new Set(members)); // they stopped following while the value was on its way
  }

  #fail(write: LargeWrite, reason: string): void {
    if (!this.#writes.delete(write.upload)) return;
    this.#bytes -= write.value.length;
    this.#dropAt(write);
    replyFail(write.to, write.messageId, 'KV_NO_QUORUM', `partition ${write.partition.id}: ${reason}`);
  }

  #dropAt(write: LargeWrite): void {
    write.failed = true;
    for (const member of write.members) {
      const peer = this.#context.members.peerOf(member);
      if (peer !== null && !write.sending.has(peer)) this.#drop(write, peer);
    }
  }

  #drop({ upload, begun }: LargeWrite, peer: Peer): void {
    if (begun.has(peer)) peer.pieceDrops.add(upload, peer.bulk);
  }

  // ---- followers that come later

  /** True when `follower` may be sent the entry at `position`; otherwise its value is on the way, and comes first. */
  hasLarge(partition: PartitionPrimary, follower: Follower, position: number): boolean {
    const holders = partition.holders.get(position);
    if (holders === undefined || holders.has(follower.member)) return true;
    this.#carry(partition, follower.member, position);
    return false;
  }

  #carry(partition: PartitionPrimary, member: number, position: number): void {
    const upload = partition.kept.uploadAt(position);
    const peer = this.#context.members.peerOf(member);
    const link = peer?.bulk ?? null;
    const value = partition.kept.named(upload);
    if (peer === null || link === null || value === null) return;
    if (peer.entryDrops.has(upload)) return; // what it is told to forget would be this one
    for (const one of this.#carried) if (one.peer === peer && one.upload === upload) return;
    peer.pieceDrops.takeBack(upload);
    const carried: Carried = { peer, upload, partition, position, member, begunAt: -1, sending: true, ended: false };
    this.#carried.add(carried);
    const givenUp = (): boolean => {
      if (!carried.ended && carried.begunAt < 0) carried.begunAt = peer.pieceDrops.added;
      return carried.ended;
    };
    sendUpload(link.queue, upload, upload, value, givenUp)
      .then(() => {
        carried.sending = false;
        if (!carried.ended) return;
        this.#dropCarried(carried);
        this.goOn();
      })
      .catch((error: unknown) => this.#notSent(peer, link, error));
  }

  #cameLater(peer: Peer, upload: number, error: KeyvalError | null): void {
    for (const carried of this.#carried) {
      if (carried.peer !== peer || carried.upload !== upload || carried.ended) continue;
      this.#carried.delete(carried);
      peer.pieceDrops.answered(carried.begunAt);
      const holders = carried.partition.holders.get(carried.position);
      if (error === null && holders !== undefined) holders.add(carried.member);
      else if (error === null) peer.pieceDrops.add(upload, peer.bulk); // too late: the entry has left the log
      carried.partition.changed();
    }
  }

  // ---- ends

  /** The primary's epoch is over: what was not appended is certainly not done, and no entry is sent any more. */
  epochEnded(partition: PartitionPrimary): void {
    for (const write of [...this.#writes.values()]) {
      if (write.partition !== partition) continue;
      this.#writes.delete(write.upload);
      this.#bytes -= write.value.length;
      this.#dropAt(write);
      replyMoved(write.to, write.messageId, partition.id, this.#context.primaryOf(partition.id));
    }
    this.#endCarried((carried) => carried.partition === partition);
    for (const [position, holders] of partition.holders)
      if (position >= partition.log.first) this.gone(partition.kept.uploadAt(position), holders);
  }

  /**
   * An entry will not be sent any more. Who has its value, and was not sent it, is to forget the value; so is who had the entry
   * already when the value came. All are told: to the others it is nothing.
   */
  gone(upload: number, holders: ReadonlySet<number>): void {
    if (upload < 0) return;
    for (const member of holders) this.#context.members.peerOf(member)?.entryDrops.add(upload);
  }

  /** To be called with each heartbeat. */
  tick(): void {
    const { peers, backups, nowMs } = this.#context;
    for (const { entryDrops, control } of peers) if (control !== null) entryDrops.tell(control, nowMs);
    dropLeftUploads(peers, backups, nowMs);
  }

  /** A peer has answered the heartbeat that left at `sentMs`. */
  beaten({ entryDrops }: Peer, sentMs: number): void {
    if (entryDrops.answered(sentMs)) this.goOn();
  }

  /** Values that could not be sent to followers may now go. */
  goOn(): void {
    for (const partition of this.#context.primaries)
      if (partition !== null && partition.holders.size > 0) partition.changed();
  }

  #endCarried(isOver: (carried: Carried) => boolean): void {
    for (const carried of [...this.#carried]) {
      if (carried.ended || !isOver(carried)) continue;
      carried.ended = true;
      if (!carried.sending) this.#dropCarried(carried);
    }
  }

  /** Behind the last piece; until then the value cannot be sent again. */
  #dropCarried(carried: Carried): void {
    const { peer, upload, begunAt } = carried;
    this.#carried.delete(carried);
    if (begunAt >= 0) peer.pieceDrops.add(upload, peer.bulk);
  }

  bulkLinked(peer: Peer): void {
    peer.pieceDrops.linked(peer.bulk as Connection);
    this.goOn();
  }

  /** A member is another incarnation than before, which has nothing of what the former one had confirmed. */
  forgotten(member: number): void {
    for (const write of [...this.#writes.values()]) {
      if (write.members.includes(member)) this.#fail(write, `the member in slot ${member} was restarted`);
    }
  }

  /** The bulk link of a peer broke: what it had not confirmed is not done. */
  linkLost(peer: Peer): void {
    for (const write of [...this.#writes.values()]) {
      if (write.missing.has(peer.slot)) this.#fail(write, `the bulk link to ${peer.name} broke`);
    }
    this.#endCarried((carried) => carried.peer === peer);
  }
}
