/**
 * Replaces primaries that a partial network failure has cut off from their backups (R18).
 *
 * A primary that cannot reach enough replicas to commit reports this to the commander. The commander hands the
 * partition to an up-to-date replica that, according to all reports, can reach enough others. If there is no such
 * replica, nothing changes until a member is marked down.
 */
import { type ClusterMap, type MapPartition, NO_MEMBER } from './cluster-map.ts';
import type { HandOverCommand } from './commands.ts';
import { electorateOf, isFlapping, isUpDataMember, memberIn, minOf } from './electorate.ts';
import type { Observation, Silence } from './failure-detector.ts';

/** A primary's report that it cannot reach enough replicas of a partition to commit writes. */
export interface CutOffReport {
  readonly partition: number;
  readonly epoch: number;
  /** The slot of the reporting primary. */
  readonly by: number;
  /** The slots of all replicas that the primary cannot reach, including those that are still catching up. */
  readonly unreachable: readonly number[];
}

/** A report expires after this time. The primary repeats it while the problem lasts. */
const REPORT_MS = 2_000;
/**
 * How long a broken link between two members is remembered. This outlasts the report, so that a partition does not
 * bounce between primaries.
 */
const BROKEN_MS = 10_000;
/**
 * The grace period in which a primary that can reach enough other replicas may add them to its in-sync set instead of
 * being replaced.
 */
const SELF_RECOVERY_MS = 2_000;
/** A member must have sent the commander a heartbeat within this time to be made primary. Otherwise it may be dead. */
const RECENT_HEARTBEAT_MS = 300;

interface Reported extends CutOffReport {
  readonly firstMs: number;
  readonly lastMs: number;
}

export class CutOffs {
  /** The current reports, by partition. */
  readonly #reports = new Map<number, Reported>();
  /** For each pair of members, the last time at which the link between them was reported broken. */
  readonly #broken = new Map<string, number>();

  report(report: CutOffReport, nowMs: number): void {
    const before = this.#reports.get(report.partition);
    const isSame = before !== undefined && before.epoch === report.epoch && before.by === report.by;
    this.#reports.set(report.partition, { ...report, firstMs: isSame ? before.firstMs : nowMs, lastMs: nowMs });
    for (const slot of report.unreachable) this.#broken.set(pairOf(report.by, slot), nowMs);
  }

  commands(clusterMap: ClusterMap, observation: Observation, silence: Silence): HandOverCommand[] {
    this.#forget(clusterMap, observation.nowMs);
    return [...this.#reports.values()].flatMap((report) => {
      const { partition, epoch, firstMs } = report;
      const entry = clusterMap.partitions[partition] as MapPartition;
      const isInGracePeriod = observation.nowMs - firstMs < SELF_RECOVERY_MS;
      const to = this.#choose(clusterMap, entry, isInGracePeriod, observation.unixMs, silence);
      if (to === NO_MEMBER) return [];
      return [{ kind: 'hand-over', partition, version: entry.version, epoch, by: NO_MEMBER, to } as const];
    });
  }

  #choose(
    clusterMap: ClusterMap,
    entry: MapPartition,
    isInGracePeriod: boolean,
    unixMs: number,
    silence: Silence,
  ): number {
    const needed = minOf(clusterMap, entry) - 1;
    const isResponsive = (slot: number): boolean => {
      const member = memberIn(clusterMap, slot);
      return (
        member !== null && isUpDataMember(clusterMap, slot) && silence.hasRespondedWithin(RECENT_HEARTBEAT_MS, member)
      );
    };
    const electorate = electorateOf(entry);
    const keepers = [...new Set([...electorate, ...entry.target])].filter(isResponsive);
    const reach = (from: number): number =>
      keepers.filter((slot) => slot !== from && !this.#broken.has(pairOf(from, slot))).length;
    if (isInGracePeriod && reach(entry.primary) >= needed) return NO_MEMBER;

    const able = electorate.filter((slot) => slot !== entry.primary && isResponsive(slot) && reach(slot) >= needed);
    const isSteady = (slot: number): boolean => {
      const member = memberIn(clusterMap, slot);
      return member !== null && member.aside === undefined && !isFlapping(member, unixMs);
    };
    return able.find(isSteady) ?? able[0] ?? NO_MEMBER;
  }

  #forget(clusterMap: ClusterMap, nowMs: number): void {
    for (const [partition, report] of [...this.#reports]) {
      const entry = clusterMap.partitions[partition];
      const isPresent = entry !== undefined && entry.primary === report.by && entry.epoch === report.epoch;
      if (!isPresent || nowMs - report.lastMs >= REPORT_MS) this.#reports.delete(partition);
    }
    for (const [pair, atMs] of [...this.#broken]) if (nowMs - atMs >= BROKEN_MS) this.#broken.delete(pair);
  }
}

function pairOf(one: number, other: number): string {
  return one < other ? `${one}-${other}` : `${other}-${one}`;
}
