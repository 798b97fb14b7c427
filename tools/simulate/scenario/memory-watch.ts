/**
 * Decides whether a lack of memory is the cluster's fault. KV_OUT_OF_MEMORY, evictions and an operator who deletes keys
 * are acceptable only if the data does not fit a balanced placement on the available nodes (balanced-fit.ts).
 *
 * - A partition has the size of its largest replica, including the log, unless the log is in its reserve (H7).
 * - A node's capacity is 95 % of its limit, above which it takes no further replicas (H6), or 88 % with eviction.
 * - The node's other memory, such as uploads, store batches and feeds, and the size of a rejected request reduce its
 *   capacity. Incoming snapshots do not, because they are the result of the placement.
 * - The data must fit the nodes that are up, and also those of them to which the commander moves replicas for balance.
 *
 * The cluster has `REBALANCE_MS` to rebalance after its nodes have changed or the data has started to fit. A node may
 * lack memory during that time, so the run must also call `mustRebalance`.
 */
import { evictsKeys } from '../../../src/base/eviction-policy.ts';
import type { ClusterMap, MapMember } from '../../../src/cluster/cluster-map.ts';
import { dataMembers, isFlapping } from '../../../src/cluster/electorate.ts';
import { KeyvalError } from '../../../src/errors.ts';
import type { Node } from '../../../src/node/node.ts';
import type { PartitionReplica } from '../../../src/node/partition/partition-replica.ts';
import type { Seat } from '../../../src/testing/cluster/sim-cluster.ts';
import { newestMapOf } from '../../../src/testing/observers/newest-state.ts';
import { balancedShares, fitsBalancedPlacement } from './balanced-fit.ts';
import { type RunContext, RunPart } from './run-part.ts';

/** The manual's thresholds as shares of the limit. They are repeated here, so that a change of the node's is noticed. */
const COPY_SHARE = 0.95;
const EVICTION_SHARE = 0.88;
const REBALANCE_MS = 120_000;
/** The time for which other nodes may act on a lack of memory that has ended. */
const REPORT_MS = 3000;
/** Each of these times grows by this many round trips. */
const ROUND_TRIPS = 30;
const POLL_MS = 250;

/** A data member, and the machine and the running node that belong to it. */
interface Holder {
  readonly member: MapMember;
  readonly seat: Seat;
  readonly node: Node;
}

export class MemoryWatch extends RunPart<RunContext> {
  /** Describes the nodes at the last poll, to detect a change. */
  #nodesText = '';
  #changedAtMs = 0;
  #unfitAtMs: number = Number.NEGATIVE_INFINITY;
  /** The last time at which a node lacked memory for an acceptable reason. */
  #excusedAtMs: number = Number.NEGATIVE_INFINITY;
  /** Set while a balanced cluster goes through a single failure (see `beforeFailure`). */
  #failure: { readonly holders: readonly Holder[]; readonly briefUntilMs: number } | null = null;
  #isPolling = false;

  /** Starts to watch a node that has a memory limit. */
  started(node: Node): void {
    const { memory, settings } = node.context;
    if (settings.memoryBytesMax === 0) return;
    const admit = memory.admit.bind(memory);
    memory.admit = (bytes, ...rest): boolean => {
      const isAdmitted = admit(bytes, ...rest);
      if (!isAdmitted) this.#onShortage(bytes);
      return isAdmitted;
    };
    const measure = memory.measure.bind(memory);
    memory.measure = (...measured): void => {
      measure(...measured);
      if (isAboveCapacity(node)) this.#onShortage(0);
    };
    this.#watchEvictor(node);
    if (!this.#isPolling) this.world.schedule(null, POLL_MS, () => this.#poll());
    this.#isPolling = true;
  }

  /** With eviction, a node rejects a value that could never fit without trying to admit it (C35). */
  #watchEvictor({ dataPlane: { evictor } }: Node): void {
    const admitUpload = evictor.admitUpload.bind(evictor);
    evictor.admitUpload = (bytes): ReturnType<typeof admitUpload> => {
      const code = admitUpload(bytes);
      if (code !== null) this.#onShortage(bytes);
      return code;
    };
    const rejectIfBackupFull = evictor.rejectIfBackupFull.bind(evictor);
    evictor.rejectIfBackupFull = (partition, to, messageId, bytes): boolean => {
      const isRejected = rejectIfBackupFull(partition, to, messageId, bytes);
      if (isRejected) this.#onShortage(bytes);
      return isRejected;
    };
  }

