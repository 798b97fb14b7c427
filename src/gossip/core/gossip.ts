/**
 * The entry point to the gossip protocol. A `Gossip` is one member of a group, with its own replica of the shared map.
 * All I/O goes through injected interfaces. The protocol is described in docs/internals/gossip.md.
 */

import type { Channel, ChannelHandler } from '../../base/ports.ts';
import { KeyvalError, usage } from '../../errors.ts';
import { GossipContext } from './context.ts';
import { NAME_BYTES_MAX } from './limits.ts';
import { checkWrite, type Entry, quoteKey } from './map/entry.ts';
import type { Member } from './members/member.ts';
import { Parts } from './parts.ts';
import type { Change, GossipCounts, GossipListener, GossipPorts, GossipSettings, MemberInfo, Quorum } from './ports.ts';
import { QuorumCall } from './quorum-call.ts';
import { utf8 } from './wire/fields.ts';
import { addressRuleText } from './wire/private-address.ts';
import { serveRequests } from './wire/requests.ts';

const LEAVE_TIMEOUT_MS = 300;
const LEAVE_FANOUT = 3;
const HAND_OVER_MS = 1700;
/** How long to wait for one peer in the final sync. A slower peer may be dead, so another is then tried in parallel. */
const PEER_TIMEOUT_MS = 400;
const RETRY_MS = 40;

export class Gossip {
  readonly name: string;
  readonly counts: GossipCounts;
  readonly #parts: Parts;
  #ending: Promise<void> | null = null;

  /** @throws KeyvalError KV_USAGE if the member name is empty, longer than 128 bytes or not well-formed Unicode. */
  constructor(settings: GossipSettings, ports: GossipPorts, listener: GossipListener) {
    const { name, secret } = settings;
    if (name === '' || !name.isWellFormed() || utf8(name).length > NAME_BYTES_MAX) {
      throw usage(`the gossip member name must be a string of 1 to ${NAME_BYTES_MAX} bytes, got ${quoteKey(name)}`);
    }
    this.#parts = new Parts(new GossipContext(settings, ports, listener));
    this.name = name;
    this.counts = this.#parts.context.counts;
    if (secret === null)
      ports.log.write('warn', `gossip has no secret: ${addressRuleText(settings.isLoopbackOnly)}`, {});
  }

  /** True if this member has completed its initial state sync, or is alone and has no other member to join. */
  get isSynced(): boolean {
    return this.#parts.isSynced;
  }

