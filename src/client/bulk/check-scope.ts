/** Decides which nodes must reply for the check of a partition to be complete. */
import { KeyvalError } from '../../errors.ts';
import type { MemberFacts, PartitionFacts } from '../../protocol/cluster-facts.ts';
import type { ClusterAdmin } from '../admin/cluster-admin.ts';

/** A view of the cluster map at the start of a check. */
export class CheckScope {
  readonly #partitions: readonly PartitionFacts[];
  readonly #down: ReadonlySet<string>;

  constructor(partitions: readonly PartitionFacts[], members: readonly MemberFacts[]) {
    this.#partitions = partitions;
    this.#down = new Set(members.filter(({ health }) => health === 'down').map(({ address }) => address));
  }

  /** If no node reports the cluster map, every node is required. @throws KeyvalError KV_ABORTED, KV_USAGE */
  static async load(admin: ClusterAdmin): Promise<CheckScope> {
    try {
      const [partitions, { members }] = await Promise.all([admin.partitions(), admin.members()]);
      return new CheckScope(partitions, members);
    } catch (error) {
      if (!(error instanceof KeyvalError) || error.code === 'KV_ABORTED' || error.code === 'KV_USAGE') throw error;
      return new CheckScope([], []);
    }
  }

  /** Returns false only if the partition has all its replicas and the node is neither one of them nor assigned to become one. */
  requires(address: string, partition: number): boolean {
    const entry = this.#partitions[partition];
    if (entry?.state !== 'ok') return true;
    return entry.inSync.includes(address) || entry.eligible.includes(address) || entry.target.includes(address);
  }

  /** A node that is not required is still queried unless it is down, because it may have become a replica since. */
  includes(address: string, partition: number): boolean {
    return !this.#down.has(address) || this.requires(address, partition);
  }
}
