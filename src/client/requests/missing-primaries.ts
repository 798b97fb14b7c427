/**
 * Finds out why a partition has no primary. The routing table does not say, and the right advice depends on it: a
 * partition may be waiting for its store, or be lost until an operator restarts it. Any node explains that when it
 * rejects a read.
 */
import { OmitFlag, ReadsFlag } from '../../protocol/client-codec.ts';
import { GETK } from '../../protocol/opcode.ts';
import type { NodeLink } from '../connection/node-link.ts';
import { Shape } from '../connection/reply-decoders.ts';
import { Operation } from './operation.ts';

/** The interval between queries. A failover needs no explanation, so a request that can wait also delays the first. */
const QUERY_MS = 1000;

export class MissingPrimaries {
  readonly #send: (query: Operation) => void;
  readonly #partitions: Map<number, { queryAtMs: number; reason: string | null }> = new Map();

  /** @param send Sends a request that has no deadline and does not keep the process alive. */
  constructor(send: (query: Operation) => void) {
    this.#send = send;
  }

  /** Queries one of `links` about the partition for which `operation` is waiting, unless that was done recently. */
  query({ partition, key, body, failsFast }: Operation, links: readonly NodeLink[], nowMs: number): void {
    const known = this.#partitions.get(partition) ?? { queryAtMs: failsFast ? nowMs : nowMs + QUERY_MS, reason: null };
    this.#partitions.set(partition, known);
    const link = links.find(({ up, isSilent }) => up && !isSilent);
    if (nowMs < known.queryAtMs || body !== null || link === undefined) return;
    known.queryAtMs = nowMs + QUERY_MS;
    const onEnd = (): void => {
      if (query.lastError?.code === 'KV_NO_QUORUM') known.reason = query.lastError.message;
    };
    const query = new Operation(GETK, key, null, Number.POSITIVE_INFINITY, onEnd, onEnd);
    query.flags = ReadsFlag.lease | OmitFlag.any;
    query.shape = Shape.body;
    query.link = link;
    query.once = true;
    this.#send(query);
  }

  /** Returns the message for a request that fails because its partition has no primary. */
  reasonFor(partition: number): string {
    const unknown = `partition ${partition} currently has no primary; 'keyval status' shows why and what to do`;
    return this.#partitions.get(partition)?.reason ?? unknown;
  }

  /** Discards the reasons, because the routing table has changed. */
  clear(): void {
    this.#partitions.clear();
  }
}