  get size(): { readonly keys: number; readonly bytes: number } {
    return { keys: this.#parts.map.valueCount, bytes: this.#parts.map.bytes };
  }

  /** Returns the cluster time in milliseconds: the clock that the members agree on and use to timestamp writes. */
  nowMs(): number {
    return this.#parts.time.nowMs;
  }

  /** Handles an incoming UDP datagram. The content and the sender's address are untrusted. */
  received(datagram: Uint8Array, from: string): void {
    if (!this.#parts.context.isStopped) this.#parts.datagrams.received(datagram, from);
  }

  accept(channel: Channel): ChannelHandler {
    const parts = this.#parts;
    return parts.streams.accept(channel, async (stream, purpose) => {
      if (purpose === 'exchange') await parts.exchanges.run(stream).then(() => stream.end());
      else if (parts.time.isSettled) await serveRequests(stream, (request) => parts.handleRequest(request, stream.id));
    });
  }

  /** Adds a seed, such as an address or a DNS name. It is re-resolved periodically with `GossipPorts.resolve`. */
  join(source: string): void {
    if (!this.#parts.context.isStopped) this.#parts.joiner.join(source);
  }

  unjoin(source: string): void {
    this.#parts.joiner.unjoin(source);
  }

  get(key: string): Change | undefined {
    return valueIn(this.#parts.map.get(key));
  }

  /** Returns the latest write of a key, even if it is a deletion whose tombstone is still retained. */
  last(key: string): Change | undefined {
    return this.#parts.map.get(key) ?? undefined;
  }

  /**
   * Returns true if this member has seen all writes of `writer` up to the sequence number `number`. If such a write is
   * not in the map, it has been overwritten or deleted.
   */
  hasSeen(writer: number, number: number): boolean {
    return number <= this.#parts.map.vector.upTo(writer);
  }

  values(): Iterable<Change> {
    return this.#parts.map.values();
  }

  /**
   * Writes a key locally and broadcasts the write. A null value deletes the key. The map retains `value` without
   * copying it, so the caller must not modify it afterwards.
   * @throws KeyvalError KV_BAD_KEY or KV_TOO_LARGE for an invalid key or value, KV_OUT_OF_MEMORY if the map is full, or
   *   KV_CLOSED if the member has stopped.
   */
  set(key: string, value: Uint8Array | null): void {
    this.#check(key, value);
    this.#parts.write(key, value);
  }

  /**
   * Reads a key from a quorum of its replicas. Resolves with undefined if the key does not exist.
   * @throws KeyvalError KV_NO_QUORUM if too few replicas reply in time.
   */
  async quorumGet(key: string, quorum: Quorum): Promise<Change | undefined> {
    this.#check(key, null);
    return valueIn(await new QuorumCall(this.#parts, key, quorum).get());
  }

  /**
   * Writes a key and waits until a quorum of its replicas has stored it. A null value deletes the key.
   * @throws KeyvalError KV_NO_QUORUM if nothing was written, KV_AMBIGUOUS if the write was made but too few replicas
   *   acknowledged it, or any error that `set` throws.
   */
  async quorumSet(key: string, value: Uint8Array | null, quorum: Quorum): Promise<void> {
    this.#check(key, value);
    await new QuorumCall(this.#parts, key, quorum).set(value);
  }

  replicasOf(key: string, n: number): MemberInfo[] {
    return this.#infos(this.#parts.placement.of(key, n));
  }

  /** Returns all known members, starting with this one. Includes members that died or left in the last 24 hours. */
  members(): MemberInfo[] {
    return this.#infos(this.#parts.members.all());
  }

  /**
   * Shuts down gracefully within 2 s: syncs this member's writes to a peer, announces that it is leaving, and stops
   * (V11).
   */
  end(): Promise<void> {
    this.#ending ??= this.#end();
    return this.#ending;
  }

  /** Stops immediately, after announcing the departure to up to three peers by UDP. Waits for no acknowledgement. */
  stop(): void {
    const { context, members, datagrams, news, streams } = this.#parts;
    if (context.isStopped) return;
    members.self.state = 'left';
    members.self.sinceMs = context.nowMs;
    news.flush();
    const linked = members.live.filter((member) => datagrams.linkTo(member) !== null);
    const record = members.self.record(context.nowMs);
    for (const member of context.sample(linked, LEAVE_FANOUT))
      datagrams.sendMessage(member, { kind: 'member', record });
    context.stop();
    streams.close();
  }

  async #end(): Promise<void> {
    const { context, members, requests, map } = this.#parts;
    this.#parts.isEnding = true;
    if (map.bytes > 0) await handOver(this.#parts);
    members.self.state = 'left';
    members.self.sinceMs = context.nowMs;
    const notifications = context
      .sample(members.live, LEAVE_FANOUT)
      .map((member) => requests.request(member, { kind: 'ping', sequence: 0, records: members.recordsFor(member.id) }));
    await context.withTimeout(LEAVE_TIMEOUT_MS, Promise.all(notifications));
    this.stop();
  }

  #check(key: string, value: Uint8Array | null): void {
    if (this.#ending !== null || this.#parts.context.isStopped)
      throw new KeyvalError('KV_CLOSED', 'this gossip member has shut down');
    checkWrite(key, value);
  }

  #infos(members: readonly Member[]): MemberInfo[] {
    return members.map((member) => member.info(member === this.#parts.members.self));
  }
}

function valueIn(entry: Entry | null): Change | undefined {
  return entry === null || entry.value === null ? undefined : entry;
}

/**
 * Runs a final state sync with a remaining peer when a member shuts down, so that its writes survive. UDP broadcasts
 * are not enough, because they can be lost or leave gaps in the writer's sequence numbers (V11).
 */
async function handOver(parts: Parts): Promise<void> {
  const { context, members, exchanges } = parts;
  const untilMs = context.nowMs + HAND_OVER_MS;
  const contacted = new Set<Member>();
  let running = 0;
  let isStored = false;
  const offer = async (member: Member): Promise<void> => {
    contacted.add(member);
    running += 1;
    const outcome = await exchanges.runWith(member);
    running -= 1;
    isStored ||= outcome === 'stored';
    if (outcome !== 'failed') return;
    contacted.delete(member);
    await context.sleep(RETRY_MS);
  };
  while (!isStored && !context.isStopped && context.nowMs < untilMs) {
    const candidates = members.live.filter((one) => !contacted.has(one));
    const [member] = context.sample(candidates, 1);
    if (member === undefined && running === 0 && (parts.isSynced || contacted.size > 0)) return;
    const waitMs = Math.min(member === undefined ? RETRY_MS : PEER_TIMEOUT_MS, untilMs - context.nowMs);
    await context.withTimeout(waitMs, member && offer(member));
  }
  if (!isStored && parts.hasWritten)
    context.warn('gossip ends before another member has confirmed its last writes', {});
}
