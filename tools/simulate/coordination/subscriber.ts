/** Reads a subscription, sometimes slowly, and sometimes closes it and resumes from its cursor on another client. */
import type { Prng } from '../../../src/base/prng.ts';
import type { Subscription } from '../../../src/client/watch/subscription.ts';
import type { KeyvalError } from '../../../src/errors.ts';
import { chance, pick, spread } from '../../../src/testing/cluster/swarm.ts';
import type { SideClient } from '../combined/side-client.ts';
import { type Actor, RESTART_MS } from './actor.ts';
import type { SubscriptionModel } from './subscription-model.ts';

/** A subscriber may stall after each message of a reply, so its stalls are shorter than those of a watcher. */
const STALL_MS = { least: 50, most: 6000 } as const;

export class Subscriber implements Actor {
  error: KeyvalError | null = null;
  readonly #sides: readonly SideClient[];
  readonly #model: SubscriptionModel;
  readonly #random: Prng;
  /** The probabilities that the reader stalls, or moves to a new subscription, after an update. */
  readonly #stallShare: number;
  readonly #moveShare: number;
  #subscription: Subscription | null = null;
  #isClosed = false;

  constructor(sides: readonly SideClient[], model: SubscriptionModel, random: Prng) {
    this.#sides = sides;
    this.#model = model;
    this.#random = random;
    this.#stallShare = pick(random, [0, 0.03, 0.3]);
    this.#moveShare = pick(random, [0, 0.05, 0.3]);
  }

  get lag(): string | null {
    return this.#model.isCurrent ? null : `the subscription to '${this.#model.scope.name}' is not up to date`;
  }

  async run(): Promise<void> {
    while (!this.#isClosed) {
      const side = pick(this.#random, this.#sides);
      await this.#read(side);
      await side.sleep(this.error === null ? spread(this.#random, 1, 2000) : RESTART_MS);
    }
  }

  async #read(side: SideClient): Promise<void> {
    const { client, load, name } = side;
    const { world } = load.cluster;
    const model = this.#model;
    const { range } = model.scope;
    this.#subscription = null;
    model.onOpening();
    try {
      const channels = 'key' in range ? { channel: range.key } : range;
      this.#subscription = await client.subscribe({ ...channels, after: model.cursor });
      if (this.#isClosed) return await this.#subscription.close();
      this.error = null;
      model.onOpened(this.#subscription.cursor);
      for await (const update of this.#subscription) {
        if (world.trace.wanted) world.trace.line(name, `subscription ${model.scope.name}: ${update.type}`);
        model.onUpdate(update);
        if (!load.running) continue;
        if (chance(this.#random, this.#moveShare)) break;
        if (chance(this.#random, this.#stallShare))
          await side.sleep(spread(this.#random, STALL_MS.least, STALL_MS.most));
      }
    } catch (error) {
      this.error = load.recorder.mustBeExpected(`subscription by ${name}`, error);
      if (this.#subscription !== null && this.error?.code !== 'KV_VERSION')
        world.fail('C31: subscription ended', `the subscription to '${model.scope.name}' failed: ${error}`);
    }
  }

  async close(): Promise<void> {
    this.#isClosed = true;
    await this.#subscription?.close();
  }
}
