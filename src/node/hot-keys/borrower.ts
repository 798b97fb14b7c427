/**
 * Caches copies of hot keys whose primary is another node, and serves cached reads from them.
 *
 * The node requests a copy when the primary offers one, renews it from the current primary after half of its lifetime,
 * and drops it when it is rarely read (P5). Copies are never passed on to other caches (P3).
 */
import { readU32 } from '../../base/bytes.ts';
import { origins } from '../../base/origins.ts';
import { GOT_EPOCH, GOT_FLAGS, GOT_TTL, GotFlag } from '../../protocol/client-codec.ts';
import { COPY_LENT, COPY_STAMP, copyKeyStart, copyValueStart } from '../../protocol/copy-codec.ts';
import { LentCopy } from '../../protocol/lent-copy.ts';
import { BORW, COPY } from '../../protocol/opcode.ts';
import type { ReplyTarget } from '../connection/reply.ts';
import type { NodeContext } from '../context.ts';
import { bytesInMap, KeyMap } from './key-map.ts';
import { isBackedUp } from './loan.ts';

/** The maximum memory for copies of hot keys on one node (P6). */
const BYTES_MAX: number = 64 * 1024 * 1024;
/** A copy of a hot key is dropped if its read rate stays below this fraction of --hot-reads for QUIET_MS (P5). */
export const QUIET_SHARE = 0.1;
const QUIET_MS = 10_000;
/**
 * The minimum and maximum interval between two requests for the same copy. The maximum is also the timeout for a reply.
 */
const RENEW_MS_MIN = 20;
const RENEW_MS_MAX = 400;

export interface Borrowed {
  readonly key: Uint8Array;
  readonly partition: number;
  copy: LentCopy | null;
  /** The message ID of the pending request for a copy (BORW), or 0 if no request is pending. */
  messageId: number;
  askedMs: number;
  askedUnixMs: number;
  /** The number of reads in the current counting interval. `readsPerSecond` is the rate in the previous interval. */
  reads: number;
  readsPerSecond: number;
  busyAtMs: number;
}

export class Borrower {
  readonly borrowed: KeyMap<Borrowed>;
  bytes = 0;
  /** The number of reads that this node has served from copies. */
  served = 0;
  readonly #context: NodeContext;
  #lastMessageId: number = origins.loan;
  /** The cached wall-clock time, which is refreshed only when the node's monotonic clock has advanced. */
  #unixMs = 0;
  #unixReadAtMs = -1;

  constructor(context: NodeContext) {
    this.#context = context;
    this.borrowed = new KeyMap(context.arena);
  }

