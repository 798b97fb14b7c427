/**
 * Checks that a cluster survives the loss of a node or a zone if its layout claims so (layouts.ts), also while a node
 * is set aside. It runs after the random faults, while the workload continues:
 *
 * 1. The replicas and votes must spread so that they would survive every such loss.
 * 2. One node falls sick. Shortly after it is set aside, the in-sync sets must be spread again, and must serve.
 * 3. A node or a zone fails. The others must resume serving if they are enough, no key may be lost, and held locks must
 *    survive where that is promised (held-locks.ts).
 * 4. The failed nodes return, and no node may stay full if the data fits (scenario/memory-watch.ts).
 *
 * A hung disk counts as the one failure, so nothing else fails after it. A cluster with a memory limit is usually filled
 * to a drawn share of it first.
 */
import type { ClusterMap } from '../../../src/cluster/cluster-map.ts';
import { allMembers, electorateOf, memberAt } from '../../../src/cluster/electorate.ts';
import { replaceAfterOf, URGENT_FRACTION } from '../../../src/cluster/healing.ts';
import { regularsOf } from '../../../src/cluster/stand-ins.ts';
import { delaySyncs, flap, freeze, hostPairsOf, impair } from '../../../src/testing/cluster/lasting-faults.ts';
import type { Seat } from '../../../src/testing/cluster/sim-cluster.ts';
import { chance, pick } from '../../../src/testing/cluster/swarm.ts';
import { newestMapOf } from '../../../src/testing/observers/newest-state.ts';
import { Ballast } from '../combined/ballast.ts';
import { SideClient } from '../combined/side-client.ts';
import { ProgressChecks } from '../scenario/progress-checks.ts';
import { RunPart } from '../scenario/run-part.ts';
import { commanderOf, writeProblemOf } from '../scenario/wholeness.ts';
import { windowFor } from './configuration.ts';
import type { Draws } from './draws.ts';
import { HeldLocks } from './held-locks.ts';
import { type Loss, survivableLosses } from './layouts.ts';

const SICKNESSES = ['none', 'none', 'pauses', 'pauses', 'flaps', 'delay', 'stalls', 'hung-disk'] as const;
type Sickness = (typeof SICKNESSES)[number];

/** The time for the last moves after the faults. A member that was flapping gets no new replica for five minutes. */
const SPREAD_MS = 400_000;
/** The time for which a sickness lasts if the cluster does not set the node aside. */
const SICK_MS = 7000;
/** The time in which the primaries react to a new cluster map. */
const REACTION_MS = 1000;
/** The time for a node that is set aside to catch up. It is shorter than the probation, which would hide a fault. */
const CATCH_UP_MS = 5000;
const FAILOVER_MS = 10_000;
/** Each time limit grows by this many round trips. */
const ROUND_TRIPS = 30;
/** The time for calls in a cluster that accepts writes. Locks may still wait for the leases from before a restart. */
const CALLS_MS = 40_000;
/** The shares of the memory limit to which a cluster is filled before the failure. */
const MEMORY_SHARES = [0, 0.4, 0.6, 0.8, 0.8] as const;
/** The time for writing or deleting those keys. */
const FILL_MS = 300_000;

export class LayoutPromise extends RunPart {
  readonly #random = this.world.random('layout promise');
  readonly #side: SideClient = new SideClient(this.load, { timeoutMs: CALLS_MS });
  /** The last acknowledged value of one key in each partition. */
  readonly #written: Map<string, string> = new Map();
  readonly #ballast: Ballast = new Ballast(this.#side, 'layout');
  #roundTripMs: number = this.cluster.roundTripMs;

