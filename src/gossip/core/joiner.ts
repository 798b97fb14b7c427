/**
 * Finds other members and heals network partitions. Periodically connects to the seed addresses given to `join` at
 * which no live member is known, and to a random member that is believed dead (V9).
 */
import { TICK_MS } from './context.ts';
import type { Parts } from './parts.ts';
import { ignoreStreamError } from './wire/stream.ts';

const DIAL_INTERVAL_MS = 5000;
const DIALS_WHEN_ALONE = 3;
/** How often a seed is re-resolved when all of its addresses already belong to live members. */
const RESOLVE_AGAIN_MS = 30_000;
/** How long join failures go unlogged. Processes that start together often fail to connect at first. */
const WARN_AFTER_MS = 3000;

interface Source {
  readonly givenMs: number;
  /**
   * Maps each resolved address to the ID of the member that last replied there, or to null if
   * none has. The field itself is null until the seed has been resolved.
   */
  addresses: Map<string, number | null> | null;
  resolvedMs: number;
  isResolving: boolean;
}

export class Joiner {
  readonly #parts: Parts;
  readonly #sources = new Map<string, Source>();
  readonly #dialing = new Set<string>();
  #pauseMs = DIAL_INTERVAL_MS;
  #dialedMs = 0;

  constructor(parts: Parts) {
    this.#parts = parts;
  }

  /** True if some seed is still unresolved, or has an address that may belong to a member other than this one. */
  get isSeeking(): boolean {
    const { id } = this.#parts.context;
    return [...this.#sources.values()].some(
      ({ addresses }) => addresses === null || [...addresses.values()].some((found) => found !== id),
    );
  }

  /** The number of seed addresses that do not belong to any known live member. */
  get missing(): number {
    const { self, live } = this.#parts.members;
    const known = new Set([self, ...live].flatMap(({ routes }) => routes));
    const unreached = [...this.#sources.values()].flatMap((source) => this.#unreachedAddresses(source));
    return new Set(unreached.filter((address) => !known.has(address))).size;
  }

  join(text: string): void {
    if (this.#sources.has(text)) return;
    const { nowMs } = this.#parts.context;
    const source: Source = { givenMs: nowMs, addresses: null, resolvedMs: -Infinity, isResolving: false };
    this.#sources.set(text, source);
    this.#pauseMs = TICK_MS;
    this.#dialedMs = nowMs;
    void this.#resolveAndDial(text, source, DIALS_WHEN_ALONE);
  }

  unjoin(text: string): void {
    this.#sources.delete(text);
  }

  tick(): void {
    const { context, members, exchanges } = this.#parts;
    if (context.nowMs - this.#dialedMs < this.#pauseMs) return;
    this.#dialedMs = context.nowMs;
    this.#pauseMs = Math.min(DIAL_INTERVAL_MS, 1.5 * this.#pauseMs);
    const calls = members.live.length === 0 ? DIALS_WHEN_ALONE : 1;
    const due = [...this.#sources].filter(([, source]) => this.#isDue(source));
    for (const [text, source] of context.sample(due, calls)) void this.#resolveAndDial(text, source, calls);
    // Pick a recently dead member half of the time, so that the long-dead ones do not use up all reconnect attempts.
    const lost = members.lost();
    const recent = lost.filter(({ state }) => state === 'dead');
    for (const member of context.sample(recent.length > 0 && context.randomBelow(2) === 0 ? recent : lost, 1))
      void exchanges.runWith(member);
  }

  #isDue(source: Source): boolean {
    const { context, members } = this.#parts;
    if (source.isResolving) return false;
    return (
      members.live.length === 0 ||
      context.nowMs - source.resolvedMs >= RESOLVE_AGAIN_MS ||
      this.#unreachedAddresses(source).length > 0
    );
  }

  #unreachedAddresses({ addresses }: Source): string[] {
    const { context, members } = this.#parts;
    return [...(addresses ?? [])]
      .filter(([, id]) => id !== context.id && (id === null || !members.isLive(id)))
      .map(([address]) => address);
  }

  async #resolveAndDial(text: string, source: Source, calls: number): Promise<void> {
    const { context } = this.#parts;
    source.isResolving = true;
    try {
      const found = await context.ports.resolve(text);
      source.addresses = new Map(found.map((address) => [address, source.addresses?.get(address) ?? null]));
      source.resolvedMs = context.nowMs;
    } catch (error) {
      this.#warnJoinFailed(source, text, error as Error);
    }
    source.isResolving = false;
    if (this.#sources.get(text) !== source) return;
    const lost = this.#unreachedAddresses(source);
    // A load-balanced address can hide members other than the one that replied. Recheck known addresses with a
    // probability such that about two members of the whole group do so in each round.
    const shouldRecheck = lost.length === 0 && context.randomBelow(this.#parts.members.live.length + 1) < 2;
    const addresses = (shouldRecheck ? [...(source.addresses?.keys() ?? [])] : lost).filter(
      (address) => !this.#dialing.has(address) && !(shouldRecheck && context.settings.addresses.includes(address)),
    );
    for (const address of context.sample(addresses, calls)) void this.#dial(source, address);
  }

  async #dial(source: Source, address: string): Promise<void> {
    const { context, members, streams, exchanges } = this.#parts;
    this.#dialing.add(address);
    try {
      const stream = await streams.toAddress(address, 'exchange');
      source.addresses?.set(address, stream.id);
      if (stream.id === context.id || members.isLive(stream.id)) stream.close();
      else await exchanges.run(stream);
    } catch (error) {
      ignoreStreamError(error);
      this.#warnJoinFailed(source, address, error as Error);
    }
    this.#dialing.delete(address);
  }

  #warnJoinFailed(source: Source, address: string, { message }: Error): void {
    const { context, members } = this.#parts;
    if (members.live.length > 0 || context.nowMs - source.givenMs < WARN_AFTER_MS) return;
    context.warn('gossip cannot join, and keeps trying', { address, why: message });
  }
}