  /**
   * Returns true if `error` is KV_OUT_OF_MEMORY, and is acceptable for a request that started at `sinceMs`. After an
   * attempt without a reply, that error is the cause of a KV_AMBIGUOUS (R24).
   */
  excuses(error: unknown, sinceMs: number): boolean {
    const last = error instanceof KeyvalError && error.code === 'KV_AMBIGUOUS' ? error.cause : error;
    return last instanceof KeyvalError && last.code === 'KV_OUT_OF_MEMORY' && this.#wasExcusedSince(sinceMs);
  }

  /** True if the data currently fits a balanced placement on the available nodes. */
  get fits(): boolean {
    return this.#fits(0);
  }

  /** Returns true if the data fits a balanced placement on the available nodes other than `members`. */
  fitsWithout(members: readonly MapMember[]): boolean {
    const map = newestMapOf(this.cluster) as ClusterMap;
    const others = this.#holdersIn(map).filter(({ member }) => members.every(({ slot }) => slot !== member.slot));
    return this.#fitsOn(others, map, 0);
  }

  /** The total size of one replica of each partition. */
  get dataBytes(): number {
    return this.#partitionBytes.reduce((sum, bytes) => sum + bytes, 0);
  }

  /** True if a node may lack memory, because the data does not fit or the cluster still has time to rebalance. */
  get mayLackMemory(): boolean {
    return this.world.nowMs - Math.max(this.#unfitAtMs, this.#changedAtMs) <= this.#limitMs(REBALANCE_MS);
  }

  /** Fails the run unless the eviction of `key` is acceptable. */
  onEviction(key: string): void {
    const { nowMs } = this.world;
    const isExcused =
      this.#failure === null ? this.#wasExcusedSince(nowMs) : nowMs - this.#unfitAtMs <= this.#limitMs(REPORT_MS);
    if (!isExcused) this.world.fail('memory: needless eviction', `'${key}' was evicted, although ${this.#fitText}`);
  }

  /**
   * Announces the failure of a node or a zone. If the cluster is balanced and in sync, it gets no time to rebalance
   * before evictions count, because they cannot be undone. For `briefMs`, the failed nodes still count as available, so
   * a short outage must cost no keys. These rules apply until `afterFailure`.
   */
  beforeFailure(briefMs: number): void {
    const map = newestMapOf(this.cluster) as ClusterMap;
    const holders = this.#holdersIn(map);
    const zones = holders.map(({ member }) => member);
    const shares = balancedShares(map.partitions.length, map.settings.replicas, zones);
    const isBalanced = holders.every(({ node }, at) => replicasOf(node).length <= (shares[at] as number));
    const isInSync = map.partitions.every(({ target, isr }) => target.every((slot) => isr.includes(slot)));
    if (isBalanced && isInSync) this.#failure = { holders, briefUntilMs: this.world.nowMs + briefMs };
  }

  afterFailure(): void {
    this.#failure = null;
  }

  /** Waits until no node is full, or the data does not fit. Fails the run if the cluster does not rebalance in time. */
  async mustRebalance(): Promise<void> {
    const isFull = ({ node }: Seat): boolean => node?.context.memory.full === true;
    await this.runUntil('memory: not rebalanced', this.#limitMs(REBALANCE_MS), () => {
      const full = this.cluster.seats.find(isFull);
      return full === undefined || !this.fits ? null : `${full.host} is full, although ${this.#fitText}`;
    });
  }

