/**
 * Coordinates hot-key handling on one node. The primary counts reads, and once per second it offers frequently read
 * keys to more nodes (P5). Those nodes request a copy and then serve cached reads from it.
 *
 *   primary ── LEND ──► node ── BORW ──► primary ── COPY ──► node
 *   client ── cached GETK ──► primary or node ── COPY ──► client
 */

import { hashSlot, partitionOfSlot } from '../../base/hash-slot.ts';
import { CacheFlag, READ_FLAGS, READ_KEY } from '../../protocol/client-codec.ts';
import { isCopy } from '../../protocol/copy-codec.ts';
import { isCompleteDisplayText, toDisplayText } from '../../protocol/deadlock-cycle.ts';
import { KEY_BYTES_MAX } from '../../protocol/limits.ts';
import type { HotKeyFacts } from '../../protocol/node-facts.ts';
import { COPY, LEND } from '../../protocol/opcode.ts';
import type { User } from '../access/user.ts';
import type { Connection } from '../connection/connection.ts';
import type { ReplyTarget } from '../connection/reply.ts';
import type { NodeContext } from '../context.ts';
import type { LeasedReplies } from '../partition/leased-replies.ts';
import type { Peer } from '../peers/peer.ts';
import { Borrower, QUIET_SHARE } from './borrower.ts';
import { Lender } from './lender.ts';
import { isBackedUp, type Loan } from './loan.ts';
import { type CountedKey, ReadCounts } from './read-counts.ts';

const COUNT_MS = 1000;
const KEYS_MAX = 100;
/** Keys in the listing are truncated to this many bytes. */
const SHOWN_BYTES_MAX = 1024;
const utf8 = new TextDecoder('utf-8', { ignoreBOM: true });

export class HotKeys {
  /** Counts the reads of keys of which this node is the primary. */
  readonly counts: ReadCounts;
  readonly lender: Lender;
  readonly borrower: Borrower;
  /** The keys from the last counting interval that exceeded --hot-reads or have cached copies. */
  mostRead: readonly CountedKey[] = [];
  readonly #context: NodeContext;
  #countedAtMs: number;

  constructor(context: NodeContext, leased: Pick<LeasedReplies, 'may'>) {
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

  /**
   * Counts the cached read (GETK) in `bytes[start, end)` and replies with a COPY frame if possible. Returns false if
   * the request must be served as a normal read.
   */
  get(partition: number, to: ReplyTarget, messageId: number, bytes: Uint8Array, start: number, end: number): boolean {
    const keyStart = start + READ_KEY;
    const primary = this.#context.primaries[partition] ?? null;
    if (primary === null) return this.borrower.reply(to, messageId, bytes, keyStart, end);
    const keeps = ((bytes[start + READ_FLAGS] as number) & CacheFlag.keeps) !== 0;
    this.counts.read(bytes, keyStart, end, !keeps);
    return keeps
      ? this.lender.lendToClient(primary, to, messageId, bytes, keyStart, end)
      : this.lender.name(primary, to, messageId, bytes, keyStart, end);
  }

  /** Handles a LEND, BORW or COPY frame from a peer. Returns false if the frame is malformed. */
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
    this.mostRead = this.counts
      .take(seconds)
      .filter(({ key, reads }) => reads > settings.hotReads || this.lender.loans.get(key) !== null);
    for (const { key, movableReads } of this.mostRead)
      if (movableReads > settings.hotReads && settings.hotCopyMs > 0) this.#spread(key);
  }

  /**
   * Offers a hot key to randomly chosen nodes, doubling the number of nodes that hold a copy. The first offer goes to
   * one node.
   */
  #spread(key: Uint8Array): void {
    const { peers, random } = this.#context;
    const holders = this.lender.loans.get(key)?.nodes ?? [];
    const others = peers.filter((peer) => this.#canHold(peer) && !holders.includes(peer.slot));
    for (let left = Math.max(1, holders.length); left > 0 && others.length > 0; left -= 1) {
      const [peer] = others.splice(random.u32() % others.length, 1);
      (peer as Peer).isInUse = true;
      const { frames } = (peer as Peer).control as Connection;
      frames.write(LEND, 0, key);
    }
  }

  #canHold({ isNamed, healthy, memoryFull, control, slot }: Peer): boolean {
    if (!isNamed || !healthy || memoryFull || control === null || isBackedUp(control)) return false;
    return this.#context.clusterMap?.members[slot]?.role === 'data';
  }
}

type Row = Omit<HotKeyFacts, 'key'> & { readonly key: Uint8Array };

/**
 * Returns up to 100 hot keys for a node's status, most frequently read first. They are keys of which the node is
 * primary or holds a copy. If `user` is set, only keys that the user may read are included.
 */
export function hotFacts({ mostRead, lender, borrower }: HotKeys, user: User | null): HotKeyFacts[] {
  const counted = new Set(mostRead.map(({ key }) => lender.loans.get(key)));
  const rows: Row[] = [
    ...mostRead.map(({ key, reads }) => ofPrimary(key, reads, lender.loans.get(key))),
    ...lender.mostLent.filter((loan) => !counted.has(loan)).map((loan) => ofPrimary(loan.key, 0, loan)),
    ...borrower.borrowed
      .values()
      .filter(({ copy }) => copy !== null)
      .map(({ key, readsPerSecond }): Row => ({ key, role: 'copy', readsPerSecond, nodes: 0, clients: 0 })),
  ];
  return rows
    .filter(({ key }) => user === null || user.may('read', key))
    .sort((one, other) => other.readsPerSecond - one.readsPerSecond)
    .slice(0, KEYS_MAX)
    .map((row) => ({ ...row, ...keyFields(row.key) }));
}

function keyFields(bytes: Uint8Array): Pick<HotKeyFacts, 'key' | 'key64'> {
  const key = toDisplayText(utf8.decode(bytes.subarray(0, SHOWN_BYTES_MAX)));
  if (isCompleteDisplayText(key) || bytes.length > SHOWN_BYTES_MAX) return { key };
  return { key, key64: Buffer.from(bytes).toString('base64') };
}

function ofPrimary(key: Uint8Array, readsPerSecond: number, loan: Loan | null): Row {
  const nodes = loan?.nodes.length ?? 0;
  return { key, role: 'primary', readsPerSecond, nodes, clients: Math.max(0, (loan?.holders.size ?? 0) - nodes) };
}
