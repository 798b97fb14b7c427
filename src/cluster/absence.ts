/**
 * Tracks how long each member has been absent, which decides when its replicas are reassigned (H3).
 *
 * Absence accumulates while a member is down and decays at a tenth of that rate while it is up, so a member that
 * returns for one second every minute still counts as absent. The cluster map records absence in wall-clock time. The
 * commander continues the count on its own monotonic clock, and replaces a member only after it has itself observed the
 * absence for a while, unless the outage of its zone blocks writes (H2).
 */
import type { ClusterMap, MapMember } from './cluster-map.ts';

/** The initial values for a member that has never been down and is not being removed. */
export const NEVER_ABSENT: Pick<MapMember, 'absentMs' | 'healthSinceMs' | 'drainTo'> = {
  absentMs: 0,
  healthSinceMs: 0,
  drainTo: null,
};

/** Accumulated absence decays this many times more slowly than it grows. */
const DECAY_DIVISOR = 10;

/** Returns the member's accumulated absence at `unixMs` in milliseconds, according to the cluster map. */
export function absenceOf({ health, absentMs, healthSinceMs }: MapMember, unixMs: number): number {
  // A `healthSinceMs` of 0 means that no health change was recorded. Cluster versions below 3 do not record any.
  const passedMs = healthSinceMs === 0 ? 0 : Math.max(0, unixMs - healthSinceMs);
  return health === 'down' ? absentMs + passedMs : Math.max(0, absentMs - Math.floor(passedMs / DECAY_DIVISOR));
}

/**
 * Returns a copy of the member whose health changed to `health` at `unixMs`.
 *
 * @param tracksAbsence false below cluster version 3, where absence is not tracked so that older nodes compute the same
 *   cluster map
 */
export function withHealthAt(
  member: MapMember,
  health: MapMember['health'],
  unixMs: number,
  tracksAbsence: boolean,
): MapMember {
  if (!tracksAbsence) return { ...member, health };
  return { ...member, health, absentMs: absenceOf(member, unixMs), healthSinceMs: unixMs };
}

/** A member that is down, with the duration of its absence. */
export interface Absentee {
  readonly member: MapMember;
  /** The total accumulated absence, in milliseconds. */
  readonly absentMs: number;
  /** The part of the absence that the current commander has observed itself, in milliseconds. */
  readonly missedMs: number;
}

interface Missed {
  readonly incarnation: string;
  readonly sinceMs: number;
  readonly beforeMs: number;
}

export class Absences {
  /** The members that are down, by slot. */
  readonly #missed = new Map<number, Missed>();

  /** Updates the tracked absences from the cluster map and returns the members that are down, in slot order. */
  update({ members }: Pick<ClusterMap, 'members'>, nowMs: number, unixMs: number): Absentee[] {
    const absent = members.filter((member): member is MapMember => member?.health === 'down');
    const slots = new Set(absent.map(({ slot }) => slot));
    for (const slot of this.#missed.keys()) if (!slots.has(slot)) this.#missed.delete(slot);
    return absent.map((member) => {
      const { sinceMs, beforeMs } = this.#since(member, nowMs, unixMs);
      const missedMs = nowMs - sinceMs;
      return { member, absentMs: beforeMs + missedMs, missedMs };
    });
  }

  #since(member: MapMember, nowMs: number, unixMs: number): Missed {
    const { slot, incarnation } = member;
    const known = this.#missed.get(slot);
    if (known?.incarnation === incarnation) return known;
    const missed = { incarnation, sinceMs: nowMs, beforeMs: absenceOf(member, unixMs) };
    this.#missed.set(slot, missed);
    return missed;
  }
}
