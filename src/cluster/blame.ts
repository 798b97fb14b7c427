/**
 * Finds the sick members from the members' reports on their links and disks (H28). A member is blamed only if it stands
 * out, so a fault that affects all links or all disks blames no member.
 */
import { largestOf } from '../base/arrays.ts';
import type { ClusterMap, MapMember, Sickness } from './cluster-map.ts';
import { allMembers } from './electorate.ts';
import { areNeighbors } from './neighbors.ts';

/** The time that one bit of a fault's history covers. */
export const HISTORY_STEP_MS = 200;
/** The history of a fault that is present in every step. */
export const ALWAYS = 0xffff_ffff;

const LINK_REASONS = ['latency', 'leases', 'flapping'] as const;
type LinkReason = (typeof LINK_REASONS)[number];

/** One end's view of a faulty link. Each reason has a history of 32 bits, of which the lowest is the most recent. */
export interface LinkFault extends Readonly<Record<LinkReason, number>> {
  /** The member at the other end. */
  readonly slot: number;
  readonly roundTripMs: number;
}

export interface HealthReport {
  /** The age of the member's pending write to its state directory, and the highest such age of the last seconds. */
  readonly syncWaitMs: number;
  readonly slowestSyncMs: number;
  /** The duration of the fastest recent batch of its local write-through store, or 0 if that is unknown. */
  readonly storeMs: number;
  readonly links: readonly LinkFault[];
  /** The member's free memory and its two largest partitions. `secondKib` is 0 unless `second` is large (H31). */
  readonly sizes?: Readonly<Record<'freeKib' | 'largestKib' | 'secondKib' | 'second', number>>;
}

/** The members' current reports, by slot. */
export type HealthReports = readonly (HealthReport | null)[];

export interface Blame extends Pick<Sickness, 'reason' | 'roundTripMs'> {
  readonly slot: number;
  /** True if the evidence is so weak that it counts only if it lasts. */
  readonly isTentative: boolean;
}

/** The number of separate faults from which a member can be blamed. A single pause or outage is not a sickness. */
const EPISODES_MIN = 3;
/** The factor by which a member's links or disk must be worse than those of the others for it to be blamed. */
const CONTRAST = 3;
/** The share of a member's observers above which their complaints are trusted. So many are unlikely to be sick. */
const CONSENSUS = 0.75;
const HUNG_SYNC_MS = 1500;
/** A store is slow if its batches take this much longer than `CONTRAST` times those of the other replicas. */
const SLOW_STORE_MS = 50;

/** A fault that the member in slot `by` reports for its link to the member in `slot`. */
interface Complaint extends Pick<LinkFault, 'slot' | 'roundTripMs'> {
  readonly by: number;
  readonly history: number;
}

/** Returns the data members that are sick according to `reports`. A member appears once for each reason. */
export function blame(clusterMap: ClusterMap, reports: HealthReports, commander?: number): Blame[] {
  const hasFaultyLink = reports.some((report) => report !== null && report.links.length > 0);
  return [
    ...blameDisks(clusterMap, reports),
    ...blameStores(clusterMap, reports),
    ...(hasFaultyLink ? LINK_REASONS.flatMap((reason) => blameLinks(clusterMap, reports, reason, commander)) : []),
  ].filter(({ slot }) => clusterMap.members[slot]?.role === 'data');
}

/** Compares each store with those of the members that host the same partitions, and so have a similar load. */
function blameStores({ partitions }: ClusterMap, reports: HealthReports): Blame[] {
  return reports.flatMap((report, slot) => {
    if (report === null || report.storeMs <= SLOW_STORE_MS) return [];
    const replicas = new Set(partitions.flatMap(({ target }) => (target.includes(slot) ? target : [])));
    const othersMs = [...replicas].flatMap((other) => (other !== slot && reports[other]?.storeMs) || []);
    const isSlow = othersMs.length >= 2 && report.storeMs > CONTRAST * largestOf(othersMs) + SLOW_STORE_MS;
    return isSlow ? [{ slot, reason: 'latency', roundTripMs: report.storeMs, isTentative: true }] : [];
  });
}

function blameDisks(clusterMap: ClusterMap, reports: HealthReports): Blame[] {
  const members = allMembers(clusterMap);
  return members.flatMap(({ slot, aside }) => {
    const waitMs = reports[slot]?.syncWaitMs ?? 0;
    if (waitMs < HUNG_SYNC_MS) return [];
    const faster = reports.filter((other) => other !== null && other.slowestSyncMs * CONTRAST < waitMs);
    const standsOut = faster.length * 2 > members.length || aside?.reason === 'disk';
    return standsOut ? [{ slot, reason: 'disk', roundTripMs: 0, isTentative: false }] : [];
  });
}

