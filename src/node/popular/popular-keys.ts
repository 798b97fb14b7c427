/**
 * Popular keys at one node, put together: reads are counted, and what is read much is offered to more nodes each second (P5).
 *
 *      primary ── LEND ──► node ── BORW ──► primary ── COPY ──► node        client ── GETK cached ──► either ── COPY ──► client
 */
import { hashSlot, partitionOfSlot } from '../../base/hash-slot.ts';
import { COPIES_VERSION } from '../../base/versions.ts';
import { CacheFlag, READ_FLAGS, READ_KEY } from '../../protocol/client-codec.ts';
import { isCopy } from '../../protocol/copy-codec.ts';
import { KEY_BYTES_MAX } from '../../protocol/limits.ts';
import { COPY, LEND } from '../../protocol/opcode.ts';
import type { Connection } from '../connection/connection.ts';
import type { ReplyTarget } from '../connection/reply.ts';
import type { NodeContext } from '../context.ts';
import type { LeasedAnswers } from '../partition/leased-answers.ts';
import type { Peer } from '../peers/peer.ts';
import { Borrower, QUIET_SHARE } from './borrower.ts';
import { Lender } from './lender.ts';
import { isBackedUp } from './loan.ts';
import { type CountedKey, ReadCounts } from './read-counts.ts';

const COUNT_MS = 1000;

export class PopularKeys {
  /** Of the reads that come to this node as their primary. */
  readonly counts: ReadCounts;
  readonly lender: Lender;
  readonly borrower: Borrower;
  /** Keys of the last count that were read more than --hot-reads, or are lent. */
  popular: readonly CountedKey[] = [];
  readonly #context: NodeContext;
  #countedAtMs: number;

  constructor(context: NodeContext, leased: Pick<LeasedAnswers, 'may'>) {
    const { hotReads } = context.settings;
    this.#context = context;
    this.counts = new ReadCounts(
      hotReads === 0 ? Number.POSITIVE_INFINITY : hotReads * QUIET_SHARE,
      context.arena.hashKey.low,
    );
    this.lender = new Lender(context, leased);
    this.borrower = new Borrower(context);
    this.#countedAtMs = context.nowMs;
  }

  get bytes(): number {
    return this.lender.bytes + this.borrower.bytes;
  }

  /** Counts the cached GETK in `bytes[start, end)`, and answers it with COPY. False: it is to be served as any read. */
  get(partition: number, to: ReplyTarget, messageId: number, bytes: Uint8Array, start: number, end: number): boolean {
    const keyStart = start + READ_KEY;
    const primary = this.#context.primaries[partition] ?? null;
    if (primary === null) return this.borrower.answer(to, messageId, bytes, keyStart, end);
    const keeps = ((bytes[start + READ_FLAGS] as number) & CacheFlag.keeps) !== 0;
    this.counts.read(bytes, keyStart, end, !keeps);
    return keeps
      ? this.lender.lendToClient(primary, to, messageId, bytes, keyStart, end)
      : this.lender.name(primary, to, messageId, bytes, keyStart, end);
  }

  /** LEND, BORW or COPY of a peer. False: it is malformed. */
  frame(peer: Peer, connection: Connection): boolean {
    const { opcode, messageId, buffer, bodyStart, bodyEnd } = connection.decoder;
    const body = buffer.subarray(bodyStart, bodyEnd);
    const isSound = opcode === COPY ? isCopy(body, 0, body.length) : body.length > 0 && body.length <= KEY_BYTES_MAX;
    if (!isSound || !peer.isNamed) return isSound;
    if (opcode === COPY) this.borrower.received(messageId, body);
    else if (opcode === LEND) this.borrower.offered(this.#partitionOf(body), body);
    else {
      const primary = this.#context.primaries[this.#partitionOf(body)];
      if (primary) this.lender.lendToNode(primary, connection, messageId, body);
    }
    return true;
  }

  #partitionOf(key: Uint8Array): number {
    return partitionOfSlot(hashSlot(key, 0, key.length), this.#context.partitionCount);
  }

  tick(): void {
    const { nowMs, settings } = this.#context;
    this.borrower.tick();
    if (nowMs - this.#countedAtMs < COUNT_MS) return;
    const seconds = (nowMs - this.#countedAtMs) / 1000;
    this.#countedAtMs = nowMs;
    this.lender.sweep();
    this.borrower.count(seconds);
    this.popular = this.counts
      .take(seconds)
      .filter(({ key, reads }) => reads > settings.hotReads || this.lender.loans.get(key) !== null);
    for (const { key, movableReads } of this.popular)
      if (movableReads > settings.hotReads && settings.hotCopyMs > 0) this.#spread(key);
  }

  /** Offers the key to as many more nodes as hold it. */
  #spread(key: Uint8Array): void {
    const { peers, random } = this.#context;
    const holders = this.lender.loans.get(key)?.nodes ?? [];
    const others = peers.filter((peer) => this.#canHold(peer) && !holders.includes(peer.slot));
    for (let left = Math.max(1, holders.length); left > 0 && others.length > 0; left -= 1) {
      const [peer] = others.splice(random.u32() % others.length, 1);
      const { frames } = (peer as Peer).control as Connection;
      frames.begin(LEND, 0);
      frames.bytes(key, 0, key.length);
      frames.end();
    }
  }

  #canHold({ isNamed, healthy, memoryFull, control, protocolVersion, slot }: Peer): boolean {
    if (!isNamed || !healthy || memoryFull || control === null || isBackedUp(control)) return false;
    return protocolVersion >= COPIES_VERSION && this.#context.clusterMap?.members[slot]?.role === 'data';
  }
}
