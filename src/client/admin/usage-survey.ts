/**
 * Collects the pages of the CLUS command `usage` from all primaries concurrently. A partition's cursor advances
 * together with the totals, so a new primary continues where the previous one stopped, and no key counts twice.
 */
import { KeyvalError, usage } from '../../errors.ts';
import { KEY_BYTES_MAX } from '../../protocol/limits.ts';
import {
  LARGEST_KEYS,
  type LargeKey,
  USAGE_DELIMITERS_MAX,
  USAGE_PARTITIONS_MAX,
  type UsagePage,
  type UsageRequest,
  UsageTree,
} from '../../protocol/usage-tree.ts';
import { delay, turnEnd } from '../../waiting.ts';
import type { NodeLink } from '../connection/node-link.ts';
import { allPartitions, throwIfPartitionsChanged } from '../connection/router.ts';
import { type Bounds, NO_PARTITION, requestJson } from '../requests/body-request.ts';
import type { Dispatcher } from '../requests/dispatcher.ts';
import { partitionOfPrefix } from '../requests/key-span.ts';

const RETRY_MS = 100;
const NO_PRIMARY = { code: 'KV_NO_QUORUM', message: 'no primary is serving; see keyval status' } as const;

export interface Usage {
  readonly prefix: Buffer;
  readonly root: UsageTree;
  readonly largest: readonly LargeKey[];
  /** The partitions that were not counted completely, by primary. `node` is null for those without one. */
  readonly missing: { node: string | null; partitions: number; code: string; message: string }[];
  /** True if a node has reported that the cluster has policies. */
  readonly hasPolicies: boolean;
}

export class UsageSurvey {
  readonly #dispatcher: Dispatcher;
  readonly #bounds: () => Bounds;
  readonly #prefix: Buffer;
  readonly #delimiters: Buffer;
  readonly #root: UsageTree = new UsageTree();
  #largest: LargeKey[] = [];
  #hasPolicies = false;
  /** The cursor of each unfinished partition. */
  readonly #cursors: Map<number, string> = new Map();
  readonly #errors: Map<NodeLink | null, KeyvalError> = new Map();

  /** @throws KeyvalError KV_BAD_KEY or KV_USAGE if the prefix or the delimiters have an invalid length. */
  constructor(dispatcher: Dispatcher, bounds: () => Bounds, prefix: Buffer, delimiters: Buffer = Buffer.from('/:')) {
    if (prefix.length > KEY_BYTES_MAX)
      throw new KeyvalError('KV_BAD_KEY', `the prefix must have at most ${KEY_BYTES_MAX} bytes, got ${prefix.length}`);
    if (delimiters.length === 0 || delimiters.length > USAGE_DELIMITERS_MAX)
      throw usage(`delimiters must have 1 to ${USAGE_DELIMITERS_MAX} bytes, got ${delimiters.length}`);
    this.#dispatcher = dispatcher;
    this.#bounds = bounds;
    this.#prefix = prefix;
    this.#delimiters = delimiters;
  }

  /**
   * Counts the keys. It gives up on the remaining partitions when it has made no progress for one request timeout.
   * @throws KeyvalError KV_FORBIDDEN, KV_ABORTED, KV_CLOSED or KV_RESTARTED
   */
  async run(): Promise<Usage> {
    const { router, ports } = this.#dispatcher;
    const { partitions } = router;
    const only = partitionOfPrefix(this.#prefix, partitions);
    for (const partition of only < 0 ? allPartitions(router) : [only]) this.#cursors.set(partition, '');
    for (let bounds = this.#bounds(); ;) {
      const countedBefore = this.#root.keys;
      const { version } = router;
      await Promise.all(this.#groupByPrimary().map(([link, own]) => link && this.#queryNode(link, own)));
      throwIfPartitionsChanged(router, partitions);
      if (this.#cursors.size === 0) break;
      if (this.#root.keys > countedBefore) bounds = this.#bounds();
      // A frozen primary uses up the timeout, but may have been replaced in the meantime.
      if (ports.clock.monotonicMs() >= bounds.deadlineMs && router.version === version) break;
      await delay(ports.timers, RETRY_MS);
    }
    const missing = this.#groupByPrimary().map(([link, own]) => {
      const { code, message } = this.#errors.get(link) ?? NO_PRIMARY;
      return { node: link?.endpoint ?? null, partitions: own.length, code, message };
    });
    return { prefix: this.#prefix, root: this.#root, largest: this.#largest, missing, hasPolicies: this.#hasPolicies };
  }

  #groupByPrimary(): [NodeLink | null, number[]][] {
    return [...Map.groupBy(this.#cursors.keys(), (partition) => this.#dispatcher.router.linkOf(partition))];
  }

  async #queryNode(link: NodeLink, queue: number[]): Promise<void> {
    this.#errors.delete(link);
    try {
      if (!link.up && link.lastError !== null) return void this.#errors.set(link, link.lastError);
      while (queue.length > 0) {
        await this.#readPage(link, queue);
        // The HTTP gateway runs this loop inside a node, which must serve other requests between the pages.
        await turnEnd(this.#dispatcher.ports.timers);
      }
    } catch (error) {
      if (!(error instanceof KeyvalError) || ['KV_FORBIDDEN', 'KV_ABORTED', 'KV_CLOSED'].includes(error.code))
        throw error;
      this.#errors.set(link, error);
    }
  }

  /** Adds one page to the totals, and removes the partitions that it has passed from the queue. */
  async #readPage(link: NodeLink, queue: number[]): Promise<void> {
    const cursors = this.#cursors;
    // Only the first partition of a request can have a cursor.
    const end = queue.findIndex((partition, at) => at === USAGE_PARTITIONS_MAX || (at > 0 && cursors.get(partition)));
    const request: UsageRequest = {
      command: 'usage',
      prefix: this.#prefix.toString('base64'),
      delimiters: this.#delimiters.toString('base64'),
      partitions: end < 0 ? queue : queue.slice(0, end),
      from: cursors.get(queue[0] as number) as string,
    };
    const page = await requestJson<UsagePage>(this.#dispatcher, request, {
      partition: NO_PARTITION,
      link,
      ...this.#bounds(),
    });
    if (page.hasPolicies) this.#hasPolicies = true;
    this.#root.merge(page.root);
    this.#root.prune();
    this.#largest = [...this.#largest, ...page.largest].sort((a, b) => b.bytes - a.bytes).slice(0, LARGEST_KEYS);
    for (const partition of queue.splice(0, page.passed))
      if (!page.skipped.includes(partition)) cursors.delete(partition);
    if (page.from !== '') cursors.set(queue[0] as number, page.from);
  }
}
