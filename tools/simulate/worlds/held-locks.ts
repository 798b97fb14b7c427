/**
 * Holds a lock with the default lease in every partition while a node or a zone fails. If the cluster stays available
 * and the network is fast enough, a lock must survive in these cases:
 *
 * - Its partition retains `min` replicas.
 * - Its partition needs a copy first, the data fits the remaining nodes, and the cluster starts that copy after a
 *   second (H2). It does so for a zone of at least two data members, and with `replicas=2`.
 */
import type { Lock } from '../../../src/client/locks/lock.ts';
import type { ClusterMap } from '../../../src/cluster/cluster-map.ts';
import { minOf } from '../../../src/cluster/electorate.ts';
import { isStandIn } from '../../../src/cluster/stand-ins.ts';
import type { SideClient } from '../combined/side-client.ts';
import { RunPart } from '../scenario/run-part.ts';
import type { Loss } from './layouts.ts';
import { LEASE_OUTAGE_MS } from './load-phase.ts';

/** The time to detect the failure, elect a commander and reconnect the client. */
const FAILOVER = { ms: 3000, roundTrips: 20 } as const;
/** The additional time until a copy has started and its replica is in sync, without the transfer itself. */
const COPY = { ms: 1000, roundTrips: 20 } as const;
/** The share of a link that a copy gets beside the workload. */
const LINK_SHARE = 0.25;

export class HeldLocks extends RunPart {
  readonly #side: SideClient;
  /** The lock of each partition. */
  #locks: Lock[] = [];
  #loss: Loss | null = null;
  /** The locks that must survive, without a copy and with one. */
  #promised: Lock[] = [];
  #promisedIfFits: Lock[] = [];

  constructor(side: SideClient) {
    super(side.load);
    this.#side = side;
  }

  async acquire(waitMs: number): Promise<void> {
    const side = this.#side;
    const keys = Array.from({ length: this.cluster.settings.partitions }, (_, id) => side.keyIn(id, 'held'));
    this.#locks = await Promise.all(keys.map((key) => side.client.lock(key, { waitMs })));
  }

  /** Determines the locks that must survive. Call it just before the members fail. */
  beforeLoss(loss: Loss, map: ClusterMap, roundTripMs: number): void {
    this.#loss = loss;
    const { quality, roomBytes } = this.cluster.settings.network;
    const bytesPerMs = Math.min(quality.bytesPerMs, roomBytes / roundTripMs);
    // A renewal can wait behind a full socket buffer.
    const failoverMs = FAILOVER.ms + FAILOVER.roundTrips * roundTripMs + roomBytes / bytesPerMs;
    if (!loss.staysAvailable || failoverMs > LEASE_OUTAGE_MS) return;
    const copyMs = COPY.ms + COPY.roundTrips * roundTripMs + this.load.memory.dataBytes / (LINK_SHARE * bytesPerMs);
    const isCopiedEarly = map.settings.replicas === 2 || loss.members.filter(({ role }) => role === 'data').length >= 2;
    for (const [id, partition] of map.partitions.entries()) {
      const lock = this.#locks[id] as Lock;
      // A stand-in that is not in sync yet still needs its copy.
      const replicas = partition.target.filter(
        (slot) => partition.isr.includes(slot) || !isStandIn(map, partition, slot),
      );
      const left = replicas.filter((slot) => loss.members.every((member) => member.slot !== slot));
      if (left.length >= minOf(map, partition)) this.#promised.push(lock);
      else if (isCopiedEarly && failoverMs + copyMs <= LEASE_OUTAGE_MS) this.#promisedIfFits.push(lock);
    }
  }

  /** Withdraws the promise for the locks that need a copy if the data does not fit. Call it during the failover. */
  checkCapacity(): void {
    if (!this.load.memory.fitsWithout(this.#loss?.members ?? [])) this.#promisedIfFits = [];
  }

  /** Releases all locks, and fails the run if one that had to survive is no longer held. */
  async release(): Promise<void> {
    const promised = [...this.#promised, ...this.#promisedIfFits];
    for (const lock of this.#locks) if (!promised.includes(lock)) lock.release().catch(() => undefined);
    const onLost = (lock: Lock, error: unknown): void =>
      this.world.fail(
        'layout: lost lock',
        `without ${this.#loss?.name}, '${lock.key}' is lost: ${String(lock.signal.reason ?? error)}`,
      );
    await Promise.all(promised.map((lock) => lock.release({ confirm: true }).catch((error) => onLost(lock, error))));
  }
}
