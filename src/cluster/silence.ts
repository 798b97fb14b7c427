/**
 * How long the members have been silent, each in the incarnation that the cluster map names: what another incarnation says is no
 * sign of it. Silence is counted from when it was heard last by this node, or else from when its watch began.
 */
import type { ClusterMap, LossPolicy, MapMember } from './cluster-map.ts';

export interface HeardMember {
  /** Monotonic, when it was heard last, or watching began; after a pause of one's own the driver begins anew (R12). */
  readonly heardMs: number;
  /** The incarnation that was heard; null: none yet, or none any more. */
  readonly incarnation: string | null;
  /** Its liveness thread told that its main thread stands still. */
  readonly isStalled: boolean;
  /** Newest protocol version that it and the commander both speak. */
  readonly protocolVersion: number;
}

export interface OwnOptions {
  /** Newest that it speaks. */
  readonly protocolVersion: number;
  /** As asked for; null: nobody has. */
  readonly min: number | null;
  readonly onLoss: LossPolicy | null;
  readonly replaceAfterMs?: number | null;
}

/** What a commander sees besides the cluster map. */
export interface Observation {
  /** Monotonic. */
  readonly nowMs: number;
  readonly unixMs: number;
  /** How the commander's own process was started. */
  readonly own: OwnOptions;
  /** The commander's own slot. */
  readonly self: number;
  /** By slot. Null or missing: nothing known, so silent since its watch began. */
  readonly members: readonly (HeardMember | null | undefined)[];
  /** S27: slots of the members that have reported that they run without the cluster's store. */
  readonly withoutStore?: readonly number[];
}

/** Silence is death at this age, and when a stall was told, at this one. */
export const SILENT_MS = 600;
export const STALLED_MS = 2_000;

interface Watched {
  readonly incarnation: string;
  readonly heardMs: number;
}

export class Silence {
  /** By slot. */
  readonly #watched = new Map<number, Watched>();
  #observation: Observation | null = null;

  observe(clusterMap: ClusterMap, observation: Observation): void {
    this.#observation = observation;
    for (const member of clusterMap.members) if (member !== null) this.#watch(member, observation);
  }

  /** Since when nothing was heard of this incarnation, in milliseconds. */
  of(member: MapMember): number {
    const observation = this.#observation;
    const watched = this.#watched.get(member.slot);
    if (observation === null || watched === undefined || member.slot === observation.self) return 0;
    return observation.nowMs - watched.heardMs;
  }

  /** Whether this very incarnation was heard, and not only the watch begun. */
  wasHeard(member: MapMember): boolean {
    return this.#observation?.members[member.slot]?.incarnation === member.incarnation;
  }

  /** Heard in this very incarnation within `ms`, or the commander itself. */
  isHeardWithin(ms: number, member: MapMember): boolean {
    if (member.slot === this.#observation?.self) return true;
    return this.wasHeard(member) && this.of(member) <= ms;
  }

  isTooLong(member: MapMember): boolean {
    const isStalled = this.wasHeard(member) && this.#observation?.members[member.slot]?.isStalled === true;
    return this.of(member) >= (isStalled ? STALLED_MS : SILENT_MS);
  }

  #watch(member: MapMember, { nowMs, members }: Observation): void {
    const { slot, incarnation } = member;
    const heard = members[slot] ?? null;
    const before = this.#watched.get(slot);
    const sinceMs = before?.incarnation === incarnation ? before.heardMs : nowMs;
    if (heard?.incarnation === incarnation) this.#watched.set(slot, { incarnation, heardMs: heard.heardMs });
    else if (heard?.incarnation === null) {
      this.#watched.set(slot, { incarnation, heardMs: Math.max(heard.heardMs, sinceMs) });
    } else this.#watched.set(slot, { incarnation, heardMs: sinceMs });
  }
}
