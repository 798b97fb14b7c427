/**
 * The commander's tasks for the durable store. It changes the store once all data members agree (S25),
 * and chooses which member loads a partition that has no primary (S15).
 */

import { type AdoptionEvidence, adoptionEvidence, type ReportedRoster } from '../../cluster/adoption.ts';
import { type ClusterMap, type MapMember, NO_MEMBER, type NodeId } from '../../cluster/cluster-map.ts';
import { allMembers, dataMembers } from '../../cluster/electorate.ts';
import { type CopyReport, chooseLoad, type Obstacle } from '../../cluster/load-choice.ts';
import { CHANGES_MAX, type Load } from '../../cluster/map-store.ts';
import { applyCommand } from '../../cluster/reducer.ts';
import { canStore } from '../../cluster/standby.ts';
import { checkLoad, type StopReport, type StopReports } from '../../cluster/stop-reports.ts';
import { nextStoreStep, type StoreOffer, storeMergeCommand, useStoreCommand } from '../../cluster/store-switch.ts';
import type { NodeContext } from '../context.ts';
import type { Send } from './messages.ts';

/** A member's report about the store expires unless the member repeats it within this time. */
export const REPORT_TTL_MS = 1500;
const LOG_AGAIN_MS = 60_000;

interface Timestamped<T> {
  readonly what: T;
  readonly atMs: number;
}

/** The commander's store-related state. A new instance is created each time this node becomes commander. */
export class StoreDuties {
  /** The slots of the members that have reported that they run without the cluster's store (S27). */
  withoutStore: readonly number[] = [];
  readonly #context: NodeContext;
  readonly #send: Send;
  readonly #startedMs: number;
  /** This map and the following ones hold each member's latest report, keyed by the member's incarnation. */
  readonly #offers: Map<string, Timestamped<StoreOffer>> = new Map();
  readonly #reports: Map<string, Timestamped<ReadonlyMap<number, CopyReport>>> = new Map();
  readonly #stops: Map<string, Timestamped<StopReports>> = new Map();
  readonly #rosters: Map<string, Timestamped<readonly ReportedRoster[]>> = new Map();
  /** Each node's latest stop reports, which are retained until all partitions are loaded (S32). */
  readonly #lastStops: Map<NodeId, StopReports> = new Map();
  /**
   * Maps each partition without a primary to its state (its epoch and whether it is lost), and to the time at which
   * that state was first seen.
   */
  #seen: Map<number, Timestamped<string>> = new Map();
  /** True if a partition cannot be loaded without an operator. */
  #needsOperator = false;
  #loggedAtMs: number = Number.NEGATIVE_INFINITY;

  constructor(context: NodeContext, send: Send) {
    this.#context = context;
    this.#send = send;
    this.#startedMs = context.nowMs;
  }

  onOffer({ incarnation }: MapMember, what: StoreOffer): void {
    this.#offers.set(incarnation, { what, atMs: this.#context.nowMs });
  }

