/**
 * L3, seen from outside: what a dead client held is free in time, however the nodes stutter. The time counts in which its
 * session could have been renewed, by the clock of the primary of that time; each change of primary adds a lease.
 *
 *      dead since   │ served  served │ another primary
 *                   ├──────┤  ├─────┤│    ├───────┤  …   1.2 leases, and 2 s
 */
import { hexOf } from '../../base/bytes.ts';
import type { PartitionPrimary } from '../../node/partition/partition-primary.ts';
import type { Attachment } from '../../replication/attachment.ts';
import type { Seat, SimCluster } from '../cluster/sim-cluster.ts';
import type { Counters } from '../world/counters.ts';

const LOOK_EVERY_MS = 20;
/** Somebody runs more often than this, or everybody is paused. */
const NOBODY_RAN_MS = 150;
/** After so many leases a session is over. */
const LEASES = 1.2;
/** For what is noticed late. */
const SLACK_MS = 2000;

/** How long a partition has been served in all, and by how many epochs. */
interface Service {
  readonly epoch: number;
  readonly epochs: number;
  readonly servedMs: number;
  readonly isOpen: boolean;
}

interface PrimaryEpoch {
  readonly seat: Seat;
  readonly partition: PartitionPrimary;
}

const NEVER_SERVED: Service = { epoch: 0, epochs: 0, servedMs: 0, isOpen: false };

export class SilenceWatch {
  readonly #cluster: SimCluster;
  readonly #counters: Counters;
  readonly #services: Service[] = [];
  /** By partition and session of a dead client: how far the service was when it was heard last, or first seen dead. */
  readonly #since: Map<string, Service> = new Map();
  #lookedAtMs = 0;

  constructor(cluster: SimCluster, counters: Counters) {
    this.#cluster = cluster;
    this.#counters = counters;
  }

  /** What a client sent before its death may be heard later. */
  epochBegan(partition: PartitionPrimary): void {
    const renew = partition.renew.bind(partition);
    partition.renew = (session, via): boolean => {
      this.#since.delete(nameOf(partition, hexOf(session)));
      return renew(session, via);
    };
    const ranOut = partition.ranOut.bind(partition);
    partition.ranOut = (attachment): void => {
      if (this.#cluster.deadClients.has(attachment.name)) this.#counters.count('deadSessionsEnded');
      ranOut(attachment);
    };
  }

  /** To be called after each event of a node. */
  stepped(): void {
    const { nowMs } = this.#cluster.world;
    const passedMs = nowMs - this.#lookedAtMs;
    if (passedMs < LOOK_EVERY_MS) return;
    this.#lookedAtMs = nowMs;
    for (let id = 0; id < this.#cluster.settings.partitions; id += 1) {
      const primaryEpoch = this.#newestEpoch(id);
      if (primaryEpoch === null) continue;
      const service = served(this.#services[id] ?? NEVER_SERVED, primaryEpoch, passedMs);
      this.#services[id] = service;
      if (this.#cluster.deadClients.size > 0) this.#checkDead(primaryEpoch, service);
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

  #checkDead({ seat, partition }: PrimaryEpoch, service: Service): void {
    const { attachments } = partition.state;
    const { renewals } = attachments;
    for (const attachment of attachments) {
      if (!this.#cluster.deadClients.has(attachment.name)) continue;
      const name = nameOf(partition, attachment.session);
      const since = this.#since.get(name);
      if (since === undefined) this.#since.set(name, service);
      else if (!renewals.isEnding(attachment.slot))
        this.#mustBeShort(`partition ${partition.id} at ${seat.host}`, attachment, since, service);
    }
  }

  #mustBeShort(where: string, { name, leaseMs }: Attachment, since: Service, { servedMs, epochs }: Service): void {
    const silentMs = Math.round(servedMs - since.servedMs);
    const changes = epochs - since.epochs;
    if (silentMs <= LEASES * leaseMs * (1 + changes) + SLACK_MS) return;
    const text = `${where}: ${name} is dead and could have been renewed for ${silentMs} ms, its lease is ${leaseMs} ms, ${changes} changes of primary`;
    this.#cluster.world.fail('a dead holder keeps its lock', text);
  }
}

function nameOf({ id }: PartitionPrimary, session: string): string {
  return `${id} ${session}`;
}

/** What has become of the service `passedMs` later; it counts where sessions could be renewed before and after. */
function served(before: Service, { seat, partition }: PrimaryEpoch, passedMs: number): Service {
  const { epoch } = partition;
  const isNew = epoch !== before.epoch;
  const isOpen = isServed(seat, partition);
  const counts = isOpen && before.isOpen && !isNew && passedMs < NOBODY_RAN_MS;
  const servedMs = before.servedMs + (counts ? passedMs * seat.machine.rate : 0);
  return { epoch, epochs: before.epochs + (isNew ? 1 : 0), servedMs, isOpen };
}

function isServed({ process }: Seat, { writable, lease }: PartitionPrimary): boolean {
  return process?.state === 'running' && writable && lease.untilMs > process.clock.monotonicMs();
}
