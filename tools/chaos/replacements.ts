/**
 * Simulates the permanent loss of a machine and replaces it with a new node at a different address. The workload's
 * clients are not reconfigured.
 */

import type { ClusterNode } from '../cluster/cluster-node.ts';
import type { Fault } from './faults.ts';
import type { NodeHosts } from './hosts.ts';
import { untilKeptBy, untilMember, untilRemoved } from './members.ts';
import type { Scene } from './scene.ts';

export class Replacements {
  readonly #scene: Scene;
  readonly #spares: NodeHosts[];
  /** For each step. */
  readonly #waitMs: number;

  constructor(scene: Scene, waitMs: number) {
    this.#scene = scene;
    this.#spares = [...scene.hosts.spares];
    this.#waitMs = waitMs;
  }

  /** Gives what did not come about, or null. The lost member is removed at once, or when the cluster has healed by itself. */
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

  /** As soon as it is a member, which is when it is being filled. */
  async #addAndLose(): Promise<string | null> {
    const node = this.#add();
    const obstacle = await untilMember(this.#scene.client, node.address, this.#waitMs);
    await this.#scene.cluster.lose(node);
    return obstacle ?? this.#remove(node);
  }

  async #addAndFill(): Promise<string | null> {
    const { client, cluster } = this.#scene;
    const node = this.#add();
    return (await node.untilReady()) ?? untilKeptBy(client, cluster.endpoints, this.#waitMs);
  }

  #remove({ address }: ClusterNode): Promise<string | null> {
    return untilRemoved(this.#scene.client, address, true, this.#waitMs);
  }
}