  onCopyReports({ incarnation }: MapMember, rows: readonly CopyReport[], rosters: readonly ReportedRoster[]): void {
    this.#rosters.set(incarnation, { what: rosters, atMs: this.#context.nowMs });
    this.#reports.set(incarnation, {
      what: new Map(rows.map((row) => [row.partition, row])),
      atMs: this.#context.nowMs,
    });
  }

  onStopReports({ id, incarnation }: MapMember, rows: readonly StopReport[]): void {
    const what = new Map(rows.map((row) => [row.partition, row]));
    this.#stops.set(incarnation, { what, atMs: this.#context.nowMs });
    this.#lastStops.set(id, what);
  }

  /**
   * Expires old reports, then proposes admissions, store changes and partition loads. Must be called a few times a
   * second.
   */
  tick(clusterMap: ClusterMap): void {
    const { nowMs, ports } = this.#context;
    for (const entries of [this.#offers, this.#reports, this.#stops, this.#rosters]) {
      for (const [incarnation, { atMs }] of entries) if (nowMs - atMs > REPORT_TTL_MS) entries.delete(incarnation);
    }
    const unixMs = Math.floor(ports.clock.unixMs());
    this.#admit(clusterMap);
    if (this.#offers.size > 0 && !this.#changeStore(clusterMap, unixMs)) this.#deferOffers(clusterMap);
    if (clusterMap.store !== undefined) this.#proposeLoads(clusterMap, unixMs);
  }

  /**
   * Promotes standby members that have the cluster's store to data members, and records which members lack the store
   * (S27).
   */
  #admit(clusterMap: ClusterMap): void {
    const withoutStore: number[] = [];
    for (const { slot, incarnation, role } of allMembers(clusterMap)) {
      const offer = this.#offers.get(incarnation)?.what;
      if (offer === undefined) continue;
      if (!canStore(clusterMap, offer.choice)) withoutStore.push(slot);
      else if (role === 'standby') this.#context.control.propose({ kind: 'admit', slot, incarnation });
    }
    this.withoutStore = withoutStore;
  }

  /**
   * Tells members that are configured with a different store that the cluster will not switch to it for now (S25). A
   * new commander first waits long enough to have received all offers.
   */
  #deferOffers({ members }: ClusterMap): void {
    if (this.#context.nowMs - this.#startedMs <= REPORT_TTL_MS) return;
    for (const member of members) {
      if (member !== null && this.#offers.has(member.incarnation)) this.#send(member.slot, { kind: 'offer-deferred' });
    }
  }

  /** Proposes the next step towards the store that the data members want. Returns false if there is none for now. */
  #changeStore(clusterMap: ClusterMap, nowMs: number): boolean {
    const { control, settings } = this.#context;
    const step = nextStoreStep(clusterMap, ({ incarnation }) => this.#offers.get(incarnation)?.what);
    if (step === null) return false;
    if (step === 'catching-up') return !this.#needsOperator;
    const command = useStoreCommand(clusterMap, step, settings.own.onLoss, nowMs);
    const hasKeys = clusterMap.store !== undefined || step.offers.some((one) => !one.isUnused);
    if (command.adopts && step.choice !== null && clusterMap.store?.kind !== step.choice.kind && hasKeys) {
      const why =
        'this cluster already has keys of its own; adopt the store with a new cluster, or use keyval backup --store and keyval restore';
      this.#log('store is not adopted', { why });
      return false;
    }
    const { clusterMap: after, refused } = applyCommand(clusterMap, command);
    if (refused !== null) this.#log('store is not changed', { why: refused });
    if (after === clusterMap) return false;
    const merge = storeMergeCommand(clusterMap, step);
    if (merge !== null) control.propose(merge);
    control.propose(command);
    return true;
  }

  #proposeLoads(clusterMap: ClusterMap, unixMs: number): void {
    const { control, nowMs } = this.#context;
    const before = this.#seen;
    this.#seen = new Map();
    const stops = this.#stopsBySlot(clusterMap);
    let adoption: AdoptionEvidence | undefined;
    const loads: Load[] = [];
    const rows: (Obstacle & { readonly partition: number })[] = [];
    for (const [partition, { primary, epoch, lost }] of clusterMap.partitions.entries()) {
      if (primary !== NO_MEMBER) continue;
      const what = `${epoch} ${lost !== null}`;
      const seen = before.get(partition);
      const atMs = seen?.what === what ? seen.atMs : nowMs;
      this.#seen.set(partition, { what, atMs });
      const reports = this.#reportsOf(clusterMap, partition, epoch);
      adoption ??= this.#adoptionEvidence(clusterMap);
      const skippedEpoch = this.#context.epochGuard.skippedEpoch(clusterMap);
      const question = { clusterMap, partition, reports, waitedMs: nowMs - atMs, unixMs, adoption, skippedEpoch };
      const chosen = chooseLoad(question);
      const answer = 'why' in chosen ? chosen : checkLoad(chosen, question, stops, this.#lastStops);
      if ('why' in answer) rows.push({ partition, ...answer });
      else loads.push(answer);
    }
    if (this.#seen.size === 0) this.#lastStops.clear();
    if (loads.length > 0) control.propose({ kind: 'load', changes: loads.slice(0, CHANGES_MAX), nowMs: unixMs });
    this.#needsOperator = rows.some(({ needsOperator }) => needsOperator);
    if (rows.length === 0) return;
    for (const member of clusterMap.members) if (member !== null) this.#send(member.slot, { kind: 'obstacles', rows });
    const blocked = rows.filter(({ needsOperator }) => needsOperator);
    const [first] = blocked;
    if (first)
      this.#log('partitions are not loaded', { count: blocked.length, partition: first.partition, why: first.why });
  }

  /** Returns the members' reports on their last shutdown, by slot. */
  #stopsBySlot(clusterMap: ClusterMap): Map<number, StopReports> {
    const stops = new Map<number, StopReports>();
    for (const { slot, incarnation } of dataMembers(clusterMap)) {
      const entries = this.#stops.get(incarnation);
      if (entries !== undefined) stops.set(slot, entries.what);
    }
    return stops;
  }

  /**
   * Collects the rosters and stored copies that decide whether another cluster's store can be adopted (S29). Only
   * members that are up count, so that a member's file is never considered present unless its copies are also
   * candidates for the load.
   */
  #adoptionEvidence(clusterMap: ClusterMap): AdoptionEvidence {
    const members = dataMembers(clusterMap).filter(({ health }) => health === 'up');
    return adoptionEvidence(
      clusterMap,
      members.flatMap(({ incarnation }) => this.#rosters.get(incarnation)?.what ?? []),
      members.flatMap(({ incarnation }) => [...(this.#reports.get(incarnation)?.what.values() ?? [])]),
    );
  }

  #reportsOf(clusterMap: ClusterMap, partition: number, epoch: number): Map<number, CopyReport> {
    const reports = new Map<number, CopyReport>();
    for (const { slot, incarnation } of dataMembers(clusterMap)) {
      const report = this.#reports.get(incarnation)?.what.get(partition);
      if (report?.epoch === epoch) reports.set(slot, report);
    }
    return reports;
  }

  #log(event: string, fields: Record<string, unknown>): void {
    const { log, nowMs } = this.#context;
    if (nowMs - this.#loggedAtMs < LOG_AGAIN_MS) return;
    this.#loggedAtMs = nowMs;
    log.write('error', event, fields);
  }
}
