/**
 * Sets a quota for each prefix of a story, such that the fullest node uses 80 % of it. No event may then make a quota
 * evict a key or reject a write, although nodes take over replicas, return empty, join and leave.
 */
import type { Client } from '../../../src/client/client.ts';
import type { Node } from '../../../src/node/node.ts';
import { tagsOf } from '../story/application.ts';
import type { Problem } from '../story/normal.ts';
import type { Addition } from '../story/play.ts';
import type { Stage } from '../story/stage.ts';
import type { Story } from '../story/story.ts';

const USED_SHARE = 0.8;
/** The first quota, which only makes the nodes count. */
const WIDE_BYTES = 2 ** 30;
/** The time in which all nodes apply a policy and count their keys. */
const COUNTED_MS = 2000;
const WRITE_INTERVAL_MS = 250;

type Facts = NonNullable<ReturnType<typeof factsOf>>[number];

function factsOf({ dataPlane }: Node) {
  return dataPlane.policies.quotas?.facts();
}

export class StoryQuotas implements Addition {
  readonly #stage: Stage;
  readonly #prefixes: readonly string[];
  /** One key for each prefix and partition. */
  readonly #keys: readonly string[];
  /** Every node that has run since the quotas were set, because a node's counters end with its process. */
  readonly #nodes: Map<Node, string> = new Map();

  constructor(stage: Stage, { prefixes = [], partitions }: Story) {
    this.#stage = stage;
    this.#prefixes = prefixes;
    this.#keys = tagsOf(partitions).flatMap((tag) => prefixes.map((prefix) => `${prefix}${tag}growing`));
  }

  get harm(): { readonly quotaEvictions: number; readonly quotaRejections: number } {
    const facts = [...this.#nodes.keys()].flatMap((node) => factsOf(node) ?? []);
    return {
      quotaEvictions: facts.reduce((sum, { evictedKeys }) => sum + evictedKeys, 0),
      quotaRejections: facts.reduce((sum, { rejectedWrites }) => sum + rejectedWrites, 0),
    };
  }

  get problems(): Problem[] {
    return [...this.#nodes].flatMap(([node, host]) =>
      (factsOf(node) ?? [])
        .filter(({ evictedKeys, rejectedWrites }) => evictedKeys + rejectedWrites > 0)
        .map(({ prefix, evictedKeys, rejectedWrites }) => ({
          rule: 'quota',
          text: `the quota of '${prefix}' on ${host} evicted ${evictedKeys} keys and rejected ${rejectedWrites} writes`,
        })),
    );
  }

  /** Sets the quotas and starts the growing writes. Rejects if the fullest node is then not at 80 % of each quota. */
  async start(client: Client): Promise<void> {
    const stage = this.#stage;
    await Promise.all(this.#keys.map((key) => client.put(key, '')));
    for (const prefix of this.#prefixes) await client.admin().setPolicy(prefix, { quotaBytes: WIDE_BYTES });
    await stage.sleep(COUNTED_MS);
    for (const prefix of this.#prefixes)
      await client.admin().setPolicy(prefix, { quotaBytes: Math.ceil(this.#fullest(prefix).usedBytes / USED_SHARE) });
    await stage.sleep(COUNTED_MS);
    for (const prefix of this.#prefixes) {
      const { usedBytes, quotaBytes } = this.#fullest(prefix);
      const text = `the fullest node uses ${usedBytes} bytes of the quota of ${quotaBytes} for '${prefix}'`;
      if (Math.abs(usedBytes / quotaBytes - USED_SHARE) > 0.01) throw new Error(text);
      stage.note(text);
    }
    void this.#writeSteadily(client);
  }

  #fullest(prefix: string): Facts {
    const all = this.#stage.dataSeats.flatMap(({ node }) => (node && factsOf(node)) ?? []);
    const [fullest] = all.filter((one) => one.prefix === prefix).sort((one, other) => other.usedBytes - one.usedBytes);
    if (fullest === undefined) throw new Error(`no node reports a quota for '${prefix}'`);
    return fullest;
  }

  /**
   * Lengthens the keys by one byte in turn, because a quota admits every write that does not grow its prefix. The
   * nodes count the rejections, including those that the client retries, so errors are ignored here.
   */
  async #writeSteadily(client: Client): Promise<never> {
    for (let turn = 0; ; turn += 1) {
      for (const { node, host } of this.#stage.dataSeats) if (node !== null) this.#nodes.set(node, host);
      const value = 'x'.repeat(1 + Math.floor(turn / this.#keys.length));
      client.put(this.#keys[turn % this.#keys.length] as string, value).catch(() => undefined);
      await this.#stage.sleep(WRITE_INTERVAL_MS);
    }
  }
}
