/**
 * Detects that the cluster map has been rolled back because the nodes' state directories were restored from an earlier
 * copy. The client would otherwise ignore every routing table until the cluster reaches the old version again.
 *
 * A node that has just restarted also reports an older table for a moment. So a table counts as rolled back only if no
 * connected node has reported the client's version for several seconds. In addition, its node must have reported a newer
 * one before, or the client's version must have come only from members that the older table lacks.
 */
import type { TimerHandle, Timers } from '../../base/ports.ts';
import { haveSameRoutes, type RoutingTable } from '../../protocol/hello-codec.ts';
import type { NodeLink } from './node-link.ts';
import type { Router } from './router.ts';

export const ROLLBACK_AFTER_MS = 5000;

export interface RollbackEvents {
  /** Sends any request over `link`, so that the link is closed if its node is gone. */
  probe(link: NodeLink): void;
  rolledBack(table: RoutingTable): void;
}

interface Reported {
  readonly latest: RoutingTable;
  readonly highestVersion: number;
}

export class TableRollback {
  readonly #timers: Timers;
  readonly #router: Router;
  readonly #links: Iterable<NodeLink>;
  readonly #events: RollbackEvents;
  readonly #reported: WeakMap<NodeLink, Reported> = new WeakMap();
  #timer: TimerHandle | null = null;

  constructor(timers: Timers, router: Router, links: Iterable<NodeLink>, events: RollbackEvents) {
    this.#timers = timers;
    this.#router = router;
    this.#links = links;
    this.#events = events;
  }

  /** Records a table that a node has sent. Call it after the router has seen the table. */
  onTable(link: NodeLink, table: RoutingTable): void {
    const highestVersion = Math.max(table.version, this.#reported.get(link)?.highestVersion ?? 0);
    const reported = { latest: table, highestVersion };
    this.#reported.set(link, reported);
    if (table.version >= this.#router.version) this.stop();
    else if (this.#suggestsRollback(reported)) this.#checkLater();
  }

  #suggestsRollback({ latest, highestVersion }: Reported): boolean {
    if (latest.version < highestVersion) return true;
    const { version, links } = this.#router;
    const sources = [...this.#links].filter((link) => (this.#reported.get(link)?.highestVersion ?? 0) >= version);
    const isOmitted = (link: NodeLink): boolean => links.includes(link) && !latest.members.includes(link.endpoint);
    return latest.version > 0 && sources.length > 0 && sources.every(isOmitted);
  }

  #checkLater(): void {
    this.#timer ??= this.#timers.after(ROLLBACK_AFTER_MS, () => this.#check());
  }

  #check(): void {
    this.#timer = null;
    const connected = [...this.#links].flatMap((link) => this.#credibleReportOf(link) ?? []);
    const [newest] = connected.map(({ latest }) => latest).sort((one, other) => other.version - one.version);
    if (newest === undefined || newest.version === 0) return;
    if (!connected.some((reported) => this.#suggestsRollback(reported))) return;
    if (newest.version >= this.#router.version) {
      if (connected.every(({ latest }) => haveSameRoutes(latest, newest))) return;
      // The nodes that reported the client's current routing table may be down, and an idle connection would not reveal
      // that.
      for (const link of this.#links) if (link.up) this.#events.probe(link);
      return this.#checkLater();
    }
    for (const link of this.#links) {
      const reported = this.#reported.get(link);
      if (reported !== undefined) this.#reported.set(link, { ...reported, highestVersion: newest.version });
    }
    this.#events.rolledBack(newest);
    // The adopted table may also have come from a node that is down, in which case the client must roll back further.
    if (connected.some(({ latest }) => latest.version < newest.version)) this.#checkLater();
  }

  /**
   * Returns the report of a connected node. A node that has ignored a probe cannot vouch for the client's table,
   * because a machine that has vanished leaves its connection open.
   */
  #credibleReportOf(link: NodeLink): Reported | null {
    const reported = this.#reported.get(link);
    if (!link.up || reported === undefined) return null;
    return link.silentMs > ROLLBACK_AFTER_MS / 2 && reported.latest.version >= this.#router.version ? null : reported;
  }

  stop(): void {
    this.#timer?.cancel();
    this.#timer = null;
  }
}
