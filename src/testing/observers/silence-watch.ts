/**
 * Checks during a simulation that a crashed client's session expires in time, which releases its locks (L3). The limit
 * is 1.2 lease periods plus 2 s, and each change of primary adds another 1.2 lease periods.
 *
 * Only the time during which a primary could have renewed the session counts towards the limit. It is measured on that
 * primary's clock:
 *
 *     client dies  │ serving  serving │ new primary
 *                  ├───────┤  ├──────┤│    ├───────┤  …
 */
import { hexOf } from '../../base/bytes.ts';
import type { PartitionPrimary } from '../../node/partition/partition-primary.ts';
import type { Attachment } from '../../replication/attachments.ts';
import type { Seat, SimCluster } from '../cluster/sim-cluster.ts';
import type { Counters } from '../world/counters.ts';

const CHECK_INTERVAL_MS = 20;
/** The longest gap between node events that counts as serving time. A longer gap means that all nodes were paused. */
const EVENT_GAP_MS_MAX = 150;
/** The number of lease periods without a renewal after which a session must expire. */
const LEASES_UNTIL_EXPIRY = 1.2;
/** The extra time allowed for a primary to notice that a session has expired. */
const SLACK_MS = 2000;

/**
 * The total time for which a partition has had a serving primary, and the number of epochs that it has gone through.
 */
interface ServingStats {
  readonly epoch: number;
  readonly epochs: number;
  readonly servedMs: number;
  readonly isOpen: boolean;
}

interface PrimaryEpoch {
  readonly seat: Seat;
  readonly partition: PartitionPrimary;
}

const NEVER_SERVED: ServingStats = { epoch: 0, epochs: 0, servedMs: 0, isOpen: false };

export class SilenceWatch {
  readonly #cluster: SimCluster;
  readonly #counters: Counters;
  readonly #servingStats: ServingStats[] = [];
  /**
   * For each partition and session of a crashed client, the partition's serving time when the session was last renewed
   * or the crash was first observed.
   */
  readonly #since: Map<string, ServingStats> = new Map();
  #lastCheckMs = 0;

  constructor(cluster: SimCluster, counters: Counters) {
    this.#cluster = cluster;
    this.#counters = counters;
  }

  /**
   * Wraps a new primary's session methods. A renewal restarts the measurement, because it may arrive after the client
   * that sent it has crashed.
   */
  onEpochStarted(partition: PartitionPrimary): void {
    const renew = partition.sessions.renew.bind(partition.sessions);
    partition.sessions.renew = (session, via): boolean => {
      this.#since.delete(nameOf(partition, hexOf(session)));
      return renew(session, via);
    };
    const onSessionExpired = partition.locks.onSessionExpired.bind(partition.locks);
    partition.locks.onSessionExpired = (attachment): void => {
      if (this.#cluster.deadClients.has(attachment.name)) this.#counters.count('deadSessionsEnded');
      onSessionExpired(attachment);
    };
  }

  /**
   * Updates each partition's serving time and checks the sessions of crashed clients. Called after each event of a
   * node.
   */
  stepped(): void {
    const { nowMs } = this.#cluster.world;
    const passedMs = nowMs - this.#lastCheckMs;
    if (passedMs < CHECK_INTERVAL_MS) return;
    this.#lastCheckMs = nowMs;
    for (let id = 0; id < this.#cluster.settings.partitions; id += 1) {
      const primaryEpoch = this.#newestEpoch(id);
      const before = this.#servingStats[id] ?? NEVER_SERVED;
      if (primaryEpoch === null || isDeposed(primaryEpoch, before)) continue;
      const stats = advanceServingStats(before, primaryEpoch, passedMs);
      this.#servingStats[id] = stats;
      if (this.#cluster.deadClients.size > 0) this.#checkDead(primaryEpoch, stats);
    }
  }

  #newestEpoch(id: number): PrimaryEpoch | null {
    let newest: PrimaryEpoch | null = null;
    for (const seat of this.#cluster.seats) {
      const partition = seat.node?.context.primaries[id] ?? null;
      if (partition !== null && partition.epoch > (newest?.partition.epoch ?? 0)) newest = { seat, partition };
    }
    return newest;
  }

  #checkDead({ seat, partition }: PrimaryEpoch, stats: ServingStats): void {
    const { attachments } = partition.state;
    const { renewals } = attachments;
    for (const attachment of attachments) {
      if (!this.#cluster.deadClients.has(attachment.name)) continue;
      const name = nameOf(partition, attachment.session);
      const since = this.#since.get(name);
      if (since === undefined) this.#since.set(name, stats);
      else if (!renewals.isEnding(attachment.slot))
        this.#checkExpiryDeadline(`partition ${partition.id} at ${seat.host}`, attachment, since, stats);
    }
  }

  #checkExpiryDeadline(
    where: string,
    { name, leaseMs }: Attachment,
    since: ServingStats,
    { servedMs, epochs }: ServingStats,
  ): void {
    const silentMs = Math.round(servedMs - since.servedMs);
    const changes = epochs - since.epochs;
    if (silentMs <= LEASES_UNTIL_EXPIRY * leaseMs * (1 + changes) + SLACK_MS) return;
    const text = `${where}: the session of crashed client ${name} has not expired after ${silentMs} ms without a renewal (lease: ${leaseMs} ms, changes of primary: ${changes})`;
    this.#cluster.world.fail('a dead holder keeps its lock', text);
  }
}

function nameOf({ id }: PartitionPrimary, session: string): string {
  return `${id} ${session}`;
}

/**
 * Returns a partition's updated serving statistics after `passedMs`. The interval counts only if the same primary could
 * renew sessions at both its start and its end.
 */
function advanceServingStats(before: ServingStats, { seat, partition }: PrimaryEpoch, passedMs: number): ServingStats {
  const { epoch } = partition;
  const isNew = epoch !== before.epoch;
  const isOpen = isServed(seat, partition);
  const counts = isOpen && before.isOpen && !isNew && passedMs < EVENT_GAP_MS_MAX;
  const servedMs = before.servedMs + (counts ? passedMs * seat.machine.rate : 0);
  return { epoch, epochs: before.epochs + (isNew ? 1 : 0), servedMs, isOpen };
}

/**
 * Returns true if a primary has been replaced and no longer serves. An isolated one can outlast its successor, and
 * still has the sessions that the successor expired.
 */
function isDeposed({ seat, partition }: PrimaryEpoch, { epoch }: ServingStats): boolean {
  return partition.epoch < epoch && !isServed(seat, partition);
}

function isServed({ process, node }: Seat, { writable, lease }: PartitionPrimary): boolean {
  if (node?.context.stopping) return false; // It accepts no lock requests and expires no sessions (S30).
  if (process?.state !== 'running' || !writable) return false;
  const nowMs = process.clock.monotonicMs();
  return lease.contactUntilAsOf(nowMs) > nowMs;
}