  /**
   * Replies to a cached read of the key `bytes[start, end)` from the local copy. Returns false if there is no valid
   * copy.
   */
  reply(to: ReplyTarget, messageId: number, bytes: Uint8Array, start: number, end: number): boolean {
    const borrowed = this.borrowed.get(bytes, start, end);
    if (borrowed === null) return false;
    this.#renew(borrowed);
    const { copy } = borrowed;
    const { nowMs } = this.#context;
    const ageMs = copy === null ? -1 : copy.ageMs(nowMs, this.#wallClock());
    if (copy === null || ageMs < 0 || to.closed) return false;
    const { frames } = to;
    const { body } = copy;
    frames.begin(COPY, messageId);
    frames.u8((body[GOT_FLAGS] as number) | GotFlag.stale);
    frames.bytes(body, GOT_EPOCH, GOT_TTL);
    frames.u48(copy.ttlMs(nowMs));
    frames.u32(ageMs);
    frames.bytes(body, COPY_STAMP, COPY_LENT);
    frames.u32(0); // The client must not cache this reply.
    frames.u8(0);
    frames.u16(0);
    frames.bytes(body, copyValueStart(body, 0), body.length);
    frames.end();
    borrowed.reads += 1;
    this.served += 1;
    return true;
  }

  #wallClock(): number {
    const { nowMs, ports } = this.#context;
    if (nowMs !== this.#unixReadAtMs) this.#unixMs = ports.clock.unixMs();
    this.#unixReadAtMs = nowMs;
    return this.#unixMs;
  }

  /** Handles a primary's offer of a hot key (LEND) by requesting a copy, if there is memory for it. */
  offered(partition: number, key: Uint8Array): void {
    const { settings, nowMs } = this.#context;
    if (settings.hotReads === 0 || settings.hotCopyMs === 0) return;
    if (this.borrowed.get(key) !== null || !this.#grow(bytesInMap(key.length))) return;
    const borrowed: Borrowed = {
      key: key.slice(),
      partition,
      copy: null,
      messageId: 0,
      askedMs: Number.NEGATIVE_INFINITY,
      askedUnixMs: 0,
      reads: 0,
      readsPerSecond: 0,
      busyAtMs: nowMs,
    };
    this.borrowed.add(borrowed);
    this.#renew(borrowed);
  }

  /**
   * Handles a COPY frame, which is either the reply to a request for a copy or, with message ID 0, a pushed update of
   * the value.
   */
  received(messageId: number, body: Uint8Array): void {
    const borrowed = this.borrowed.get(body, copyKeyStart(body, 0), copyValueStart(body, 0));
    if (borrowed === null) return;
    const { nowMs, settings } = this.#context;
    const bytesBefore = bytesOf(borrowed);
    if (messageId === 0) borrowed.copy?.update(body.slice(), nowMs);
    else if (messageId === borrowed.messageId) {
      borrowed.messageId = 0;
      if (readU32(body, COPY_LENT) > 0) borrowed.copy = new LentCopy(body.slice(), borrowed, nowMs, settings.hotCopyMs);
    }
    if (!this.#grow(bytesOf(borrowed) - bytesBefore)) this.#drop(borrowed, bytesBefore);
  }

  /** Adjusts the memory accounted to copies by `bytes`. Returns false if an increase does not fit. */
  #grow(bytes: number): boolean {
    if (bytes > 0 && (this.bytes + bytes > BYTES_MAX || !this.#context.memory.reserveSpare(bytes))) return false;
    this.bytes += bytes;
    return true;
  }

  #drop(borrowed: Borrowed, bytes: number = bytesOf(borrowed)): void {
    this.bytes -= bytes;
    this.borrowed.delete(borrowed);
  }

  #renew(borrowed: Borrowed): void {
    const context = this.#context;
    const { key, copy, messageId, askedMs, partition } = borrowed;
    const halfMs = copy === null || messageId !== 0 ? RENEW_MS_MAX : copy.lifeMs / 2;
    if (context.nowMs - askedMs < Math.max(RENEW_MS_MIN, Math.min(RENEW_MS_MAX, halfMs))) return;
    const peer = context.members.peerOf(context.primaryOf(partition));
    if (!peer?.control || isBackedUp(peer.control)) return;
    this.#lastMessageId = (this.#lastMessageId % 0x3fff_ffff) + 1;
    borrowed.messageId = this.#lastMessageId;
    borrowed.askedMs = context.nowMs;
    borrowed.askedUnixMs = this.#wallClock();
    peer.control.frames.write(BORW, borrowed.messageId, key);
  }

  tick(): void {
    if (this.borrowed.size === 0) return;
    const { primaries, memory } = this.#context;
    for (const borrowed of this.borrowed.values()) {
      if (primaries[borrowed.partition] || memory.full) this.#drop(borrowed);
      else this.#renew(borrowed);
    }
  }

  /**
   * Updates each copy's read rate over the last `seconds`, and drops the copies that have been rarely read for too
   * long.
   */
  count(seconds: number): void {
    const { nowMs, settings } = this.#context;
    for (const borrowed of this.borrowed.values()) {
      borrowed.readsPerSecond = Math.round(borrowed.reads / seconds);
      borrowed.reads = 0;
      if (borrowed.readsPerSecond >= settings.hotReads * QUIET_SHARE) borrowed.busyAtMs = nowMs;
      else if (nowMs - borrowed.busyAtMs >= QUIET_MS) this.#drop(borrowed);
    }
  }
}

function bytesOf({ key, copy }: Borrowed): number {
  return bytesInMap(key.length) + (copy?.body.length ?? 0);
}