  async check(draws: Draws): Promise<void> {
    const { cluster, world } = this;
    cluster.calmOperator();
    // The operator's last change of the settings may still be in flight.
    if (cluster.settings.isCareful) await world.run(REACTION_MS + 4 * this.#roundTripMs);
    await this.runUntil('layout: not spread', SPREAD_MS, () => {
      this.#removeVanishedMembers();
      this.upgradeSkippedNodes();
      return this.#unsettled ?? this.#exposedPartition ?? this.#exposedMajority;
    });
    if (world.breach !== null || survivableLosses(this.#map).length === 0) return;
    const share = cluster.settings.memoryBytesMax > 0 ? draws.pick('memory-share', MEMORY_SHARES) : 0;
    if (share > 0) await this.#mustFinish('while filling the memory', FILL_MS, this.#ballast.fillTo(share));
    const { isr } = pick(this.#random, this.#map.partitions);
    const victim = this.#seatOf(pick(this.#random, isr));
    const sickness = draws.pick('sickness', SICKNESSES);
    const assigned = this.#idsOf(victim);
    const cure = await this.#makeSick(victim, sickness);
    if (sickness !== 'hung-disk') await this.#loseOthersThan(victim, assigned);
    else if (this.#survivesHungDisk(victim)) await this.#mustServe(`while the disk of ${victim.host} hangs`);
    cure();
    this.load.memory.afterFailure();
    cluster.startAll();
    await new ProgressChecks(this.load).mustServe();
    await this.#mustServe('after all nodes have returned');
    if (share > 0) await this.#mustFinish('while deleting the keys', FILL_MS, this.#ballast.verifyAndDelete());
  }

  get #map(): ClusterMap {
    return newestMapOf(this.cluster) as ClusterMap;
  }

  #seatOf(slot: number): Seat {
    return this.cluster.seats.find(({ address }) => address === this.#map.members[slot]?.address) as Seat;
  }

  /** Returns the partitions of which the node is a regular replica. */
  #idsOf({ address }: Seat): number[] {
    const map = this.#map;
    const slot = memberAt(map, address)?.slot ?? -1;
    return map.partitions.flatMap((partition, id) => (regularsOf(map, partition).includes(slot) ? [id] : []));
  }

  #limitMs(ms: number): number {
    return ms + ROUND_TRIPS * this.#roundTripMs;
  }

  /**
   * Removes the members whose machines are gone, as an operator would with `--lost`. They exist because a removed node
   * can rejoin just before its machine is switched off.
   */
  #removeVanishedMembers(): void {
    const { node, machine } = commanderOf(this.cluster) ?? {};
    if (!node?.clusterMap || machine === undefined) return;
    for (const { slot, incarnation, address } of allMembers(node.clusterMap))
      if (!this.cluster.addresses.includes(address))
        node.propose({ kind: 'drop', slot, incarnation, mayLose: false, nowMs: Math.floor(machine.unixMs) });
  }

  /** Describes a change of members or replicas that is still in progress, or is null. */
  get #unsettled(): string | null {
    const { cluster } = this;
    if (!cluster.serving) return 'a node does not serve';
    // A node retries its store only some seconds after the last failure.
    const failing = cluster.seats.find(
      ({ node, store }) => store.choice && node?.dataPlane.durability.status()?.failure,
    );
    if (failing !== undefined) return `the store of ${failing.host} still fails`;
    const map = this.#map;
    const changing = allMembers(map).find(({ health, drainTo }) => health !== 'up' || drainTo !== null);
    if (changing !== undefined) return `${changing.address} is down or leaving`;
    if (allMembers(map).length !== cluster.seats.length) return 'a node is not a member';
    if (map.unplacedSince !== 0) return 'partitions are not placed';
    const isMissing = (slot: number, isr: readonly number[]): boolean =>
      !isr.includes(slot) && map.members[slot]?.aside === undefined;
    const id = map.partitions.findIndex(({ target, isr }) => target.some((slot) => isMissing(slot, isr)));
    return id < 0 ? writeProblemOf(cluster) : `a replica of partition ${id} is not in sync`;
  }

