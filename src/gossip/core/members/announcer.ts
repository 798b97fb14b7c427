/**
 * Reports members that join, fail or leave to the listener. If a member keeps failing and returning (flapping), its
 * return is reported only after it has been stable for 30 s (V11).
 */
import type { GossipContext } from '../context.ts';
import type { Member } from './member.ts';

const FLAPS = 3;
const FLAPS_WITHIN_MS = 5 * 60_000;
const STEADY_MS = 30_000;

export class Announcer {
  readonly #context: GossipContext;
  /**
   * The times of each member's recent failures. Keyed by name, so that a process in a crash loop counts as flapping.
   */
  readonly #deathsMs = new Map<string, number[]>();
  readonly #heldSinceMs = new Map<Member, number>();

  constructor(context: GossipContext) {
    this.#context = context;
  }

  onMemberJoined(member: Member): void {
    if (this.#recentDeaths(member.name).length < FLAPS) return this.#announce(member, 'alive');
    this.#heldSinceMs.set(member, this.#context.nowMs);
    this.#context.warn('gossip member flaps: it is announced after 30 s without a gap', { member: member.name });
  }

  /**
   * Announces that a member is dead or has left. A restarted member often joins before its previous run is declared
   * dead. The new run is then announced again, so that the last event for a name is `alive` while a member with that
   * name is running.
   *
   * @param live The other members that are still alive or suspect.
   */
  onMemberGone(member: Member, live: readonly Member[]): void {
    const { name, state } = member;
    if (state !== 'left') this.#deathsMs.set(name, [...this.#recentDeaths(name), this.#context.nowMs].slice(-FLAPS));
    if (this.#heldSinceMs.delete(member)) return;
    this.#announce(member, state === 'left' ? state : 'dead');
    const successor = live.findLast((other) => other.name === name && !this.#heldSinceMs.has(other));
    if (successor !== undefined) this.#announce(successor, 'alive');
  }

  tick(): void {
    for (const [member, sinceMs] of this.#heldSinceMs) {
      if (member.state !== 'alive' || this.#context.nowMs - sinceMs < STEADY_MS) continue;
      this.#heldSinceMs.delete(member);
      this.#announce(member, 'alive');
    }
  }

  sweep(): void {
    for (const name of this.#deathsMs.keys()) if (this.#recentDeaths(name).length === 0) this.#deathsMs.delete(name);
  }

  #recentDeaths(name: string): number[] {
    return this.#deathsMs.get(name)?.filter((atMs) => this.#context.nowMs - atMs < FLAPS_WITHIN_MS) ?? [];
  }

  #announce(member: Member, state: 'alive' | 'dead' | 'left'): void {
    this.#context.listener.memberChanged({ ...member.info(), state });
  }
}
