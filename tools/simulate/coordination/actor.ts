/** The long-running simulated clients ("actors") that read watches and pub/sub subscriptions. */
import type { Prng } from '../../../src/base/prng.ts';
import type { KeyvalError } from '../../../src/errors.ts';
import { chance, pick, spread } from '../../../src/testing/cluster/swarm.ts';
import type { SideClient } from '../combined/side-client.ts';
import type { SubscriptionModel } from './subscription-model.ts';
import type { WatchModel } from './watch-model.ts';

/** How long a simulated client waits after an error before it retries, for example to reopen a watch. */
export const RESTART_MS = 1000;

export interface Actor {
  /** The last error that prevented this client from opening or resuming its watch, subscription or registration. */
  readonly error: KeyvalError | null;
  /** Describes what this client has not received yet, or is null if it has caught up with the committed state. */
  readonly lag: string | null;
  /** Runs until `close` is called. */
  run(): Promise<void>;
  close(): Promise<void>;
}

/** A simulated reader that repeatedly opens a watch or subscription on a random client and consumes its updates. */
abstract class StreamReader implements Actor {
  error: KeyvalError | null = null;
  abstract readonly lag: string | null;
  protected stream: { close(): Promise<void> } | null = null;
  protected isClosed = false;
  readonly #sides: readonly SideClient[];
  readonly #random: Prng;
  /** The probabilities that, after an update, the reader pauses or reopens its stream on another client. */
  readonly #stallShare: number;
  readonly #moveShare: number;
  readonly #stallMsMax: number;

  constructor(sides: readonly SideClient[], random: Prng, moveShares: readonly number[], stallMsMax: number) {
    this.#sides = sides;
    this.#random = random;
    this.#stallShare = pick(random, [0, 0.03, 0.3]);
    this.#moveShare = pick(random, moveShares);
    this.#stallMsMax = stallMsMax;
  }

  async run(): Promise<void> {
    while (!this.isClosed) {
      const side = pick(this.#random, this.#sides);
      await this.read(side);
      await side.sleep(this.error === null ? spread(this.#random, 1, 2000) : RESTART_MS);
    }
  }

  /** Opens a stream on the client `side`, and reads until the stream ends or the reader switches to another client. */
  protected abstract read(side: SideClient): Promise<void>;

  protected shouldMove(): boolean {
    return chance(this.#random, this.#moveShare);
  }

  /** Returns a random pause after an update, or null if the reader continues immediately. */
  protected stall(side: SideClient): Promise<void> | null {
    return chance(this.#random, this.#stallShare) ? side.sleep(spread(this.#random, 50, this.#stallMsMax)) : null;
  }

  async close(): Promise<void> {
    this.isClosed = true;
    await this.stream?.close();
  }
}

const WATCH_STALL_MS_MAX = 12_000;

/** Reads a watch, sometimes slowly, and sometimes closes it and resumes from its cursor on another client. */
export class Watcher extends StreamReader {
  readonly #model: WatchModel;

  constructor(sides: readonly SideClient[], model: WatchModel, random: Prng) {
    super(sides, random, [0, 0.03, 0.2], WATCH_STALL_MS_MAX);
    this.#model = model;
  }

  get lag(): string | null {
    return this.#model.isCurrent ? null : `the watch of '${this.#model.scope.name}' is not up to date`;
  }

  protected async read(side: SideClient): Promise<void> {
    const { client, load, name } = side;
    const { world } = load.cluster;
    const model = this.#model;
    let hasSynced = false;
    model.onOpen();
    try {
      const watch = client.watch({ ...model.scope.range, values: model.scope.hasValues, after: model.cursor });
      this.stream = watch;
      for await (const update of watch) {
        if (world.trace.wanted) world.trace.line(name, `watch ${model.scope.name}: ${update.type}`);
        this.error = null;
        hasSynced ||= update.type === 'synced';
        model.onUpdate(update);
        if (!load.running) continue;
        if (this.shouldMove()) break;
        const stall = this.stall(side);
        if (stall !== null) await stall;
      }
    } catch (error) {
      this.error = load.recorder.mustBeExpected(`watch by ${name}`, error);
      if (hasSynced)
        world.fail('C13: watch ended', `the watch of '${model.scope.name}' failed after it was synced: ${error}`);
    }
  }
}

/**
 * The longest time that a slow pub/sub subscriber pauses. It is shorter than a watcher's longest pause, because a
 * subscriber may pause after every single message.
 */
const SUBSCRIPTION_STALL_MS_MAX = 6000;

/** Reads a subscription, sometimes slowly, and sometimes closes it and resumes from its cursor on another client. */
export class Subscriber extends StreamReader {
  readonly #model: SubscriptionModel;

  constructor(sides: readonly SideClient[], model: SubscriptionModel, random: Prng) {
    super(sides, random, [0, 0.05, 0.3], SUBSCRIPTION_STALL_MS_MAX);
    this.#model = model;
  }

  get lag(): string | null {
    return this.#model.isCurrent ? null : `the subscription to '${this.#model.scope.name}' is not up to date`;
  }

  protected async read(side: SideClient): Promise<void> {
    const { client, load, name } = side;
    const { world } = load.cluster;
    const model = this.#model;
    const { range } = model.scope;
    this.stream = null;
    model.onOpening();
    try {
      const channels = 'key' in range ? { channel: range.key } : range;
      const subscription = await client.subscribe({ ...channels, after: model.cursor });
      this.stream = subscription;
      if (this.isClosed) return await subscription.close();
      this.error = null;
      model.onOpened(subscription.cursor);
      for await (const update of subscription) {
        if (world.trace.wanted) world.trace.line(name, `subscription ${model.scope.name}: ${update.type}`);
        model.onUpdate(update);
        if (!load.running) continue;
        if (this.shouldMove()) break;
        const stall = this.stall(side);
        if (stall !== null) await stall;
      }
    } catch (error) {
      this.error = load.recorder.mustBeExpected(`subscription by ${name}`, error);
      if (this.stream !== null)
        world.fail('C31: subscription ended', `the subscription to '${model.scope.name}' failed: ${error}`);
    }
  }
}
