/** Decides which nodes must reply for the replica consistency check of a partition to be complete. */
import { KeyvalError } from '../../errors.ts';
import type { MemberFacts, PartitionFacts } from '../../protocol/cluster-facts.ts';
import type { ClusterAdmin } from '../admin/cluster-admin.ts';

/** A snapshot of the partition assignments and member health at the start of a replica consistency check. */
export class CheckScope {
  readonly #partitions: readonly PartitionFacts[];
  readonly #down: ReadonlySet<string>;

  constructor(partitions: readonly PartitionFacts[], members: readonly MemberFacts[]) {
    this.#partitions = partitions;
    this.#down = new Set(members.filter(({ health }) => health === 'down').map(({ address }) => address));
  }

  /**
   * Reads the cluster map and creates the scope. If the map is unavailable, every node is required for every partition.
   * @throws KeyvalError KV_ABORTED or KV_USAGE.
   */
  static async load(admin: ClusterAdmin): Promise<CheckScope> {
    try {
      const [partitions, { members }] = await Promise.all([admin.partitions(), admin.members()]);
      return new CheckScope(partitions, members);
    } catch (error) {
      if (!(error instanceof KeyvalError) || error.code === 'KV_ABORTED' || error.code === 'KV_USAGE') throw error;
      return new CheckScope([], []);
    }
  }

  /**
   * Returns whether the node must reply for the partition's check to be complete. It is false only if the partition is
   * fully replicated and the node is neither a replica nor assigned to become one.
   */
  requires(address: string, partition: number): boolean {
    const entry = this.#partitions[partition];
    if (entry?.state !== 'ok') return true;
    return entry.inSync.includes(address) || entry.eligible.includes(address) || entry.target.includes(address);
  }

  /**
   * Returns whether to query the node. A node that is not required is still queried unless it is down, because it may
   * have become a replica since the check started.
   */
  includes(address: string, partition: number): boolean {
    return !this.#down.has(address) || this.requires(address, partition);
  }
}
