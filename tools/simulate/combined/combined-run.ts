/**
 * Coordinates a combined simulation run, which mixes conditions such as full memory, store outages and restarts. Adds
 * the extra faults and clients to the scenario, and checks that the cluster recovers.
 */

import type { ClusterMap } from '../../../src/cluster/cluster-map.ts';
import { FLAPPING_MS } from '../../../src/cluster/electorate.ts';
import { balancedTargets, overloadedLearners } from '../../../src/cluster/placing.ts';
import type { Node } from '../../../src/node/node.ts';
import type { FaultAction } from '../../../src/testing/cluster/fault-runner.ts';
import type { CombinedFaultKind } from '../../../src/testing/cluster/faults.ts';
import { ProgressChecks } from '../scenario/progress-checks.ts';
import { RunPart } from '../scenario/run-part.ts';
import type { Workload } from '../scenario/workload.ts';
import type { StoreRun } from '../store/store-run.ts';
import { Ballast, startChurn, startContenders } from './ballast.ts';
import { ExpiryWatch } from './expiry-watch.ts';
import { Membership } from './membership.ts';
import type { Ingredient } from './plan.ts';
import { RejectionWatch } from './rejection-watch.ts';
import { type RestartEvents, Restarts } from './restarts.ts';
import { SideClient } from './side-client.ts';

/**
 * The time allowed for pending restarts. A graceful stop takes up to 35 s, and the node then stays down for a while.
 */
const RESTARTED_MS = 120_000;
const REMOVED_MS = 90_000;
/** The time for a rejected snapshot, which is retried or reassigned after about a minute. */
const COPIED_MS = 90_000;
/**
 * How long no node must have lacked memory before a lack of memory no longer explains a delay. A rejected snapshot
 * counts as such a lack until its retry.
 */
const FITS_MS = 30_000;
const VERIFIED_MS = 120_000;

export class CombinedRun extends RunPart {
  readonly #chosen: ReadonlySet<Ingredient>;
  readonly #restarts: Restarts;
  readonly #membership: Membership = new Membership(this.load);
  readonly #rejections: RejectionWatch = new RejectionWatch(this.load);
  readonly #side: SideClient = new SideClient(this.load);
  readonly #ballast: Ballast = new Ballast(this.#side);
  readonly #expiry: ExpiryWatch = new ExpiryWatch(this.load, this.#side);
  #stopChurn: (() => void) | null = null;

  /**
   * Call this constructor only after the main workload has created its clients. Scheduled faults select a client by its
   * index, so the client that this constructor adds must come after those.
   */
  constructor(load: Workload, chosen: ReadonlySet<Ingredient>, events: RestartEvents) {
    super(load);
    this.#chosen = chosen;
    this.#restarts = new Restarts(load, events);
    load.recorder.onRejected = (key, value): void => this.#rejections.writeRejected(key, value);
    for (const { node } of this.cluster.seats) if (node !== null) this.started(node);
  }

  started(node: Node): void {
    this.#rejections.started(node);
  }

