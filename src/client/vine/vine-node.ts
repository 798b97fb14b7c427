/** Sends a client's VINE requests to one node, from the initial hello until the client switches to another node. */
import { hasTrait, KeyvalError } from '../../errors.ts';
import { VINE } from '../../protocol/opcode.ts';
import { encodeVine, type VineArguments, VineCommand, type VineReply } from '../../protocol/vine-codec.ts';
import type { NodeLink } from '../connection/node-link.ts';
import { NO_PARTITION, requestBody } from '../requests/body-request.ts';
import type { Dispatcher } from '../requests/dispatcher.ts';

/** The reply timeout. The node replies from memory, so the client switches nodes if a reply takes longer. */
const REPLY_TIMEOUT_MS = 1500;
/**
 * After this long without a reply, the client sends a new hello, because its estimate of the node's clock may have
 * drifted.
 */
const FRESH_MS = 5000;

const utf8 = new TextDecoder();

export class VineNode {
  readonly link: NodeLink;
  readonly #dispatcher: Dispatcher;
  readonly #incarnation: string | null;
  readonly #inFlight: Set<AbortController> = new Set();
  /** A lower bound on how far the node's monotonic clock is ahead of the client's. Null until the first reply. */
  #aheadMs: number | null = null;
  #lastReplyMs = 0;

  constructor(dispatcher: Dispatcher, link: NodeLink) {
    this.#dispatcher = dispatcher;
    this.link = link;
    this.#incarnation = link.incarnation;
  }

  get isFresh(): boolean {
    return this.#dispatcher.ports.clock.monotonicMs() - this.#lastReplyMs < FRESH_MS;
  }

  /**
   * Sends a VINE command and returns the parsed reply.
   * @throws KeyvalError KV_MOVED if the node definitely did not execute the command, so another node can be tried.
   */
  async request<T>(
    command: number,
    key: string,
    args: VineArguments,
    stop: AbortController = new AbortController(),
  ): Promise<T> {
    const { link } = this;
    const { clock } = this.#dispatcher.ports;
    if (!link.up || link.incarnation !== this.#incarnation) throw this.#declined('is not connected');
    const replyDeadlineMs = clock.monotonicMs() + REPLY_TIMEOUT_MS;
    const bound = this.#aheadMs === null ? {} : { untilMs: Math.floor(replyDeadlineMs + this.#aheadMs) };
    this.#inFlight.add(stop);
    const body = await requestBody(this.#dispatcher, {
      opcode: VINE,
      body: encodeVine(command, key, { ...args, ...bound }),
      partition: NO_PARTITION,
      link,
      once: true,
      deadlineMs: replyDeadlineMs + (args.waitMs ?? args.quorum?.timeoutMs ?? 0),
      signal: stop.signal,
    }).finally(() => this.#inFlight.delete(stop));
    const reply = this.#read(body);
    this.#lastReplyMs = clock.monotonicMs();
    this.#aheadMs = reply.nowMs - this.#lastReplyMs;
    if (reply.declined !== undefined) throw this.#declined(reply.declined);
    return reply as T;
  }

  #read(body: Uint8Array): VineReply {
    try {
      return { ...JSON.parse(utf8.decode(body)) };
    } catch (cause) {
      throw new KeyvalError('KV_BAD_FRAME', `${this.link.endpoint} sent a VINE reply that is not valid JSON`, {
        cause,
      });
    }
  }

  #declined(why: string): KeyvalError {
    return new KeyvalError('KV_MOVED', `${this.link.endpoint} ${why}`);
  }

  /** Aborts all in-flight requests to this node, which then fail with KV_ABORTED. */
  leave(): void {
    for (const stop of this.#inFlight) stop.abort();
  }
}

/** Returns true if the error means that the node is unavailable, rather than that it rejected the request itself. */
export function isNodeLost({ code }: KeyvalError): boolean {
  return hasTrait(code, 'unanswered') || hasTrait(code, 'declined');
}

/**
 * Chooses the node that serves a client's `kv.vine` calls. The client stays with one node for as long as it replies, so
 * that it reads its own writes. Nodes that have completed their initial gossip sync are preferred, and then the
 * endpoints passed to `connect`.
 */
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
   * @throws KeyvalError KV_UNREACHABLE if no node is available right now, or KV_USAGE if all have gossip turned off.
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
