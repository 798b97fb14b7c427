/**
 * For how long a member has been away (H3). The time adds up while it is down, and shrinks at a tenth of that speed while it is
 * there: one that is back for a second each minute is away all the same. It stands in the cluster map by the wall clock; the
 * commander counts on by its own monotonic clock, and acts on nobody whom it has not missed itself for a while.
 */
import type { ClusterMap, MapMember } from './cluster-map.ts';

/** Of a member that has not been missed yet, and is to stay. */
export const NEVER_ABSENT: Pick<MapMember, 'absentMs' | 'healthSinceMs' | 'drainTo'> = {
  absentMs: 0,
  healthSinceMs: 0,
  drainTo: null,
};

/** So much faster absence grows than it shrinks. */
const SHRINKS_SLOWER = 10;

/** What the member's absence amounts to at `unixMs`, by what the cluster map says. */
export function absenceOf({ health, absentMs, healthSinceMs }: MapMember, unixMs: number): number {
  // 0: it dates from before cluster version 3, when nobody counted.
  const passedMs = healthSinceMs === 0 ? 0 : Math.max(0, unixMs - healthSinceMs);
  return health === 'down' ? absentMs + passedMs : Math.max(0, absentMs - Math.floor(passedMs / SHRINKS_SLOWER));
}

/** The member under another health from `unixMs` on. Before cluster version 3 nobody counts, so that all have the same map. */
export function withHealthAt(
  member: MapMember,
  health: MapMember['health'],
  unixMs: number,
  isCounted: boolean,
): MapMember {
  if (!isCounted) return { ...member, health };
  return { ...member, health, absentMs: absenceOf(member, unixMs), healthSinceMs: unixMs };
}

/** A member that is down, as one commander sees it. */
export interface Absentee {
  readonly member: MapMember;
  /** In all. */
  readonly absentMs: number;
  /** As far as this commander has seen it. */
  readonly missedMs: number;
}

interface Missed {
  readonly incarnation: string;
  readonly sinceMs: number;
  readonly beforeMs: number;
}

export class Absences {
  /** By slot. */
  readonly #missed = new Map<number, Missed>();

  /** Those that are down, in the order of their slots. */
  look({ members }: Pick<ClusterMap, 'members'>, nowMs: number, unixMs: number): Absentee[] {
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
