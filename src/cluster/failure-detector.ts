/**
 * The commander's failure detector. It tracks the time since each member's last heartbeat, or since monitoring started
 * if none has arrived. Only heartbeats from the incarnation recorded in the cluster map count.
 */

import type { EvictionPolicy } from '../base/eviction-policy.ts';
import type { StoreMerge } from '../base/merge-delay.ts';
import type { HealthReports } from './blame.ts';
import type { MemoryReports } from './capacity.ts';
import type { ClusterMap, LossPolicy, MapMember } from './cluster-map.ts';

export interface ObservedMember {
  /**
   * The monotonic time of the member's last heartbeat, or of the start of monitoring. It is reset after this process
   * was paused (R12).
   */
  readonly heardMs: number;
  /** The incarnation that sent the last heartbeat, or null if none is currently known. */
  readonly incarnation: string | null;
  /** True if the member's liveness thread has reported that its main thread is blocked. */
  readonly isStalled: boolean;
  /** The newest protocol version that both the member and the commander support. */
  readonly protocolVersion: number;
  /** The typical round-trip time between the commander and the member. */
  readonly roundTripMs?: number;
}

export interface OwnOptions {
  /** The newest protocol version that this node supports. */
  readonly protocolVersion: number;
  /** The node's `--hold-version` option, if it was specified. */
  readonly holdVersion?: number;
  /** The node's `--min` option, or null if it was not specified. */
  readonly min: number | null;
  readonly onLoss: LossPolicy | null;
  readonly replaceAfterMs?: number | null;
  readonly eviction?: EvictionPolicy;
  readonly storeMergeMs?: StoreMerge;
}

/** The inputs to the commander's decisions, other than the cluster map. */
export interface Observation {
  /** The current monotonic time. */
  readonly nowMs: number;
  readonly unixMs: number;
  /** The options with which the commander's own process was started. */
  readonly own: OwnOptions;
  /** The commander's own slot. */
  readonly self: number;
  /**
   * The heartbeat state of each member, by slot. A null or missing entry means that no heartbeat has arrived since
   * monitoring started.
   */
  readonly members: readonly (ObservedMember | null | undefined)[];
  /** The slots of the members that have reported that they run without the cluster's store (S27). */
  readonly withoutStore?: readonly number[];
  /** True if a copy of this cluster may be serving from the shared store (S9). */
  readonly mayShareStore?: boolean;
  /** The slots of the members that have reached their memory limit. */
  readonly full?: readonly number[];
  readonly reports?: HealthReports;
  readonly memory?: MemoryReports;
}

/**
 * A member is considered down after this long without a heartbeat, or after `STALLED_MS` if it has reported that its
 * main thread is blocked.
 */
export const SILENT_MS = 600;
export const STALLED_MS = 2_000;

interface Watched {
  readonly incarnation: string;
  readonly heardMs: number;
}

export class Silence {
  /** The incarnation and last heartbeat time of each member, by slot. */
  readonly #watched = new Map<number, Watched>();
  #observation: Observation | null = null;

  observe(clusterMap: ClusterMap, observation: Observation): void {
    this.#observation = observation;
    for (const member of clusterMap.members) if (member !== null) this.#watch(member, observation);
  }

  /** Returns the milliseconds since the member's last heartbeat. Returns 0 for the commander itself. */
  silenceMs(member: MapMember): number {
    const observation = this.#observation;
    const watched = this.#watched.get(member.slot);
    if (observation === null || watched === undefined || member.slot === observation.self) return 0;
    return observation.nowMs - watched.heardMs;
  }

  /** Returns true if a heartbeat has been received from the member's current incarnation. */
  hasResponded(member: MapMember): boolean {
    return this.#observation?.members[member.slot]?.incarnation === member.incarnation;
  }

  /**
   * Returns true if the member's current incarnation sent a heartbeat within the last `ms` milliseconds, or if the
   * member is the commander itself.
   */
  hasRespondedWithin(ms: number, member: MapMember): boolean {
    if (member.slot === this.#observation?.self) return true;
    return this.hasResponded(member) && this.silenceMs(member) <= ms;
  }

  hasTimedOut(member: MapMember): boolean {
    const isStalled = this.hasResponded(member) && this.#observation?.members[member.slot]?.isStalled === true;
    return this.silenceMs(member) >= (isStalled ? STALLED_MS : SILENT_MS);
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