function blameLinks(clusterMap: ClusterMap, reports: HealthReports, reason: LinkReason, commander?: number): Blame[] {
  // Other links may be dormant, so the absence of a complaint would prove nothing (H32).
  const observes = (by: number, slot: number): boolean =>
    by !== slot && (by === commander || slot === commander || areNeighbors(clusterMap, by, slot));
  const members = allMembers(clusterMap);
  const complaints = members.flatMap(({ slot: by }) =>
    (reports[by]?.links ?? []).flatMap((link) =>
      link[reason] === 0 || !observes(by, link.slot) ? [] : [{ ...link, by, history: link[reason] }],
    ),
  );
  // The links of a member that is known to have this fault say nothing about their other ends.
  const isReliable = ({ slot, health, aside }: MapMember): boolean =>
    (reports[slot] ?? null) !== null && health !== 'down' && aside?.reason !== reason;
  const reliable = new Set(members.filter(isReliable).map(({ slot }) => slot));
  const credible = complaints.filter(({ by }) => reliable.has(by));
  const observersOf = (slot: number): number[] => [...reliable].filter((by) => observes(by, slot));
  const byObserver = Map.groupBy(credible, ({ by }) => by);
  const linkCounts = new Map([...byObserver.keys()].map((by) => [by, observersOf(by).length]));
  const averageWeightOf = (by: number, except: number): number => {
    const others = (byObserver.get(by) ?? []).filter(({ slot }) => slot !== except && reliable.has(slot));
    const links = (linkCounts.get(by) ?? 0) - Number(reliable.has(except) && observes(by, except));
    return weightOf(others) / Math.max(1, links);
  };
  const blamed = [...Map.groupBy(credible, ({ slot }) => slot)].flatMap(([slot, own]) => {
    const observers = observersOf(slot);
    if (own.length < Math.max(2, observers.length / 2)) return [];
    if (episodesIn(own.reduce((union, { history }) => union | history, 0)) < EPISODES_MIN) return [];
    // The links can recover from one outage at different times.
    if (weightOf(own) === own.length) return [];
    // Sick observers must neither frame a healthy neighbor nor hide a sick one. Their other links are therefore the
    // baseline, unless nearly all observers agree.
    const baseline = own.length > CONSENSUS * observers.length ? [...reliable].filter((by) => by !== slot) : observers;
    const usualWeight = baseline.reduce((sum, by) => sum + averageWeightOf(by, slot), 0) / baseline.length;
    if (usualWeight * CONTRAST > weightOf(own) / observers.length) return [];
    return [{ slot, reason, roundTripMs: slowestOf(own), isTentative: false }];
  });
  if (blamed.length > 0 || reports.filter((report) => report !== null).length < 3) return blamed;
  const current = complaints.filter(({ slot }) => (reports[slot] ?? null) !== null);
  return blameOneLink(clusterMap, current, reason);
}

/** Blames one end of the only faulty link, if a primary replicates over it. */
function blameOneLink({ members, partitions }: ClusterMap, complaints: Complaint[], reason: LinkReason): Blame[] {
  const both = complaints.filter(({ history }) => episodesIn(history) >= EPISODES_MIN);
  const [one, other] = both;
  if (one === undefined || both.length > 2 || one.by !== other?.slot || one.slot !== other.by) return [];
  if ((weightOf(complaints) - weightOf(both)) * CONTRAST > weightOf(both)) return [];
  const usesOf = ({ by, slot }: Complaint): number =>
    partitions.filter(({ primary, target }) => primary === by && target.includes(slot)).length;
  if (usesOf(one) + usesOf(other) === 0) return [];
  const { slot } = both.find((end) => members[end.slot]?.aside) ?? (usesOf(one) >= usesOf(other) ? one : other);
  return [{ slot, reason, roundTripMs: slowestOf(both), isTentative: true }];
}

/** Counts the separate faults in a history. Two members can record the same fault in adjacent steps. */
function episodesIn(history: number): number {
  let count = 0;
  for (let bits = history; bits !== 0; bits >>>= bits & 1 ? 2 : 1) count += bits & 1;
  return count;
}

function weightOf(complaints: readonly Complaint[]): number {
  return complaints.reduce((sum, { history }) => sum + episodesIn(history), 0);
}

function slowestOf(complaints: readonly Complaint[]): number {
  return largestOf(
    complaints.map(({ roundTripMs }) => roundTripMs),
    0,
  );
}
