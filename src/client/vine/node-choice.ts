/**
 * Chooses the node that serves a client's `kv.vine` calls. The client stays with one node for as long as it replies, so
 * that it reads its own writes. Nodes that have completed their initial gossip sync are preferred, and then the
 * endpoints passed to `connect`.
 */
import { KeyvalError } from '../../errors.ts';
import { VineCommand } from '../../protocol/vine-codec.ts';
import type { NodeLink } from '../connection/node-link.ts';
import type { Dispatcher } from '../requests/dispatcher.ts';
import { isNodeLost, VineNode } from './vine-node.ts';

export class NodeChoice {
  readonly #dispatcher: Dispatcher;
  readonly #preferredEndpoints: readonly string[];
  /** The connections to nodes that have failed. These nodes are tried last. */
  readonly #failed: WeakSet<NodeLink> = new WeakSet();
  #chosen: VineNode | null = null;
  #searching: Promise<VineNode> | null = null;

  constructor(dispatcher: Dispatcher, preferredEndpoints: readonly string[]) {
    this.#dispatcher = dispatcher;
    this.#preferredEndpoints = preferredEndpoints;
  }

  /**
   * Returns the current node, or finds one by trying each node at most once.
   * @throws KeyvalError KV_UNREACHABLE if no node is available right now, KV_VERSION if all nodes are too old for
   *   gossip, or KV_USAGE if all have gossip turned off.
   */
  node(): Promise<VineNode> {
    if (this.#chosen?.isFresh) return Promise.resolve(this.#chosen);
    this.#searching ??= this.#search().finally(() => {
      this.#searching = null;
    });
    return this.#searching;
  }

  onNodeLost(node: VineNode): void {
    if (node !== this.#chosen) return;
    this.#chosen = null;
    this.#failed.add(node.link);
    node.leave();
  }

  async #search(): Promise<VineNode> {
    const errors: KeyvalError[] = [];
    let best: VineNode | null = null;
    for (const link of this.#candidates()) {
      const node = new VineNode(this.#dispatcher, link);
      try {
        const { isSynced } = await node.request<{ isSynced: boolean }>(VineCommand.hello, '', {});
        this.#failed.delete(link);
        if (best === null || isSynced) best = node;
        if (isSynced) break;
      } catch (error) {
        this.#failed.add(link);
        errors.push(error as KeyvalError);
      }
    }
    if (best?.link !== this.#chosen?.link) this.#chosen?.leave();
    this.#chosen = best;
    if (best === null) throw noNodeError(errors);
    return best;
  }

  #candidates(): NodeLink[] {
    const { links, ports } = this.#dispatcher;
    const rankOf = (link: NodeLink): number =>
      (this.#failed.has(link) ? 2 : 0) +
      (this.#preferredEndpoints.includes(link.endpoint) ? 0 : 1) +
      ports.random.u32() / 2 ** 32;
    const ranked = links.map((link) => ({ link, rank: link === this.#chosen?.link ? -1 : rankOf(link) }));
    return ranked.sort((one, other) => one.rank - other.rank).map(({ link }) => link);
  }
}

function noNodeError(errors: readonly KeyvalError[]): KeyvalError {
  const [first] = errors;
  if (first !== undefined && !errors.some(isNodeLost)) return first;
  const reasons = errors.slice(0, 5).map(({ message }) => message);
  return new KeyvalError('KV_UNREACHABLE', `no node is available to serve kv.vine: ${reasons.join('; ')}`);
}
