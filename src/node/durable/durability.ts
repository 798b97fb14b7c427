/**
 * Coordinates everything that a node does to persist keys in the durable store (docs/internals/store.md). The cluster map
 * specifies whether the cluster has a store, and its mode. A node that lacks that kind of store still takes part, and
 * behaves as if its store were failing.
 *
 *     write: key table ─► change notes ─► copy-writer ─► store ─► watermarks ─► settling (primary) ─► held replies
 *     load:  store ─► reports ─► store-duties (commander) ─► cluster map ─► copy-loader ─► key table
 *
 * *Change notes* record which keys have changed. A change is *settled* once it is in every store that must have it.
 */

import { largestOf } from '../../base/arrays.ts';
import { counted } from '../../base/counted.ts';
import type { Flushable } from '../../base/turn.ts';
import { FIRST_VERSION } from '../../cluster/bootstrap-map.ts';
import { type ClusterMap, type MapPartition, NO_MEMBER } from '../../cluster/cluster-map.ts';
import { isUpDataMember, memberAt } from '../../cluster/electorate.ts';
import type { Obstacle } from '../../cluster/load-choice.ts';
import { choiceText, isSameChoice } from '../../cluster/map-store.ts';
import { canStore } from '../../cluster/standby.ts';
import type { ChangeFlag } from '../../keyspace/change-tracker.ts';
import { displayKey } from '../../protocol/deadlock-cycle.ts';
import { STORE_CATCHING_UP_TEXT } from '../../protocol/error-texts.ts';
import type { StoreFacts } from '../../protocol/node-facts.ts';
import type { NodeContext } from '../context.ts';
import type { Partitions } from '../partition/partitions.ts';
import type { StaleReads } from '../partition/stale-reads.ts';
import type { Peer } from '../peers/peer.ts';
import type { Replicator } from '../replication/replicator.ts';
import { awaitedSource } from './copy-loader.ts';
import type { CopyPreloader } from './copy-preloader.ts';
import { DurablePartition } from './durable-partition.ts';
import { Erasure } from './erasure.ts';
import { AWAITS_VERSION, decodeMessage, type MarkRow, type Send, type StoreMessage, sendMessage } from './messages.ts';
import { trimNotes } from './notes-budget.ts';
import { OrderlyStop } from './orderly-stop.ts';
import { OwnStore } from './own-store.ts';
import { Settling, STALL_MS } from './settling.ts';
import { REPORT_TTL_MS, StoreDuties } from './store-duties.ts';
import { StoreLog } from './store-log.ts';
import { StoreSelection } from './store-selection.ts';

/** Status messages about the store are resent to other members once per this many ticks. */
const TICKS_PER_ROUND = 3;
/** For this long after a partition was lost, they are sent on every tick, so that its load starts sooner. */
const HURRY_MS = 2500;
const KEYS_SHOWN_MAX = 10;

/** Permanently moves the primary role of a partition to the member in slot `to`. */
export type Transfer = (partition: number, to: number) => void;

export class Durability implements Flushable {
  isThrough = false;
  /** If this flag is clear in write-through mode, every change is settled, and a turn need not visit the partitions. */
  readonly changed: ChangeFlag = { isSet: true };
  readonly orderlyStop: OrderlyStop;
  readonly selection: StoreSelection;
  readonly erasure: Erasure;
  readonly #context: NodeContext;
  readonly #replicator: Replicator;
  readonly #ages: StaleReads;
  readonly #transfer: Transfer;
  readonly #settling: Settling;
  readonly #log: StoreLog;
  #duties: StoreDuties | null = null;
  readonly #partitions: Map<number, DurablePartition> = new Map();
  #sorted: DurablePartition[] | null = null;
  /** Maps a partition to the stored log position that this node last reported to the partition's primary. */
  readonly #reportedPositions: Map<number, number> = new Map();
  /** Maps a member's slot to the time at which that member last reported that it can write to the shared store. */
  readonly #reachableMs: Map<number, number> = new Map();
  #obstacles: ReadonlyMap<number, Obstacle> = new Map();
  #obstaclesAtMs = 0;
  #hasLoadedAll = false;
  #ticks = 0;
  #isRoundDue = false;
  /** The time of the last tick that did more than record the partitions' progress. */
  #scannedAtMs = 0;
  #hurriesUntilMs = 0;
  /** True while the node is idle and its store has nothing to do, so that only maintenance ticks run. */
  #isIdle = false;