  #limitMs(ms: number): number {
    return ms + ROUND_TRIPS * this.cluster.roundTripMs;
  }

  #wasExcusedSince(sinceMs: number): boolean {
    return this.#excusedAtMs >= sinceMs - this.#limitMs(REPORT_MS);
  }

  /** Called while a node is above its capacity, and when it rejects a request for `requestBytes`. */
  #onShortage(requestBytes: number): void {
    const { nowMs } = this.world;
    if (nowMs - this.#unfitAtMs > POLL_MS && !this.#fits(requestBytes)) this.#unfitAtMs = nowMs;
    if (this.mayLackMemory) this.#excusedAtMs = nowMs;
  }

  #poll(): void {
    const { world, cluster } = this;
    world.schedule(null, POLL_MS, () => this.#poll());
    const map = newestMapOf(cluster);
    const describe = (holder: Holder): string => `${holder.member.incarnation} ${takesReplicas(holder)}`;
    const text = map === null ? '' : `${map.settings.replicas} ${this.#holdersIn(map).map(describe)}`;
    if (text !== this.#nodesText) this.#changedAtMs = world.nowMs;
    this.#nodesText = text;
    if (!this.fits) this.#unfitAtMs = world.nowMs;
    if (cluster.seats.some(({ node }) => node !== null && isAboveCapacity(node))) this.#onShortage(0);
  }

  /** Returns the data members that are up, and whose processes are neither dead nor paused. */
  #holdersIn(map: ClusterMap): Holder[] {
    return dataMembers(map).flatMap((member) => {
      const seat = this.cluster.seats.find(({ address }) => address === member.address);
      const isUp = member.health === 'up' && seat?.process?.state === 'running';
      return isUp && seat.node !== null ? [{ member, seat, node: seat.node }] : [];
    });
  }

  /** Each partition's size. It is infinite if no running node has the partition, because it is then unknown. */
  get #partitionBytes(): number[] {
    const nodes = this.#runningNodes;
    return Array.from({ length: this.cluster.settings.partitions }, (_, id) => {
      const sizes = nodes.flatMap(({ context }) => context.replicas[id] ?? []).map(bytesOf);
      return sizes.length === 0 ? Number.POSITIVE_INFINITY : Math.max(...sizes);
    });
  }

  get #runningNodes(): Node[] {
    return this.cluster.seats.flatMap(({ node }) => node ?? []);
  }

  #fits(requestBytes: number): boolean {
    const map = newestMapOf(this.cluster);
    if (map === null) return false;
    if (this.#failure !== null && this.world.nowMs < this.#failure.briefUntilMs)
      return this.#fitsOn(this.#failure.holders, map, requestBytes);
    const holders = this.#holdersIn(map);
    return this.#fitsOn(holders, map, requestBytes) && this.#fitsOn(holders.filter(takesReplicas), map, requestBytes);
  }

  #fitsOn(holders: readonly Holder[], { settings }: ClusterMap, requestBytes: number): boolean {
    const nodes = holders.map(({ member: { zone }, node }) => ({
      zone,
      capacityBytes: capacityOf(node) - requestBytes,
    }));
    return fitsBalancedPlacement(this.#partitionBytes, settings.replicas, nodes);
  }

  get #fitText(): string {
    const usage = this.#runningNodes.map((node) => {
      const { settings, memory } = node.context;
      const percent = Math.round((100 * memory.chargedBytes) / settings.memoryBytesMax);
      return `${settings.address} uses ${percent} % for ${replicasOf(node).length} replicas`;
    });
    const sizes = this.#partitionBytes.join(', ');
    return `partitions of ${sizes} bytes fit a balanced placement; ${usage.join(', ')}`;
  }
}

/** Returns false if the commander moves no replicas to the member for balance (H3, H6, S27). */
function takesReplicas({ member, seat, node }: Holder): boolean {
  const lacksStore = node.clusterMap?.store !== undefined && seat.store.choice === null;
  const isSick = member.aside !== undefined || isFlapping(member, seat.machine.unixMs);
  return member.drainTo === null && !isSick && !lacksStore;
}

function replicasOf({ context }: Node): PartitionReplica[] {
  return context.replicas.filter((replica) => replica !== null);
}

function bytesOf({ state, log, unbuiltBytes }: PartitionReplica): number {
  return state.bytes + unbuiltBytes + (log.isInReserve ? 0 : log.bytes);
}

/** Returns the usage up to which the node neither rejects replicas nor evicts keys. */
function thresholdOf({ context, clusterMap }: Node): number {
  const share = evictsKeys(clusterMap?.settings.eviction) ? EVICTION_SHARE : COPY_SHARE;
  return share * (context.settings.memoryBytesMax || Number.POSITIVE_INFINITY);
}

function isAboveCapacity(node: Node): boolean {
  return node.context.memory.chargedBytes > thresholdOf(node);
}

/** Returns the memory that is left for replicas. */
function capacityOf(node: Node): number {
  const replicaBytes = replicasOf(node).reduce((sum, replica) => sum + bytesOf(replica), 0);
  const otherBytes = node.context.memory.chargedBytes - replicaBytes - node.dataPlane.catchUp.receiver.bytes;
  return thresholdOf(node) - Math.max(0, otherBytes);
}
