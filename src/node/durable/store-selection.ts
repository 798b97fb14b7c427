/**
 * Selects the store that this node works with, from its options and the cluster map, and describes the store that it
 * wants the cluster to use (S25, S39).
 *
 * A node that was restarted with PostgreSQL or `--store none` continues with its previous SQLite file until the cluster
 * switches, so that writes stay durable during the rolling restart.
 */
import { FIRST_VERSION } from '../../cluster/bootstrap-map.ts';
import { type ClusterMap, type MapPartition, NO_MEMBER } from '../../cluster/cluster-map.ts';
import { dataMembers, minOf } from '../../cluster/electorate.ts';
import { choiceText, hasDurableDefaults, isSameChoice, type StoreChoice } from '../../cluster/map-store.ts';
import { canStore } from '../../cluster/standby.ts';
import type { StoreOffer } from '../../cluster/store-switch.ts';
import type { Store } from '../../durable/store-port.ts';
import type { NodeContext } from '../context.ts';
import { awaitedSource } from './copy-loader.ts';
import { DefaultStore, isAwaited, UNFINISHED_UPGRADE } from './default-store.ts';
import type { DurablePartition } from './durable-partition.ts';
import type { OwnStore } from './own-store.ts';
import { STALL_MS } from './settling.ts';

/** A store has caught up if it lags less than this, which leaves its first batch in `through` mode time to finish. */
const CAUGHT_UP_MS: number = STALL_MS / 2;

export class StoreSelection {
  /** The store that the cluster uses, or else the one that this node wants and may open. Null if there is neither. */
  current: OwnStore | null;
  readonly stores: readonly OwnStore[];
  /** True once this node need not wait for the cluster to switch to its store before it reports ready. */
  isDecided = false;
  readonly #context: NodeContext;
  readonly #wanted: OwnStore | null;
  readonly #previous: OwnStore | null;
  readonly #default: DefaultStore | null;
  /** Why the default store cannot be used, as of the last `select`. */
  #obstacle: string | null = null;
  /** True if the replayed log shows an abandoned filling, whose file this node may not have deleted before it stopped. */
  #mayHaveUnfinishedStore = false;

  constructor(context: NodeContext, create: (store: Store) => OwnStore) {
    const { store, previousStore } = context.ports;
    this.#context = context;
    this.#wanted = store === undefined ? null : create(store);
    this.#previous = previousStore === undefined ? null : create(previousStore);
    this.#default = this.#wanted && context.settings.isDefaultStore ? new DefaultStore(context, this.#wanted) : null;
    this.stores = [this.#wanted, this.#previous].filter((one) => one !== null);
    this.current = this.#default === null ? this.#wanted : null;
  }

  get #clusterMap(): ClusterMap {
    return this.#context.clusterMap as ClusterMap;
  }