  constructor(
    context: NodeContext,
    partitions: Partitions,
    replicator: Replicator,
    ages: StaleReads,
    transfer: Transfer,
  ) {
    this.#context = context;
    this.#replicator = replicator;
    this.#ages = ages;
    this.#transfer = transfer;
    this.selection = new StoreSelection(context, (store) => new OwnStore(context, store, partitions, this));
    this.#settling = new Settling(context, this.#send);
    this.erasure = new Erasure(context, ages);
    this.#log = new StoreLog(context);
    this.orderlyStop = new OrderlyStop(context, this.selection, this, replicator, this.#send);
  }

  /** The partitions that this node hosts, in ascending order of ID. */
  get durablePartitions(): readonly DurablePartition[] {
    this.#sorted ??= [...this.#partitions.values()].sort((one, other) => one.id - other.id);
    return this.#sorted;
  }

  get bytes(): number {
    return (this.#own?.loader.bytes ?? 0) + (this.baseCopies?.bytes ?? 0) + this.heldBytes;
  }

  /** The size of all replies that wait for the store. */
  get heldBytes(): number {
    const partitions = this.durablePartitions;
    let bytes = 0;
    for (let index = 0; index < partitions.length; index += 1)
      bytes += (partitions[index] as DurablePartition).held.bytes;
    return bytes;
  }

  /** The duration of the fastest recent batch of a local write-through store, or 0 if there is none (H27). */
  get fastestBatchMs(): number {
    return this.isThrough && this.#activeStore?.session.store.kind === 'local'
      ? this.#activeStore.session.fastestBatchMs
      : 0;
  }

  /** The copies that this node has read from its local store at startup, or null if it has no local store (S35). */
  get baseCopies(): CopyPreloader | null {
    return this.selection.stores.find(({ preloader }) => preloader !== null)?.preloader ?? null;
  }

  /** The slots of the members that run without the cluster's store (S27). Empty unless this node is the commander. */
  get withoutStore(): readonly number[] {
    return this.#duties?.withoutStore ?? [];
  }

  get #own(): OwnStore | null {
    return this.selection.current;
  }

  get #isStandby(): boolean {
    const { clusterMap, members } = this.#context;
    return clusterMap?.members[members.self]?.role === 'standby';
  }

