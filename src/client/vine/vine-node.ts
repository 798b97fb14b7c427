/** Sends a client's VINE requests to one node, from the initial hello until the client switches to another node. */
import { GOSSIP_VERSION } from '../../base/versions.ts';
import { KeyvalError } from '../../errors.ts';
import { VINE } from '../../protocol/opcode.ts';
import { encodeVine, type VineArguments, type VineReply } from '../../protocol/vine-codec.ts';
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
    if (link.version < GOSSIP_VERSION)
      throw new KeyvalError(
        'KV_VERSION',
        `${link.endpoint} runs a version that does not support gossip; upgrade it to use kv.vine`,
      );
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
  return ['KV_MOVED', 'KV_UNREACHABLE', 'KV_DEADLINE', 'KV_ABORTED', 'KV_BAD_FRAME', 'KV_CLOSED'].includes(code);
}
