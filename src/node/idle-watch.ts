/**
 * Detects that a node is idle, so that it can run its maintenance work less often. Maintenance is the part of a tick
 * that examines every partition or member for something to repair, store or measure. Heartbeats, leases and timeouts
 * run on every tick regardless. A node with very many partitions examines only a range of them on each tick (H26).
 *
 * A node is idle once nothing has happened for a while: no log has grown, the cluster map is unchanged and needs no
 * repair, and every member and the commander are sending heartbeats. The conditions are checked at the start of each
 * tick, so maintenance resumes on the first tick after a write, and well before a silent member's timeout.
 */
import { type ClusterMap, NO_MEMBER } from '../cluster/cluster-map.ts';
import type { NodeContext } from './context.ts';
import { SILENCE_MS } from './peers/peer.ts';

/** The number of uneventful ticks after which a node is idle. */
const TICKS_UNTIL_IDLE = 30;
/** An idle node runs its maintenance on one tick out of this many. */
const TICKS_PER_MAINTENANCE = 10;
/** A node is not idle if a member or the commander has been silent for this long. */
const LATE_MS = SILENCE_MS / 2;

export class IdleWatch {
  /** True if the node was idle at the start of the current tick. */
  isIdle = false;
  /** True if the current tick includes maintenance. */
  isMaintenanceDue = true;
  /** The ID of the first partition that the current maintenance examines. */
  sweepFrom = 0;
  /** The maximum number of partitions that the maintenance of one tick examines. */
  readonly sweepLength = 2048;
  readonly #context: NodeContext;
  #quietTicks = 0;
  #clusterMap: ClusterMap | null = null;
  #isMapHealthy = false;
  /** The sum of the replicas' log positions at the previous tick. */
  #positions = 0;

  constructor(context: NodeContext) {
    this.#context = context;
  }

  /** Ends idleness because of an event that changes neither a log nor the cluster map, but needs maintenance. */
  wake(): void {
    this.#quietTicks = 0;
  }

  /** Updates `isIdle` and `isMaintenanceDue`. Call it at the start of each tick. */
  tick(): void {
    const isQuiet = this.#isMapQuiet() && this.#areLogsQuiet() && this.#areMembersResponsive();
    this.#quietTicks = isQuiet ? this.#quietTicks + 1 : 0;
    this.isIdle = this.#quietTicks >= TICKS_UNTIL_IDLE;
    this.isMaintenanceDue = !this.isIdle || this.#quietTicks % TICKS_PER_MAINTENANCE === 0;
    if (!this.isMaintenanceDue) return;
    this.sweepFrom += this.sweepLength;
    if (this.sweepFrom >= this.#context.replicas.length) this.sweepFrom = 0;
  }

  #isMapQuiet(): boolean {
    const { clusterMap, elected, memory, members, stopping } = this.#context;
    if (clusterMap === this.#clusterMap)
      return this.#isMapHealthy && members.self !== NO_MEMBER && elected.size === 0 && !memory.full && !stopping;
    this.#clusterMap = clusterMap;
    this.#isMapHealthy = clusterMap !== null && isHealthy(clusterMap);
    return false;
  }

  #areLogsQuiet(): boolean {
    const { replicas } = this.#context;
    let positions = 0;
    for (let id = 0; id < replicas.length; id += 1) {
      const replica = replicas[id] ?? null;
      if (replica === null) continue;
      if (replica.applied < replica.core.log.next) return false;
      positions += replica.applied;
    }
    const isSame = positions === this.#positions;
    this.#positions = positions;
    return isSame;
  }

  #areMembersResponsive(): boolean {
    const { peers, control, nowMs } = this.#context;
    for (let index = 0; index < peers.length; index += 1) {
      const peer = peers[index];
      if (peer === undefined || peer.slot === NO_MEMBER) continue;
      if (peer.control === null || !peer.isNamed || nowMs - peer.silentSinceMs >= LATE_MS) return false;
    }
    return nowMs - control.commanderHeardMs < LATE_MS;
  }
}

/** Returns true if every member is up and stays, and every partition has its preferred primary and all its replicas. */
function isHealthy({ members, partitions }: ClusterMap): boolean {
  return (
    members.every((member) => member === null || (member.health === 'up' && member.drainTo === null)) &&
    partitions.every(
      ({ primary, isr, target }) =>
        primary === target[0] && isr.length === target.length && target.every((slot) => isr.includes(slot)),
    )
  );
}
