/**
 * Simulates the permanent loss of a machine and replaces it with a new node at a different address. The workload's
 * clients are not reconfigured.
 */

import type { ClusterNode } from '../cluster/cluster-node.ts';
import type { Fault } from './faults.ts';
import type { NodeHosts } from './hosts.ts';
import { untilMember, untilRemoved, untilReplicatedOn } from './members.ts';
import type { Scene } from './scene.ts';

export class Replacements {
  readonly #scene: Scene;
  readonly #spares: NodeHosts[];
  /** The timeout of each step of a replacement, such as adding or removing a member. */
  readonly #waitMs: number;

  constructor(scene: Scene, waitMs: number) {
    this.#scene = scene;
    this.#spares = [...scene.hosts.spares];
    this.#waitMs = waitMs;
  }

  /**
   * Replaces a lost node. Returns null on success, or the reason why a step timed out. The lost member is removed
   * either immediately, or after the cluster has rebuilt its replicas.
   */
  async replace(lost: ClusterNode, { loses: isRemovedAtOnce, forgets: losesSuccessor }: Fault): Promise<string | null> {
    await this.#scene.cluster.lose(lost);
    return (
      (isRemovedAtOnce ? await this.#remove(lost) : null) ??
      (losesSuccessor ? await this.#addAndLose() : null) ??
      (await this.#addAndFill()) ??
      (await this.#remove(lost))
    );
  }

  #add(): ClusterNode {
    return this.#scene.cluster.add(this.#spares.shift() as NodeHosts);
  }

  /** Adds a node and kills it permanently as soon as it has joined, while it is still receiving its replicas. */
  async #addAndLose(): Promise<string | null> {
    const node = this.#add();
    const blocker = await untilMember(this.#scene.client, node.address, this.#waitMs);
    await this.#scene.cluster.lose(node);
    return blocker ?? this.#remove(node);
  }

  async #addAndFill(): Promise<string | null> {
    const { client, cluster } = this.#scene;
    const node = this.#add();
    return (await node.untilReady()) ?? untilReplicatedOn(client, cluster.endpoints, this.#waitMs);
  }

  #remove({ address }: ClusterNode): Promise<string | null> {
    return untilRemoved(this.#scene.client, address, true, this.#waitMs);
  }
}
