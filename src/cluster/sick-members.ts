/**
 * The commander's policy for sick members: when a member that is blamed (blame.ts) is set aside, when it only gets a
 * warning, and when it returns (H28, H30).
 */
import { type Blame, blame } from './blame.ts';
import { type ClusterMap, type MapMember, SICK_REASONS, type SickReason } from './cluster-map.ts';
import type { SicknessCommand } from './commands.ts';
import { dataMembers } from './electorate.ts';
import type { Observation } from './failure-detector.ts';

/** How long a member must be healthy before it returns. The time doubles if it falls sick again within the maximum. */
const PROBATION_MS = 10_000;
export const PROBATION_MS_MAX = 300_000;
const DISK_PROBE_MS: number = PROBATION_MS / 2;
/** How long a tentative blame must last. Further reports may show that the other end of a link is sick. */
const TENTATIVE_MS = 1000;
/**
 * How long a sick commander tries to transfer its leadership. After that it sets itself aside, which a healthy
 * commander would do faster.
 */
const STEP_DOWN_MS = 2000;

/** The commander's record of a member. It applies to one incarnation, that is, until the member restarts. */
interface Case {
  readonly incarnation: string;
  /** The latest blame for each reason, and its monotonic time. */
  readonly blames: Map<SickReason, { readonly roundTripMs: number; readonly atMs: number }>;
  /** The time since which the member has been blamed without interruption, or null if it is not blamed now. */
  blamedSinceMs: number | null;
  probationMs: number;
  proposedAtMs: number;
  /** The time at which the last probation ended. */
  returnedAtMs: number;
}

export class SickMembers {
  /** True if the commander itself is sick, and should transfer its leadership. */
  shouldStepDown = false;
  /** The cases by slot. */
  readonly #cases = new Map<number, Case>();

  commands(clusterMap: ClusterMap, observation: Observation): SicknessCommand[] {
    this.shouldStepDown = false;
    const { slowNodes } = clusterMap.settings;
    const { reports = [], self, nowMs, unixMs } = observation;
    const blames = blame(clusterMap, reports, self).filter(
      ({ reason }) => reason !== 'latency' || slowNodes !== 'ignore',
    );
    const commands: SicknessCommand[] = [];
    for (const member of dataMembers(clusterMap)) {
      const { slot, incarnation, aside, warning } = member;
      const own = blames.filter((one) => one.slot === slot);
      const record = this.#update(member, own, observation);
      if (slowNodes === 'ignore') record.blames.delete('latency');
      const reason = SICK_REASONS.findLast((one) => record.blames.has(one)) ?? null;
      const isAside = reason !== null && (reason !== 'latency' || maySetAsideForLatency(clusterMap, member));
      if (slot === self && isAside && record.blamedSinceMs !== null) {
        this.shouldStepDown = true;
        if (nowMs - record.blamedSinceMs < STEP_DOWN_MS) continue;
      }
      // Each decision depends on the members that are already set aside.
      if (commands.length > 0) continue;
      // An idle disk proves nothing, so the command is repeated to make the member sync during its probation.
      const isProbeDue =
        reason === 'disk' && member.health === 'up' && own.length === 0 && nowMs - record.proposedAtMs >= DISK_PROBE_MS;
      if (!isProbeDue && reason === ((aside ?? warning)?.reason ?? null) && isAside === (aside !== undefined)) continue;
      record.proposedAtMs = nowMs;
      const measuredMs = observation.members[slot]?.roundTripMs ?? 0;
      const roundTripMs = (reason && record.blames.get(reason)?.roundTripMs) || Math.round(measuredMs);
      commands.push({ kind: 'sickness', slot, incarnation, reason, isAside, roundTripMs, nowMs: unixMs });
    }
    return commands;
  }

  /** Adds the current blames to a member's case, and removes those whose probation has ended. */
  #update(member: MapMember, blames: readonly Blame[], { reports = [], members, nowMs }: Observation): Case {
    const record = this.#caseOf(member, nowMs);
    const wasSick = record.blames.size > 0;
    record.blamedSinceMs = blames.length === 0 ? null : (record.blamedSinceMs ?? nowMs);
    for (const { reason, roundTripMs, isTentative } of blames)
      if (!isTentative || wasSick || nowMs - (record.blamedSinceMs ?? nowMs) >= TENTATIVE_MS)
        record.blames.set(reason, { roundTripMs, atMs: nowMs });
    for (const [reason, { roundTripMs, atMs }] of record.blames) {
      // Two members cannot compare links, so the round trip itself must have improved.
      const isStillSlow =
        (reason === 'latency' || reason === 'leases') &&
        reports.filter((report) => report !== null).length < 3 &&
        members.some((other, slot) => reports[slot] && (other?.roundTripMs ?? 0) > roundTripMs / 2);
      if (member.health === 'down' || isStillSlow) record.blames.set(reason, { roundTripMs, atMs: nowMs });
      else if (nowMs - atMs >= record.probationMs) record.blames.delete(reason);
    }
    if (wasSick && record.blames.size === 0) record.returnedAtMs = nowMs;
    if (!wasSick && record.blames.size > 0) {
      const isRelapse = nowMs - record.returnedAtMs < PROBATION_MS_MAX;
      record.probationMs = isRelapse ? Math.min(PROBATION_MS_MAX, 2 * record.probationMs) : PROBATION_MS;
    }
    return record;
  }

  /** Returns the case of a member. A new commander restarts the probation of a member that is already sick. */
  #caseOf({ slot, incarnation, aside, warning }: MapMember, nowMs: number): Case {
    const known = this.#cases.get(slot);
    if (known?.incarnation === incarnation) return known;
    const sickness = aside ?? warning;
    const record: Case = {
      incarnation,
      blames: new Map(sickness && [[sickness.reason, { roundTripMs: sickness.roundTripMs, atMs: nowMs }]]),
      blamedSinceMs: null,
      probationMs: PROBATION_MS,
      proposedAtMs: nowMs,
      returnedAtMs: Number.NEGATIVE_INFINITY,
    };
    this.#cases.set(slot, record);
    return record;
  }
}

/** Returns true if the setting allows it, and no other member of the same partitions was set aside first. */
function maySetAsideForLatency({ settings, members, partitions }: ClusterMap, { slot, aside }: MapMember): boolean {
  if (settings.slowNodes !== 'set-aside') return false;
  const hasOneAside = (target: readonly number[]): boolean =>
    target.some((other) => members[other]?.aside !== undefined);
  return aside !== undefined || !partitions.some(({ target }) => target.includes(slot) && hasOneAside(target));
}