  start(): void {
    this.#expiry.start();
    if (this.#chosen.has('outages')) this.#ballast.addResidents();
    if (this.#chosen.has('duplicates'))
      startContenders(new SideClient(this.load), new SideClient(this.load), this.#rejections);
  }

  readonly actions: Readonly<Record<CombinedFaultKind, FaultAction>> = {
    fillMemory: ({ amount }) => {
      this.#ballast.fill(amount);
      return nothing;
    },
    churn: () => {
      this.#stopChurn ??= startChurn(this.#side);
      return nothing;
    },
    stopAll: (fault) => ifDone(this.#restarts.stopAll(fault)),
    restoreDisks: (fault) => this.#restarts.copyDisks(fault, () => this.#membership.leaving !== null),
    failOverTwice: (fault) => ifDone(this.#restarts.failOverTwice(fault)),
    addNode: ({ amount }) => ifDone(this.#membership.add(amount === 0)),
    removeNode: (fault) => ifDone(this.#membership.remove(fault, false)),
    replaceNode: (fault) => ifDone(this.#membership.remove(fault, true)),
    delayBytes: ({ amount }) => this.cluster.network.delayBytes(amount),
    idle: () => this.load.pause(),
  };

  /**
   * Waits for the node shutdowns, disk restores and member removals that are still in progress after the faults.
   * @param mayOverfill true for a drawn layout, whose nodes may not hold the keys once the members have changed
   */
  async finishFaults(mayOverfill: boolean): Promise<void> {
    const { world } = this;
    this.#ballast.stopFilling();
    if (!(await world.run(RESTARTED_MS, () => this.#restarts.isIdle)))
      world.fail('progress', `a node has not stopped ${RESTARTED_MS} ms after everything healed`);
    const isRemoved = (): boolean => this.#membership.leaving === null;
    // A node that has failed repeatedly is assigned no partitions for a while, so it cannot take over those of the node
    // that is being removed. Wait longer in that case.
    if (!(await world.run(REMOVED_MS, isRemoved)) && this.#membership.hasFlappingMember)
      await world.run(FLAPPING_MS, isRemoved);
    if (mayOverfill && !isRemoved()) await this.#freeMemoryUnless(isRemoved);
    if (!isRemoved())
      world.fail('progress', `${this.#membership.leaving?.host} is not removed after everything healed`);
    if (!mayOverfill) return;
    await new ProgressChecks(this.load).mustServe(() => this.#lacksMemory);
    await this.#freeMemoryUnless(() => this.cluster.serving);
  }

  /** True if a node reports that a partition does not fit into its memory. */
  get #lacksMemory(): boolean {
    return this.cluster.seats.some(
      ({ node }) => (node?.dataPlane.catchUp.receiver.partitionsWithoutMemory.size ?? 0) > 0,
    );
  }

  /** True if a full node awaits a partition above its even share, and no zone explains that (H10). */
  get #needsRebalance(): boolean {
    return this.cluster.seats.some(({ node, zone }) => {
      if (!node?.clusterMap || !node.context.memory.full) return false;
      const { self } = node.context.members;
      return overloadedLearners(node.clusterMap).includes(self) && (zone === '' || canShed(node.clusterMap, self));
    });
  }

  /**
   * Deletes keys, as the status advises, if a partition still does not fit after the commander could have rebalanced.
   * It deletes nothing if the data fits a balanced placement.
   */
  async #freeMemoryUnless(isDone: () => boolean): Promise<void> {
    if (!this.#lacksMemory) return;
    let lackedAtMs = this.world.nowMs;
    const isDoneOrFits = (): boolean => {
      if (this.#lacksMemory) lackedAtMs = this.world.nowMs;
      return isDone() || this.world.nowMs - lackedAtMs > FITS_MS;
    };
    if ((await this.world.run(COPIED_MS, isDoneOrFits)) || this.#needsRebalance) return;
    if (!this.load.memory.fits) await this.#verifyAndDeleteBallast();
    await this.world.run(COPIED_MS, isDone);
  }

  /**
   * Checks, after the faults, that the durable store catches up while clients write, and that the keys that were
   * written to fill the memory are intact.
   */
  async mustRecover(store: StoreRun | null): Promise<void> {
    this.#expiry.stopWriting();
    await store?.mustCatchUp();
    this.#stopChurn?.();
    await this.#verifyAndDeleteBallast();
  }

  async #verifyAndDeleteBallast(): Promise<void> {
    const { world } = this;
    let isVerified = false;
    this.#ballast.verifyAndDelete().then(
      () => {
        isVerified = true;
      },
      (error: unknown) => world.fail('not recovered', `after everything healed: ${String(error)}`),
    );
    if (!(await world.run(VERIFIED_MS, () => isVerified)))
      world.fail(
        'not recovered',
        `reads, locks and deletes are not answered ${VERIFIED_MS} ms after everything healed`,
      );
  }
}

function nothing(): void {
  // This is the cleanup callback of faults that need no cleanup. Such a fault ends by itself, or when the run checks
  // that the cluster has recovered.
}

function ifDone(isDone: boolean): (() => void) | null {
  return isDone ? nothing : null;
}

/** Returns true if the zones allow an even placement in which the member has fewer replicas. */
function canShed(clusterMap: ClusterMap, slot: number): boolean {
  const changes = balancedTargets(clusterMap, [], { tolerance: 1 });
  const before = changes.filter(({ partition }) => clusterMap.partitions[partition]?.target.includes(slot));
  return changes.filter(({ target }) => target.includes(slot)).length < before.length;
}