  /** Describes a partition that one of the survivable losses would erase, or is null. */
  get #exposedPartition(): string | null {
    const map = this.#map;
    for (const { name, members } of survivableLosses(map)) {
      const isLost = (slot: number): boolean => members.some((member) => member.slot === slot);
      const id = map.partitions.findIndex((partition) => electorateOf(partition).every(isLost));
      if (id >= 0) return `only ${name} has all writes of partition ${id}: ${JSON.stringify(map.partitions[id])}`;
    }
    return null;
  }

  /** Describes a loss after which the cluster should stay available but would lack a Raft majority, or is null. */
  get #exposedMajority(): string | null {
    const voters = commanderOf(this.cluster)?.node?.context.control.status.voters ?? [];
    const loss = survivableLosses(this.#map).find(
      ({ members, staysAvailable }) =>
        staysAvailable && 2 * members.filter(({ address }) => voters.includes(address)).length >= voters.length,
    );
    return loss === undefined ? null : `the voters ${voters.join(', ')} have no majority without ${loss.name}`;
  }

  /**
   * Returns true if the cluster must keep serving while this node's disk hangs. A sick node is not replaced, so writes
   * that wait for local stores need `min` other replicas (S12).
   */
  #survivesHungDisk({ address }: Seat): boolean {
    const { store, partitions } = this.#map;
    const waitsForDisks = store?.kind === 'local' && store.mode === 'through';
    if (waitsForDisks && partitions.some(({ target, min }) => target.length <= min)) return false;
    return survivableLosses(this.#map).some(({ name, staysAvailable }) => name === address && staysAvailable);
  }

  /** Makes a node sick, waits for the cluster to set it aside, and returns the function that ends the sickness. */
  async #makeSick(victim: Seat, sickness: Sickness): Promise<() => void> {
    const { world } = this;
    world.trace.line('fault', `the sickness of ${victim.host} is ${sickness}`);
    const cure = this.#inject(victim, sickness);
    if (sickness === 'none') return cure;
    const isAside = (): boolean => memberAt(this.#map, victim.address)?.aside !== undefined;
    for (const untilMs = world.nowMs + SICK_MS; world.nowMs < untilMs && !isAside() && world.breach === null;)
      await world.run(100);
    if (isAside()) this.counters.count('sickAtLoss');
    // A silent node is itself the failure, so it must be running again before the next one. It stays set aside.
    if (sickness === 'pauses' || sickness === 'flaps') cure();
    await world.run(REACTION_MS + 4 * this.#roundTripMs);
    return cure;
  }

  #inject(victim: Seat, sickness: Sickness): () => void {
    const { cluster, world } = this;
    const links = hostPairsOf(cluster, victim.host);
    switch (sickness) {
      case 'none':
        return () => undefined;
      case 'pauses':
        return freeze(world, victim, 1000, 2000);
      case 'flaps':
        return flap(cluster.network, links, 1000, 2000);
      case 'stalls':
        return freeze(world, victim, 200, pick(this.#random, [500, 1000]));
      case 'hung-disk':
        return delaySyncs([victim], Number.POSITIVE_INFINITY);
      case 'delay': {
        const roundTripMs = pick(this.#random, [60, 200]);
        this.#roundTripMs += roundTripMs;
        cluster.network.widen(0, windowFor(roundTripMs / 2));
        return impair(cluster.network, links, { roundTripMs });
      }
    }
  }

  /**
   * Kills a node or a zone, preferably one whose partitions then depend on the sick node.
   * @param assigned the partitions that were assigned to that node before it fell sick
   */
  async #loseOthersThan(victim: Seat, assigned: readonly number[]): Promise<void> {
    const { cluster, world } = this;
    // A node whose absences have added up to replace-after gets its replicas back only when it is steady (H3, H35).
    const sick = memberAt(this.#map, victim.address);
    const remaining = this.#idsOf(victim);
    const isReplaced =
      (sick?.absentMs ?? 0) >= replaceAfterOf(this.#map) && assigned.some((id) => !remaining.includes(id));
    const spreadMs = this.#limitMs(isReplaced ? SPREAD_MS : CATCH_UP_MS);
    const mustSpread = (): Promise<void> =>
      this.runUntil('layout: no second replica', spreadMs, () => this.#exposedPartition);
    await mustSpread();
    await this.#mustServe(`while ${victim.host} is sick`);
    const locks = new HeldLocks(this.#side);
    await this.#mustFinish('while acquiring the locks', 2 * CALLS_MS, locks.acquire(CALLS_MS));
    await this.runUntil('layout: not spread', SPREAD_MS, () => this.#exposedMajority);
    await mustSpread();
    if (world.breach !== null) return;
    const loss = this.#chooseLoss(victim);
    const urgentMs = URGENT_FRACTION * replaceAfterOf(this.#map);
    const isSilent = chance(this.#random, 0.5);
    world.trace.line('fault', `${loss.name} fails`);
    this.counters.count('layoutLosses');
    // Only a partition that has been blocked for `urgentMs` may be copied at the cost of keys (H2). Clocks drift.
    this.load.memory.beforeFailure(0.8 * urgentMs);
    locks.beforeLoss(loss, this.#map, this.#roundTripMs);
    for (const seat of loss.members.map(({ slot }) => this.#seatOf(slot))) cluster.crashNode(seat, isSilent);
    if (loss.staysAvailable) {
      const withinMs = this.#limitMs(FAILOVER_MS + 1.2 * urgentMs);
      await this.runUntil('layout: unavailable', withinMs, () => {
        locks.checkCapacity();
        return writeProblemOf(cluster);
      });
    } else await world.run(REACTION_MS);
    await this.#mustFinish(`without ${loss.name}`, 2 * CALLS_MS, locks.release());
    if (loss.staysAvailable) await this.#mustServe(`without ${loss.name}`);
  }

  #chooseLoss({ address }: Seat): Loss {
    const map = this.#map;
    const losses = survivableLosses(map);
    const sick = memberAt(map, address)?.slot ?? -1;
    const primaries = map.partitions.filter(({ target }) => target.includes(sick)).map(({ primary }) => primary);
    const worst = losses.filter(({ members }) => members.some(({ slot }) => primaries.includes(slot)));
    return pick(this.#random, worst.length > 0 && chance(this.#random, 0.8) ? worst : losses);
  }

  /** Checks that the keys of the previous call are intact, and that every partition grants a lock and takes a write. */
  async #mustServe(when: string): Promise<void> {
    await this.load.memory.mustRebalance();
    if (this.world.breach !== null) return;
    const calls = Array.from({ length: this.cluster.settings.partitions }, (_, id) => this.#usePartition(id, when));
    await this.#mustFinish(when, 2 * CALLS_MS, Promise.all(calls));
  }

  /** Runs the simulation until `calls` have ended, and fails the run unless they succeed in time. */
  async #mustFinish(when: string, withinMs: number, calls: Promise<unknown>): Promise<void> {
    const { world } = this;
    let isDone = false;
    calls.then(
      () => {
        isDone = true;
      },
      (error: unknown) => world.fail('layout: failed call', `${when}: ${String(error)}`),
    );
    if (!(await world.run(withinMs, () => isDone))) world.fail('layout: failed call', `no reply arrived ${when}`);
  }

  async #usePartition(id: number, when: string): Promise<void> {
    const { client } = this.#side;
    // The name omits the partition's era, because no loss is permitted here.
    const key = this.#side.keyIn(id, 'layout').replace(/\.\d+/, '');
    const [value, expected] = [await client.get(key), this.#written.get(key) ?? null];
    if (value !== expected) this.world.fail('layout: lost write', `${when}, '${key}' is ${value}, not ${expected}`);
    const startMs = this.world.nowMs;
    const next = `${startMs}`;
    try {
      await client.lock(key, { waitMs: CALLS_MS }, () => client.put(key, next));
      this.#written.set(key, next);
    } catch (error) {
      if (!this.load.memory.excuses(error, startMs)) throw error;
    }
  }
}
