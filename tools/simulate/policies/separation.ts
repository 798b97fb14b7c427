/**
 * Separates a `saveVersion` entry from its write by a failover (Q12). Both usually travel in one batch, so random faults
 * almost never do that. The history watch checks the result.
 */
import type { PartitionPrimary } from '../../../src/node/partition/partition-primary.ts';
import { EntryKind } from '../../../src/replication/entry-kind.ts';
import { hostPairsOf } from '../../../src/testing/cluster/lasting-faults.ts';
import type { Seat } from '../../../src/testing/cluster/sim-cluster.ts';
import { ProgressChecks } from '../scenario/progress-checks.ts';
import { RunPart } from '../scenario/run-part.ts';
import { type Tenant, UPLOAD_BYTES } from './tenants.ts';

/** The time for the upload and its entry, and then for a failover. Each grows by `ROUND_TRIPS`. */
const SAVED_MS = 2000;
const FAILOVER_MS = 3000;
const ROUND_TRIPS = 10;

export class Separation extends RunPart {
  /**
   * Uploads a value to `key`, which must have a history. The primary holds the write back as if its backups lacked the
   * value, and is cut off once they have the entry before it.
   */
  async inject(tenant: Tenant, key: string): Promise<void> {
    const { cluster, world } = this;
    const id = this.load.names.partitionOf(key);
    const seat = cluster.seats.find(({ node }) => node?.context.primaries[id]?.writable);
    const partition = seat?.node?.context.primaries[id];
    if (!seat?.node || !partition || partition.primary.followers.length === 0) return;
    const { largeWrites } = seat.node.dataPlane;
    const { ensureValueSent } = largeWrites;
    let held = Number.POSITIVE_INFINITY;
    largeWrites.ensureValueSent = (one, follower, position): boolean => {
      if (one === partition && isUploadAfterSave(partition, position)) held = Math.min(held, position);
      return (one !== partition || position < held) && ensureValueSent.call(largeWrites, one, follower, position);
    };
    void tenant.put(key, UPLOAD_BYTES);
    const slackMs = ROUND_TRIPS * cluster.roundTripMs;
    if (await world.run(SAVED_MS + slackMs, () => partition.primary.commit >= held)) {
      world.trace.line('fault', `${seat.host} is cut off between saving '${key}' and writing it`);
      await this.#isolate(seat, FAILOVER_MS + slackMs);
    }
    largeWrites.ensureValueSent = ensureValueSent;
    if (seat.process !== null && !partition.ended) world.schedule(seat.process, 0, () => partition.changed());
    await new ProgressChecks(this.load).mustServe();
  }

  async #isolate({ host }: Seat, forMs: number): Promise<void> {
    const { network } = this.cluster;
    const routes = hostPairsOf(this.cluster, host).flatMap(([a, b]) => [[a, b] as const, [b, a] as const]);
    for (const [from, to] of routes) network.cut(from, to);
    await this.world.run(forMs);
    for (const [from, to] of routes) network.heal(from, to);
  }
}

function isUploadAfterSave({ holders, log }: PartitionPrimary, position: number): boolean {
  return holders.has(position) && position > log.first && log.kind(position - 1) === EntryKind.saveVersion;
}
