/**
 * Decides whether a crash spares a voter's disk. While one of three voters is replaced, the other two are briefly the
 * only ones, and only a forced recovery could make up for the loss of either disk (H14). The exemption ends if the
 * cluster fails to promote a successor that is available.
 */
import type { MapMember } from '../../cluster/cluster-map.ts';
import { allMembers } from '../../cluster/electorate.ts';
import { replaceAfterOf, URGENT_FRACTION } from '../../cluster/healing.ts';
import type { Node } from '../../node/node.ts';
import type { Seat, SimCluster } from './sim-cluster.ts';

/** The time within which a commander must promote an available successor. */
const PROMOTION = { ms: 5000, roundTrips: 20 } as const;
/** The time for which a commander may still count a crashed voter as responsive. */
const NOTICE = { ms: 2000, roundTrips: 4 } as const;
const POLL_MS = 250;

export class TwoVoters {
  readonly #cluster: SimCluster;
  /** For how long a third voter could have been promoted without interruption. */
  #promotableMs = 0;

  constructor(cluster: SimCluster) {
    this.#cluster = cluster;
  }

  /** Starts to measure how long the cluster stays at two voters. */
  watch(): void {
    this.#cluster.world.schedule(null, POLL_MS, () => {
      this.#poll();
      this.watch();
    });
  }

  /**
   * Returns true if another node depends on this node's vote alone, and the promotion of a third is not overdue. It
   * also does if the commander may remove an absent third voter before it notices this node's crash.
   */
  spares({ address }: Seat): boolean {
    if (this.#isOverdue) return false;
    return this.#cluster.seats.some(({ node }) => {
      const voters = node?.controlStatus().voters;
      if (!node || !voters?.includes(address)) return false;
      return voters.length === 2 || (voters.length === 3 && this.#mayReplaceOtherThan(address, node));
    });
  }

  /** Returns true if the node is the commander, and is about to replace an absent voter other than `address`. */
  #mayReplaceOtherThan(address: string, node: Node): boolean {
    const { clusterMap, context } = node;
    const { voters, learners } = node.controlStatus();
    if (!context.control.isCommander || clusterMap === null) return false;
    // A learner that is down counts too, because it may return before the commander notices the crash.
    if (learners.length === 0) return false;
    const noticeMs = NOTICE.ms + NOTICE.roundTrips * this.#cluster.roundTripMs;
    const isDue = ({ absentMs, healthSinceMs }: MapMember): boolean =>
      absentMs + Math.abs(context.ports.clock.unixMs() - healthSinceMs) + noticeMs >=
      URGENT_FRACTION * replaceAfterOf(clusterMap);
    const absent = allMembers(clusterMap).filter(
      (member) => member.health === 'down' && voters.includes(member.address),
    );
    return absent.some((member) => member.address !== address && isDue(member));
  }

  get #isOverdue(): boolean {
    return this.#promotableMs > PROMOTION.ms + PROMOTION.roundTrips * this.#cluster.roundTripMs;
  }

  #poll(): void {
    const commanders = this.#cluster.seats.flatMap(({ node }) => (node?.context.control.isCommander ? [node] : []));
    if (commanders.some((node) => node.controlStatus().voters.length !== 2)) this.#promotableMs = 0;
    else if (commanders.some((node) => this.#canPromote(node))) this.#promotableMs += POLL_MS;
    else if (!this.#isOverdue) this.#promotableMs = 0;
  }

  /** Returns true if both voters and a third member are up, are staying, and have working processes and disks. */
  #canPromote(commander: Node): boolean {
    const { voters } = commander.controlStatus();
    const able = allMembers(commander.clusterMap ?? { members: [] }).filter(({ address, health, aside, drainTo }) => {
      const seat = this.#cluster.seats.find((one) => one.address === address);
      const isWorking = seat?.process?.state === 'running' && !seat.disk.isImpaired;
      return isWorking && health === 'up' && aside === undefined && drainTo === null;
    });
    return able.length > voters.length && voters.every((voter) => able.some(({ address }) => address === voter));
  }
}
