/**
 * Simulates the permanent loss of a machine and replaces it with a new node at a different address. The workload's
 * clients are not reconfigured.
 */

import type { ChaosNode } from '../cluster/cluster.ts';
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
  async replace(lost: ChaosNode, { loses: isRemovedAtOnce, forgets: losesSuccessor }: Fault): Promise<string | null> {
    await this.#scene.nodes.lose(lost);
    return (
      (isRemovedAtOnce ? await this.#remove(lost) : null) ??
      (losesSuccessor ? await this.#addAndLose() : null) ??
      (await this.#addAndFill()) ??
      (await this.#remove(lost))
    );
  }

  #add(): Promise<ChaosNode> {
    return this.#scene.nodes.add(this.#spares.shift() as NodeHosts);
  }

  /** As soon as it is a member, which is when it is being filled. */
  async #addAndLose(): Promise<string | null> {
    const node = await this.#add();
    const obstacle = await untilMember(this.#scene.client, node.name, this.#waitMs);
    await this.#scene.nodes.lose(node);
    return obstacle ?? this.#remove(node);
  }

  async #addAndFill(): Promise<string | null> {
    const { client, nodes } = this.#scene;
    const node = await this.#add();
    const names = nodes.all.map(({ name }) => name);
    return (await node.untilReady()) ?? untilKeptBy(client, names, this.#waitMs);
  }

  #remove({ name }: ChaosNode): Promise<string | null> {
    return untilRemoved(this.#scene.client, name, true, this.#waitMs);
  }
}