  /** The store that this node wants the cluster to use. */
  get choice(): StoreChoice | null {
    if (this.#wanted === null || this.#obstacle !== null || this.#default?.hasGivenUp) return null;
    const { settings, store } = this.#clusterMap;
    const { kind } = this.#wanted.session.store;
    const heldMode = store?.kind === kind ? store.mode : 'behind';
    return { kind, mode: this.#context.settings.storeMode ?? (hasDurableDefaults(settings) ? 'through' : heldMode) };
  }

  /** True while this node continues with the SQLite file that it used before its options were changed. */
  get usesPrevious(): boolean {
    return this.#previous !== null && this.current === this.#previous;
  }

  get #isStandby(): boolean {
    return this.#clusterMap.members[this.#context.members.self]?.role === 'standby';
  }

  clusterMapChanged(clusterMap: ClusterMap, before: ClusterMap | null): void {
    // The files of an abandoned filling would occupy the disks for nothing, and block a later start of the store.
    const isAbandoned = before?.store?.isFilling === true && clusterMap.store === undefined;
    if (this.#default !== null && (isAbandoned || clusterMap.store !== undefined)) {
      const { isReplaying } = this.#context.control;
      (this.#wanted as OwnStore).isObsolete = isAbandoned && !isReplaying;
      this.#mayHaveUnfinishedStore = isAbandoned && isReplaying;
    }
    this.#select(clusterMap);
  }

  #select(clusterMap: ClusterMap): void {
    this.#obstacle = this.#default?.obstacle(clusterMap) ?? null;
    this.current = this.#previous?.isInUse ? this.#previous : this.#obstacle === null ? this.#wanted : null;
    this.#wanted?.writer.skipBackupDelay(this.choice?.mode === 'through');
  }

  /** Selects again, and prepares or releases the stores other than the current one. The node must be a member. */
  tick(clusterMap: ClusterMap): void {
    this.#default?.tick(clusterMap);
    this.#select(clusterMap);
    this.isDecided ||= isSameChoice(this.choice, clusterMap.store);
    for (const other of this.stores) if (other !== this.current) other.preloader?.tick();
    const wanted = this.#wanted;
    if (this.#mayHaveUnfinishedStore && wanted?.session.knowsCopies) {
      this.#mayHaveUnfinishedStore = false;
      // An operator may have replaced the file with another cluster's store, which must not be deleted.
      wanted.isObsolete = wanted.session.copies.size > 0 && !wanted.adopts;
    }
    const hasWork = this.#default === null || this.#mayHaveUnfinishedStore || wanted?.isObsolete;
    if (wanted !== this.current && hasWork) wanted?.startNextJob();
  }

  /** Returns this node's offer to the commander, or null if it has nothing to request or has yet to open its store. */
  offer(partitions: readonly DurablePartition[]): StoreOffer | null {
    const { clusterMap, replicas, settings } = this.#context;
    const { choice } = this;
    if (!this.#isStandby && isSameChoice(choice, clusterMap?.store)) return null;
    const wanted = choice === null ? null : (this.#wanted as OwnStore);
    if (wanted?.isObsolete) return null;
    const isFailing = wanted !== null && wanted.session.failure !== null;
    const mayAdopt = wanted?.session.store.mayAdopt === true;
    // One failing disk does not keep a new cluster from starting with its default store.
    const isExcused = isFailing && this.#default !== null && !mayAdopt;
    if (wanted !== null && !wanted.isInUse && !wanted.session.knowsCopies && !isExcused) return null;
    const isUnused = replicas.every((replica) => replica?.core.isEmpty !== false);
    const { storeMergeMs } = settings.own;
    return {
      choice,
      // Announce an adoption even if this node's store is empty, because the previous cluster's keys may all be in
      // other nodes' files (S29).
      adopts: (mayAdopt && clusterMap?.store === undefined && isUnused) || wanted?.adopts === true,
      isUnused,
      isDefault: this.#default !== null,
      hasDefaultMode: settings.storeMode === undefined,
      canFill: wanted?.isInUse === false && !isFailing && !this.#default?.fillObstacle(this.#clusterMap),
      hasCaughtUp: wanted?.isInUse === true && !isFailing && this.#hasCaughtUp(wanted, partitions),
      isLoading: this.#isLoading,
      isFailing,
      ...(storeMergeMs !== undefined && { storeMergeMs }),
    };
  }

  /** A partition without a primary counts too, because the commander still uses an offer after it has assigned a load. */
  get #isLoading(): boolean {
    const isUnloaded = ({ primary }: MapPartition, id: number): boolean =>
      primary === NO_MEMBER || awaitedSource(this.#context, id) !== null;
    return this.current?.isInUse === true && this.#clusterMap.partitions.some(isUnloaded);
  }

  #hasCaughtUp({ writer }: OwnStore, partitions: readonly DurablePartition[]): boolean {
    const clusterMap = this.#clusterMap;
    const { members } = this.#context;
    const needsSets = clusterMap.store?.kind === 'local';
    const hasCaughtUp = (partition: DurablePartition): boolean => {
      if (needsSets && partition.stored.durable.length < minOf(clusterMap, partition.entry)) return false;
      // A replica that is out of sync postpones its first copy, so its disk has yet to show that it can hold it.
      if (!writer.isWriterOf(partition))
        return !(clusterMap.store?.isFilling && isAwaited(clusterMap, partition.entry, members.self));
      return !writer.needsComparison(partition) && writer.lagMs(partition) < CAUGHT_UP_MS;
    };
    return this.#context.elected.size === 0 && partitions.every(hasCaughtUp);
  }

  /**
   * Returns true if the cluster has no store yet, and this node must not start the empty partition without one. Its
   * keys may be in a store, or its writes would be acknowledged without being stored (S25).
   */
  delaysFirstEpoch(partition: number): boolean {
    const { agreement } = this.#context;
    if (agreement.awaitsInitialMembers || agreement.memberWithStore() !== null) return true;
    if (this.#default === null) return this.#wanted !== null;
    // A single node that first rejected the store restarts its partitions empty, which would prevent the adoption.
    if (this.#wanted?.session.store.mayAdopt) return true;
    const { partitions, settings } = this.#clusterMap;
    const hasNeverRestarted = partitions[partition]?.firstEpoch === settings.foundedAtSeconds;
    return settings.isBornDurable === true && hasNeverRestarted && agreement.memberWithoutSqlite() === null;
  }

  /** Why this node cannot open the default store that it is to adopt, or null if nothing prevents that. */
  get adoptionBlocker(): string | null {
    return this.#wanted?.session.store.mayAdopt ? this.#obstacle : null;
  }

  /** True if this node has bootstrapped the cluster with a store, but the cluster map does not record one yet (S25). */
  get awaitsFirstStore(): boolean {
    const { members, store } = this.#clusterMap;
    if (this.current === null || store !== undefined || this.#default?.isClusterNew === false) return false;
    return members[this.#context.members.self]?.joinedAt === FIRST_VERSION;
  }

  /**
   * True if this node was started with another named store or mode than the cluster uses, and the commander has not yet
   * decided whether to switch. This node may be the last of a rolling change, after which the operator relies on the
   * new store, so it does not report ready in the meantime (S25).
   */
  get awaitsSwitch(): boolean {
    if (this.isDecided || this.#default !== null || this.#wanted?.session.failure !== null) return false;
    return !isSameChoice(this.choice, this.#clusterMap.store);
  }

  /** The latest error of the current store, or else of the named store that is to replace it. */
  get failure(): string | null {
    return this.current?.session.failure ?? (this.#default === null ? (this.#wanted?.session.failure ?? null) : null);
  }

  /** Describes how this node's options conflict with the cluster's store, or is null if they do not. */
  get conflict(): string | null {
    const { clusterMap, settings } = this.#context;
    if (clusterMap === null || settings.isWitness) return null;
    const { store } = clusterMap;
    if (this.#default !== null && (store === undefined || store.isFilling)) return null;
    if (this.#obstacle !== null) return this.#obstacle;
    const { choice } = this;
    if (choice?.kind === store?.kind && (settings.storeMode ?? store?.mode) === store?.mode) return null;
    const active = store ? choiceText(store) : 'not activated a store yet';
    const both = `this node has ${choiceText(choice)}, but the cluster has ${active}`;
    if (this.#isStandby && !canStore(clusterMap, choice))
      return `${both}; this node is assigned no partitions until it is restarted with the cluster's kind of store`;
    return `${both}; the cluster switches once every data node runs with the same store settings, and its store is ready`;
  }

  /** Says why the cluster does not use this node's default store or default mode yet, or is null if it does. */
  get pendingDefault(): string | null {
    const { clusterMap, agreement, settings } = this.#context;
    if (clusterMap === null || this.#wanted === null || this.conflict !== null) return null;
    const { store } = clusterMap;
    if (store === undefined)
      return this.#obstacle ?? 'the cluster starts to fill its stores once every data node is up and ready for it';
    if (store.isFilling) {
      const awaited = new Set(
        clusterMap.partitions.flatMap((entry) => entry.target.filter((slot) => isAwaited(clusterMap, entry, slot))),
      );
      const late = dataMembers(clusterMap).find(({ slot }) => awaited.has(slot));
      return `the cluster is filling its stores${late ? `, and waits until ${late.address} is in sync` : ''}`;
    }
    if (store.mode === 'through' || settings.storeMode !== undefined) return null;
    if (!hasDurableDefaults(clusterMap.settings)) return UNFINISHED_UPGRADE;
    const other = agreement.memberInBehindMode();
    return other === null
      ? 'the cluster switches to --store-mode through once every data node is up and its store has caught up'
      : `${other} runs with --store-mode behind; give all nodes that option, or none`;
  }
}