  get #activeStore(): OwnStore | null {
    return this.#own?.isInUse ? this.#own : null;
  }

  // ---- Role changes

  /**
   * Applies a new cluster map to the store's state. It is called after the node's partition roles have been updated.
   */
  clusterMapChanged(clusterMap: ClusterMap, before: ClusterMap | null): void {
    const { store, partitions, settings } = clusterMap;
    this.selection.clusterMapChanged(clusterMap, before);
    if (before !== null && settings.clusterId !== before.settings.clusterId)
      this.#own?.writer.onRecovered(this.durablePartitions, before);
    this.isThrough = store?.mode === 'through';
    // A new role can make this node the writer of changes that it has already checked.
    for (const partition of this.durablePartitions) partition.plannedChange = 0;
    this.changed.isSet = true;
    if (!isSameChoice(store, before?.store)) {
      const isRemoved = store === undefined && !this.#context.control.isReplaying;
      this.#context.log.write(isRemoved ? 'warn' : 'info', 'store of the cluster', {
        kind: store?.kind ?? 'none',
        mode: store?.mode ?? null,
        ...(store?.isFilling && { isFilling: true }),
      });
    }
    if (store?.kind !== before?.store?.kind) {
      for (const partition of this.durablePartitions) this.#removePartition(partition);
      for (const id of partitions.keys()) this.configured(id);
    } else if (store?.mode !== before?.store?.mode)
      for (const partition of this.durablePartitions) partition.switchMode(this.isThrough);
    if (store !== before?.store) for (const partition of this.durablePartitions) this.#settling.settle(partition);
    const { elected, members, nowMs } = this.#context;
    // A load that was given up has no waiting period, and is retried at the normal pace.
    const isNewlyLost = (entry: MapPartition, id: number): boolean =>
      (entry.lost?.waitMs ?? 0) > 0 && before?.partitions[id]?.lost === null;
    if (store !== undefined && partitions.some(isNewlyLost)) this.#hurriesUntilMs = nowMs + HURRY_MS;
    if (store?.kind === 'local' && (members.self === NO_MEMBER || elected.size > 0)) this.#own?.startNextJob();
  }

  configured(id: number): void {
    const { clusterMap, replicas } = this.#context;
    const replica = clusterMap?.store === undefined ? null : (replicas[id] ?? null);
    const known = this.#partitions.get(id);
    if (known?.replica === replica && known.firstEpoch === known.entry.firstEpoch) return;
    if (known !== undefined) this.#removePartition(known);
    if (replica === null) return;
    const partition = new DurablePartition(this.#context, replica, this.#ages, this);
    replica.durable = partition;
    replica.gate = clusterMap?.store?.mode === 'through' ? partition : null;
    this.#partitions.set(id, partition);
    this.#sorted = null;
  }

  #removePartition({ id, replica }: DurablePartition): void {
    this.epochEnded(id);
    replica.durable = null;
    replica.gate = null;
    replica.state.keys.notes = null;
    this.#partitions.delete(id);
    this.#sorted = null;
  }

  epochEnded(id: number): void {
    const partition = this.#partitions.get(id);
    if (partition === undefined) return;
    partition.held.redirect(id, this.#context.primaryOf(id));
    partition.refused = [];
  }

  /**
   * Returns true if the local replica is empty only because the partition has not been loaded yet, or because the
   * cluster has not agreed on a store yet. Its keys may then still exist in the store. A node without a store waits
   * too if another member has one, because it would otherwise acknowledge writes that no node stores (S25).
   */
  awaitsStore(id: number): boolean {
    const { clusterMap, replicas } = this.#context;
    if (replicas[id]?.core.isEmpty === false) return false;
    if (clusterMap?.store !== undefined) return awaitedSource(this.#context, id) !== null;
    return this.selection.delaysFirstEpoch(id);
  }

  /**
   * Returns true if a hand-over of the partition should wait for a pending store write. Held replies are about to be
   * sent, or the shared store is behind and the next primary may be shutting down too.
   */
  isStoring(id: number): boolean {
    const partition = this.#partitions.get(id);
    const own = this.#activeStore;
    if (partition === undefined || own === null || own.session.failure !== null) return false;
    return partition.held.size > 0 || (own.session.store.kind === 'shared' && own.writer.isBehind(partition));
  }

  // ---- Messages between nodes

  readonly #send: Send = (slot, message) => {
    const { members } = this.#context;
    if (slot === members.self) this.#onMessage(slot, message);
    else sendMessage(members.peerOf(slot), message);
  };

  requestSettled({ id, firstEpoch, entry }: DurablePartition, position: number): void {
    if (entry.primary === NO_MEMBER || (this.#context.clusterMap?.settings.clusterVersion ?? 0) < AWAITS_VERSION)
      return;
    this.#send(entry.primary, { kind: 'awaits', rows: [[id, firstEpoch, position]] });
  }

  /** Handles a STOR frame from another node. Returns false if the frame is malformed. */
  frame(peer: Peer, body: Uint8Array): boolean {
    const message = decodeMessage(body);
    if (message !== null && peer.isNamed) this.#onMessage(peer.slot, message);
    return message !== null;
  }

  #onMessage(slot: number, message: StoreMessage): void {
    const { clusterMap, members, nowMs } = this.#context;
    const member = clusterMap?.members[slot] ?? null;
    if (member === null) return;
    switch (message.kind) {
      case 'offer':
        return this.#duties?.onOffer(member, message);
      case 'offer-deferred':
        this.selection.isDecided = true;
        return;
      case 'copies':
        return this.#duties?.onCopyReports(member, message.rows, message.rosters);
      case 'stops':
        return this.#duties?.onStopReports(member, message.rows);
      case 'final-commits':
        for (const row of message.rows) {
          const partition = this.#partitions.get(row[0]);
          if (partition !== undefined) this.orderlyStop.flush.onFinalCommit(partition, row);
        }
        return;
      case 'awaits':
        for (const [id, firstEpoch, position] of message.rows) {
          const partition = this.#partitions.get(id);
          if (partition?.firstEpoch === firstEpoch) this.#settling.onAwaited(partition, position);
        }
        return;
      case 'reachable':
        return void this.#reachableMs.set(slot, nowMs);
      case 'obstacles':
        this.#obstacles = new Map(message.rows.map((row) => [row.partition, row]));
        this.#obstaclesAtMs = nowMs;
        return;
      case 'marks':
        if (clusterMap?.store?.kind === 'shared' && slot !== members.self) return;
        for (const row of message.rows) {
          const partition = this.#partitions.get(row[0]);
          if (partition?.firstEpoch === row[1]) this.#settling.onWatermark(partition, member, row);
        }
        return;
      case 'settled':
        for (const [id, firstEpoch, position] of message.rows) {
          const partition = this.#partitions.get(id);
          if (partition?.firstEpoch === firstEpoch && partition.entry.primary === slot)
            partition.settle(position, message.incomplete?.includes(id));
        }
    }
  }

  /** Reports the watermarks in this node's store to the primaries of the partitions, which may include this node. */
  reportWatermarks(partitions: readonly DurablePartition[] = this.durablePartitions): void {
    const own = this.#activeStore;
    if (own === null) return;
    const rows = new Map<number, MarkRow[]>();
    for (const partition of partitions) {
      const { id, firstEpoch, entry } = partition;
      if (this.#partitions.get(id) !== partition) continue;
      if (own.session.store.kind === 'shared' && partition.primary === null) continue;
      const { position = 0, epoch = 0, operation = 0 } = own.writer.markOf(partition) ?? {};
      if (this.#reportedPositions.get(id) === position) continue;
      this.#reportedPositions.set(id, position);
      if (!rows.has(entry.primary)) rows.set(entry.primary, []);
      rows.get(entry.primary)?.push([id, firstEpoch, position, epoch, operation]);
    }
    for (const [slot, some] of rows) this.#send(slot, { kind: 'marks', rows: some });
  }

  // ---- Periodic work

  /**
   * In write-through mode, sends new commit points to the backups and starts a store batch without delay (S11). It is
   * called at the end of an event-loop turn, after the turn's log entries have been sent.
   */
  endOfTurn(): void {
    if (!this.isThrough || !this.changed.isSet) return;
    this.changed.isSet = this.durablePartitions.some(({ isUnsettled }) => isUnsettled);
    // The backups start their batches sooner if the commit points leave before this node encodes its own batch.
    if (this.#context.clusterMap?.store?.kind === 'local' && this.#sendCommitPoints())
      this.#context.ports.turn.mark(this);
    else this.flush();
  }

  /** Starts a batch for the changes that clients are waiting for, unless the store is busy. */
  flush(): void {
    this.#activeStore?.storeChanges();
  }

  /** Returns true if any partition had a new commit point with changed keys. */
  #sendCommitPoints(): boolean {
    let hasSent = false;
    for (const { id, notes } of this.durablePartitions) {
      const primary = this.#context.primaries[id] ?? null;
      if (primary === null || primary.commitSent >= notes.lastChange) continue;
      this.#replicator.sendCommitPoint(primary);
      hasSent ||= primary.commitSent >= notes.lastChange;
    }
    this.#replicator.closeBatches();
    return hasSent;
  }

  tick(): void {
    const { clusterMap, members, nowMs, idle } = this.#context;
    if (clusterMap === null || members.self === NO_MEMBER) return this.#own?.tickReading();
    if (!idle.isIdle) this.#isIdle = false;
    else if (idle.isMaintenanceDue) this.#isIdle = this.#isAllStored(clusterMap);
    if (this.#isIdle && !idle.isMaintenanceDue) return;
    this.#ticks += 1;
    this.#isRoundDue ||= this.#isIdle || this.#ticks % TICKS_PER_ROUND === 0;
    for (const { times, notes } of this.durablePartitions) times.record(notes.lastChange, nowMs);
    const isHurried = nowMs < this.#hurriesUntilMs || this.selection.awaitsFirstStore;
    // Between grouped batches no watermark changes, so the scans below can wait for the next one.
    if (!this.isThrough && !isHurried && this.#own?.writer.canWait(this.durablePartitions, this.#scannedAtMs))
      return void this.#own.noteProgress();
    const isRound = this.#isRoundDue || isHurried;
    this.#isRoundDue = false;
    this.#scannedAtMs = nowMs;
    if (isRound) this.selection.tick(clusterMap);
    this.#own?.tick();
    if (isRound) this.#runRound(clusterMap);
    this.erasure.tick(
      clusterMap,
      clusterMap.store?.kind === 'local' ? this.#activeStore : null,
      this.durablePartitions,
    );
    if (clusterMap.store === undefined) return;
    this.#settling.tick(this.durablePartitions, clusterMap, this.#failure, this.#activeStore?.outageMs ?? 0, isRound);
    if (this.#activeStore === null && !this.isThrough) this.#settling.outdateCopies(this.durablePartitions, clusterMap);
    this.#forgetNotes();
  }

  /**
   * Returns true if there is no store, or if the local store works and holds every change. A shared store never counts,
   * because the nodes watch each other through it (S12).
   */
  #isAllStored({ store }: ClusterMap): boolean {
    const own = this.#own;
    if (own === null || (store === undefined && this.#context.settings.isDefaultStore)) return store === undefined;
    if (store?.kind !== 'local' || this.#failure !== null) return false;
    return this.durablePartitions.every((one) => !own.writer.isBehind(one) && one.settled >= one.notes.lastChange);
  }

  #runRound(clusterMap: ClusterMap): void {
    const { clones, control, nowMs } = this.#context;
    const status = this.status();
    // A clone logs an error only once it has marked itself (H37).
    const problem = clones.seesOriginal ? null : this.#configurationProblem;
    const { awaitsFirstStore, pendingDefault } = this.selection;
    if (status !== null) this.#log.update(status, this.#activeStore?.unstoredMs ?? 0, problem, awaitsFirstStore);
    this.#log.updateDefault(pendingDefault);
    this.#duties = control.isCommander ? (this.#duties ?? new StoreDuties(this.#context, this.#send)) : null;
    if (nowMs - this.#obstaclesAtMs > REPORT_TTL_MS && this.#obstacles.size > 0) this.#obstacles = new Map();
    this.#reportedPositions.clear();
    this.reportWatermarks();
    this.#reportToCommander(clusterMap);
    this.#duties?.tick(clusterMap);
    this.#own?.loader.tick();
    if (clusterMap.store?.kind === 'shared') this.#handOverIfUnreachable(clusterMap);
  }

  #reportToCommander(clusterMap: ClusterMap): void {
    const { control, settings } = this.#context;
    const own = this.#own;
    const commander = memberAt(clusterMap, control.commanderAddress ?? '')?.slot;
    if (commander === undefined || settings.isWitness) return;
    const offer = this.selection.offer(this.durablePartitions);
    if (offer !== null) this.#send(commander, { kind: 'offer', ...offer });
    const stops = this.orderlyStop.reports(clusterMap);
    if (stops !== null) this.#send(commander, { kind: 'stops', rows: stops });
    const rows = own?.reports(clusterMap) ?? [];
    if (rows.length > 0)
      this.#send(commander, { kind: 'copies', rows, rosters: own?.rosters?.reports(clusterMap) ?? [] });
  }

  /**
   * Tells primaries when this node can write to the shared store. If it has been unable to for too long, hands its own
   * primaries over to members that can (S12).
   */
  #handOverIfUnreachable(clusterMap: ClusterMap): void {
    const { members, nowMs } = this.#context;
    const own = this.#activeStore;
    const primaries = own?.isReachable ? new Set(this.durablePartitions.map(({ entry }) => entry.primary)) : [];
    for (const slot of primaries) if (slot !== members.self) this.#send(slot, { kind: 'reachable' });
    if (own !== null && own.unreachableMs < STALL_MS) return;
    const reaches = (slot: number): boolean =>
      nowMs - (this.#reachableMs.get(slot) ?? Number.NEGATIVE_INFINITY) < REPORT_TTL_MS;
    for (const { id, entry, primary } of this.durablePartitions) {
      const to = entry.target.find(
        (slot) => entry.isr.includes(slot) && isUpDataMember(clusterMap, slot) && reaches(slot),
      );
      if (primary !== null && to !== undefined) this.#transfer(id, to);
    }
  }

  /**
   * Discards the records of changed keys that have been stored, and keeps the remaining records within their memory
   * budget (S4, S5).
   */
  #forgetNotes(): void {
    const own = this.#activeStore;
    for (const partition of this.durablePartitions) {
      const { notes, settled, times } = partition;
      const stored = own?.session.store.kind === 'local' ? (own.writer.markOf(partition)?.position ?? 0) : settled;
      notes.forget(this.isThrough ? Math.min(stored, settled) : stored);
      times.forget(Math.min(stored, settled));
    }
    const { memory, settings } = this.#context;
    trimNotes(this.durablePartitions, own?.writer ?? null, memory, settings.memoryBytesMax);
  }

  /** True if any client reply is being held back until the store has the data that it depends on. */
  get holdsReplies(): boolean {
    return this.durablePartitions.some(({ held }) => held.size > 0);
  }

  // ---- Status and readiness

  /**
   * Describes a configuration problem that stops this node from using its store as intended, such as a mismatch with
   * the cluster's store. Null if there is none. Failed store calls are reported separately.
   */
  get #configurationProblem(): string | null {
    const { conflict, usesPrevious } = this.selection;
    return (usesPrevious ? null : conflict) ?? this.#own?.duplicateClusterWarning ?? null;
  }

  get #failure(): string | null {
    return (
      this.#own?.session.failure ??
      (this.#activeStore === null ? this.#configurationProblem : this.#activeStore.duplicateClusterWarning)
    );
  }

  /**
   * Returns the reason why a partition without a primary has not been loaded from the store yet, or null if the cluster
   * has no store.
   */
  loadBlockerOf(partition: number): Obstacle | null {
    if (this.#context.clusterMap?.store === undefined) return null;
    return this.#obstacles.get(partition) ?? { why: 'it is about to be loaded from the store', needsOperator: false };
  }

  /** True until the cluster has admitted this run of the node, and the node has applied the cluster map up to there. */
  get isJoining(): boolean {
    const { clusterMap, members } = this.#context;
    if (clusterMap === null || members.self === NO_MEMBER) return true;
    return this.#isStandby && canStore(clusterMap, this.selection.choice);
  }

  /**
   * Returns the store-related reason why this node is not ready after its start, such as partitions that are still
   * being loaded. Returns null if there is none.
   */
  notReadyReason(): string | null {
    const { clusterMap, elected, members } = this.#context;
    const { selection } = this;
    if (clusterMap === null || members.self === NO_MEMBER) return null;
    if (this.isJoining) return 'this node is waiting for the commander to admit it as a data member';
    if (this.#own === null) return this.#missingStoreReason();
    if (selection.awaitsFirstStore)
      return `the cluster's store is not active yet: ${this.#failure ?? selection.pendingDefault}`;
    if (selection.awaitsSwitch) return `the cluster is about to switch to ${choiceText(selection.choice)}`;
    const own = [...elected].find((id) => this.awaitsStore(id));
    if (own !== undefined) return `partition ${own} is waiting for the store: ${this.#failure ?? 'it is being loaded'}`;
    if (this.#hasLoadedAll) return this.#catchUpReason();
    // The cluster map may still name a primary whose node has since restarted, so also require a link to that member.
    const isServed = (id: number, primary: number): boolean =>
      primary === members.self || members.peerOf(primary) !== null || this.loadBlockerOf(id)?.needsOperator !== false;
    const next = clusterMap.partitions.findIndex(({ primary }, id) => !isServed(id, primary));
    this.#hasLoadedAll = next < 0;
    return next < 0 ? this.#catchUpReason() : `partition ${next}: ${this.#failure ?? this.loadBlockerOf(next)?.why}`;
  }

  /** Returns a reason for not being ready if this node holds partitions back for a store that it cannot use. */
  #missingStoreReason(): string | null {
    const { clusterMap, agreement, elected, members, replicas, settings } = this.#context;
    if (clusterMap === null || clusterMap.store !== undefined || settings.isWitness) return null;
    const other = agreement.memberWithStore();
    const { adoptionBlocker } = this.selection;
    if (other === null && adoptionBlocker === null) return null;
    const isInitial = clusterMap.members[members.self]?.joinedAt === FIRST_VERSION;
    const isUnserved = isInitial && replicas.some((replica) => replica?.core.isEmpty === true);
    const isWaiting = isUnserved || [...elected].some((id) => this.awaitsStore(id));
    if (!isWaiting) return null;
    if (adoptionBlocker !== null) return `--store-adopt waits for the default store, because ${adoptionBlocker}`;
    return `${other} was started with another --store than this node; restart the nodes with the same --store and --store-mode`;
  }

  /**
   * Returns a reason for not being ready if, in write-through mode, the local store has not caught up since the node
   * started. A SQLite file counts towards `min` only after its first full comparison, so a rolling restart must wait
   * for that (S12). A failing file does not make the node unready, because waiting would not help and the node can
   * serve from memory.
   */
  #catchUpReason(): string | null {
    const own = this.#activeStore;
    if (!this.isThrough || own?.session.store.kind !== 'local' || own.session.failure !== null) return null;
    const count = this.durablePartitions.filter((partition) => own.writer.awaitsFirstComparison(partition)).length;
    return count === 0 ? null : `${STORE_CATCHING_UP_TEXT} for ${counted(count, 'partition')}`;
  }

  /**
   * Returns the store's status as this node sees it, or null if the node is a witness, or if the cluster has no store
   * and this node has not named one.
   */
  status(): StoreFacts | null {
    const { clusterMap, settings, members } = this.#context;
    const own = this.#own;
    if (settings.isWitness || (clusterMap?.store === undefined && (own === null || settings.isDefaultStore)))
      return null;
    const lagOf = (isPrimary: boolean): number => {
      const some = this.durablePartitions.filter(({ primary }) => (primary !== null) === isPrimary);
      return Math.round(
        largestOf(
          some.map((partition) => this.#activeStore?.writer.lagMs(partition) ?? 0),
          0,
        ),
      );
    };
    const isSafe = this.isThrough && !this.durablePartitions.some((one) => one.hasUnsettledInheritance);
    const reading = own?.readProgress;
    const excessWrites = clusterMap?.settings.storeMergeMs !== 'size' && own?.session.store.meter?.excess;
    const pendingSwitch = this.selection.usesPrevious && this.selection.conflict;
    const refused = this.durablePartitions.flatMap((partition) => partition.refused);
    return {
      name: own?.session.store.name ?? 'none',
      mode: this.#activeStore === null ? 'off' : isSafe ? 'through' : 'behind',
      lagMs: lagOf(true),
      backupLagMs: lagOf(false),
      batches: own?.writer.batches ?? 0,
      loading: own?.loader.pending.length ?? 0,
      ...(reading && { reading }),
      ...(pendingSwitch && { pendingSwitch }),
      ...(excessWrites && { excessWrites }),
      refusedRows: refused.length,
      refusedKeys: refused.slice(0, KEYS_SHOWN_MAX).map(({ key }) => displayKey(key)),
      // Until the node is a member, its cluster map may be from before the cluster activated its store.
      failure: this.selection.failure ?? (members.self === NO_MEMBER ? null : this.#configurationProblem),
    };
  }
}
