/** Counts and lists the Redis subscriptions of all running nodes, for PUBSUB. It fails rather than omit a node. */
import { inSteps } from '../../base/steps.ts';
import type { RedisQuery } from '../../node/admin/redis-queries.ts';
import type { NodeContext } from '../../node/context.ts';
import type { Connection } from '../connection.ts';
import { OutageError } from '../errors.ts';
import { bytesOf } from '../execution/native-keys.ts';
import type { Glob } from '../glob.ts';
import type { OtherNodes } from '../other-nodes.ts';
import type { Reply } from '../reply.ts';
import { runSlices, sizeOf } from '../requests.ts';
import { type Broker, NAME_BYTES_MAX } from './broker.ts';
import type { Kind } from './subscriber.ts';

/**
 * The number of names that are processed together. This many of the longest names fit into a query, and take about a
 * millisecond to match with a pattern.
 */
const GROUP_SIZE = 64;
const PAGE_SIZE = 512;

interface Page {
  readonly names: readonly string[];
  /** The cursor of the next page, or null after the last one. */
  readonly next: string | null;
}

/** Queries one node. The result is null if the node has had no Redis client, or has failed. */
type Source = (action: RedisQuery['action'], id: string) => unknown;

export class Census {
  readonly #context: NodeContext;
  readonly #broker: Broker;
  readonly #others: OtherNodes;

  constructor(context: NodeContext, broker: Broker, others: OtherNodes) {
    this.#context = context;
    this.#broker = broker;
    this.#others = others;
  }

  /** Returns this node's part of a count or a list. */
  onQuery(action: RedisQuery['action'], id: string): number[] | Page {
    const audiences = this.#broker.audiencesOf(action === 'list-patterns' ? 'pattern' : 'channel');
    if (action === 'count-subscribers')
      return id
        .split(',')
        .map((name) => audiences.get(Buffer.from(name, 'base64').toString('latin1'))?.confirmedCount ?? 0);
    const after = Number(id);
    const names: string[] = [];
    for (const { name, number, confirmedCount } of audiences.values())
      if (number > after && confirmedCount > 0 && names.push(name) === PAGE_SIZE) return { names, next: `${number}` };
    return { names, next: null };
  }

  /** Returns each channel followed by the number of its subscribers. */
  async count(channels: readonly string[]): Promise<Reply[]> {
    const reply: Reply[] = [];
    for (let start = 0; start < channels.length; start += GROUP_SIZE) {
      const group = channels.slice(start, start + GROUP_SIZE);
      // A name above the limit has no subscribers, however long it is.
      const id = group.map((name) => bytesOf(name.slice(0, NAME_BYTES_MAX + 1)).toString('base64')).join();
      const found = (await Promise.all(this.#sources().map((query) => query('count-subscribers', id)))) as (
        | number[]
        | null
      )[];
      for (const [at, name] of group.entries())
        reply.push(
          name,
          found.reduce((sum, counts) => sum + (counts?.[at] ?? 0), 0),
        );
    }
    return reply;
  }

  /**
   * Returns the distinct channels or patterns that match. As for KEYS, the user needs `read` for the literal prefix.
   */
  list(connection: Connection, kind: Kind, glob: Glob): Promise<string[]> {
    const walk = { connection, right: 'read', prefix: glob.prefix, noun: 'channel' } as const;
    return connection.gateway.listings.run(walk, async () => {
      const matches = new Set<string>();
      const visit = (name: string): unknown => glob.matches(name) && matches.add(name);
      let heldBytes = 0;
      try {
        for (const query of this.#sources()) {
          for (let cursor: string | null = '0'; cursor !== null && !connection.isClosed;) {
            const page = (await query(`list-${kind}s`, cursor)) as Page | null;
            if (page === null) break;
            heldBytes += connection.hold(sizeOf(page.names));
            await runSlices(connection, inSteps(page.names, GROUP_SIZE, visit));
            cursor = page.next;
          }
        }
      } finally {
        connection.hold(-heldBytes);
      }
      return [...matches];
    });
  }

  /**
   * Returns a query function for this node and for each other running member.
   * @throws OutageError if this node cannot know which members are running.
   */
  #sources(): Source[] {
    if (this.#context.clusterMap === null || this.#context.lacksCommander)
      throw new OutageError(
        false,
        'PUBSUB needs a node that is in contact with a majority; try again, or use another node',
      );
    const others = this.#others.running().map(
      (address): Source =>
        (action, id) =>
          this.#others.queryOrFail(address, { action, user: '', id }, 'PUBSUB'),
    );
    return [(action, id) => this.onQuery(action, id), ...others];
  }
}
