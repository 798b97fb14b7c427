/**
 * Adds transactions, watches, mirrors (local copies of a key range) and ephemeral keys to a simulation run, on separate
 * clients and keys. After the faults, checks that all readers catch up and that the nodes free their memory.
 */

import type { Prng } from '../../../src/base/prng.ts';
import type { Node } from '../../../src/node/node.ts';
import { IDLE_SECONDS } from '../../../src/node/watch/feed-keeper.ts';
import { POLL_WAIT_MS_MAX } from '../../../src/protocol/poll-codec.ts';
import type { Seat } from '../../../src/testing/cluster/sim-cluster.ts';
import { chance, pick } from '../../../src/testing/cluster/swarm.ts';
import { newestMapOf } from '../../../src/testing/observers/newest-state.ts';
import { SideClient } from '../combined/side-client.ts';
import { RecipesRun } from '../recipes/recipes-run.ts';
import { RunPart } from '../scenario/run-part.ts';
import type { Workload } from '../scenario/workload.ts';
import { type Actor, Subscriber, Watcher } from './actor.ts';
import { CallOrderCheck } from './call-order.ts';
import { FeedObserver } from './feed-observer.ts';
import { EPHEMERAL_KEYS, GROUPS, LEADER_KEY, PREFIX, SERVICE_KEYS } from './keys.ts';
import { checkEphemeralKeys, startLeaders } from './leaders.ts';
import { Ledger } from './ledger.ts';
import { MessageLog } from './message-log.ts';
import { MirrorReader } from './mirror-reader.ts';
import { CoordinationProgress } from './progress.ts';
import { startPublisher } from './publisher.ts';
import { Registrar } from './registrar.ts';
import { StoredCopies } from './stored-copies.ts';
import { SubscriptionModel } from './subscription-model.ts';
import { TransactionModel } from './transaction-model.ts';
import { TtlTransactions } from './ttl-transactions.ts';
import { type Range, Scope, WatchModel } from './watch-model.ts';
import { Writer } from './writer.ts';

/** The number of concurrent streams: three watches, one local copy of a key range, and two pub/sub subscriptions. */
const WATCHES = 6;
/**
 * The memory limits for the buffers in which a node retains recent changes for watches. Each run picks one at random.
 * Null keeps the default limit, which is large.
 */
const FEED_BYTES_MAX: readonly (number | null)[] = [null, null, null, 1500, 6000];
/**
 * The fraction of runs that check that nodes free the change buffers of unused watches. Only some runs do, because the
 * check takes five simulated minutes.
 */
const FEED_DROP_SHARE = 0.1;
const PRIMARY_CHANGES_MAX = 100;
/**
 * The time allowed for all watchers and subscribers to catch up after the faults. It covers a reader's longest pause
 * and the expiry of a crashed client's session.
 */
const CAUGHT_UP_MS = 60_000;
/** Timeouts are multiplied by this factor to allow for the slowest simulated clock. */
const SLOW_CLOCK = 1.2;

export class CoordinationRun extends RunPart {
  readonly #random: Prng = this.world.random('coordination');
  readonly #ledger: Ledger;
  readonly #feeds: FeedObserver;
  readonly #copies: StoredCopies;
  readonly #messages: MessageLog;
  readonly #recipes: RecipesRun;
  readonly #ttls: TtlTransactions;
  readonly #sides: SideClient[] = [];
  #actors: readonly Actor[] = [];

  /** Call this constructor before the first simulated node starts. */
  constructor(load: Workload) {
    super(load);
    const { cluster, names } = load;
    this.#ledger = new Ledger(names, cluster.settings.partitions);
    this.#feeds = new FeedObserver(load, this.#ledger, WATCHES, pick(this.#random, FEED_BYTES_MAX));
    this.#copies = new StoredCopies(load, this.#ledger);
    this.#recipes = new RecipesRun(load, this.#ledger);
    this.#messages = new MessageLog(load, this.#ledger);
    this.#ttls = new TtlTransactions(load, this.#ledger);
    checkEphemeralKeys(cluster.world, this.#ledger);
  }

  started(seat: Seat, node: Node): void {
    this.#ledger.started(node);
    this.#feeds.started(node);
    this.#messages.started(node);
    this.#copies.started(seat);
  }

  /**
   * Starts the clients that use transactions and watches. The workload's own clients must exist already, because the
   * planned faults select their target client by index.
   */
  start(): void {
    const [random, ledger] = [this.#random, this.#ledger];
    const sides = [this.#newSide('lease'), this.#newSide('strict')];
    const model = new TransactionModel(this.load, ledger);
    for (const side of sides) new Writer(side, ledger, model).start();
    for (const side of sides) this.#ttls.start(side);
    startLeaders(sides);
    for (const side of sides) startPublisher(side, this.#messages);
    const { prefix, marker, expiring } = pick(random, GROUPS);
    const ranges = [{ prefix: PREFIX }, { prefix }, { key: pick(random, [marker, expiring, LEADER_KEY]) }];
    const mirrored = new Scope(ledger, { prefix: pick(random, [PREFIX, PREFIX, prefix]) }, true, Infinity);
    this.#actors = [
      ...ranges.map((range, index) => this.#newWatcher(sides, range, random.fork(`watcher ${index}`))),
      this.#newSubscriber(sides, { prefix: pick(random, [PREFIX, prefix]) }, random.fork('subscriber 0')),
      this.#newSubscriber(sides, { key: expiring }, random.fork('subscriber 1')),
      new MirrorReader(pick(random, sides), ledger, mirrored),
      new Registrar(pick(random, SERVICE_KEYS), ledger, () => this.#newSide('lease')),
    ];
    for (const actor of this.#actors) void actor.run();
    this.#recipes.start();
    new CallOrderCheck(pick(random, sides), ledger).start();
  }

  #newSide(reads: 'lease' | 'strict'): SideClient {
    const side = new SideClient(this.load, { reads, leaseMs: pick(this.#random, [1000, 3000, 10_000]) });
    this.#sides.push(side);
    return side;
  }

  #newWatcher(sides: readonly SideClient[], range: Range, random: Prng): Watcher {
    const scope = new Scope(this.#ledger, range, chance(random, 0.7));
    return new Watcher(sides, new WatchModel(this.load, this.#ledger, this.#feeds, scope), random);
  }

  #newSubscriber(sides: readonly SideClient[], range: Range, random: Prng): Subscriber {
    const scope = new Scope(this.#ledger, range, true);
    const model = new SubscriptionModel(this.load, this.#ledger, this.#feeds, this.#messages, scope);
    return new Subscriber(sides, model, random);
  }

  /**
   * Checks that all readers catch up, and that closing or killing the clients removes their ephemeral keys and pending
   * watch requests. Call it when the faults have ended and the workload is idle.
   */
  async finish(): Promise<void> {
    await this.#recipes.finish();
    await this.runUntil('not caught up', CAUGHT_UP_MS, () => this.#lag);
    // Clients either close their watches and service registrations properly, or exit without closing them.
    if (chance(this.#random, 0.5)) for (const actor of this.#actors) void actor.close();
    else for (const side of this.#sides) side.crash(false);
    await this.runUntil('C19: ephemeral key remains', CAUGHT_UP_MS, () => this.#remainingKey);
    // A node retains the watch requests of a broken connection until they time out.
    await this.runUntil('C12: poll memory', POLL_WAIT_MS_MAX * SLOW_CLOCK, () => this.#feeds.remainingPolls);
    for (const side of this.#sides) side.crash(false);
  }

  /**
   * Checks that watches, elections and transactions work again after the faults. Returns false without checking if the
   * run has already failed.
   */
  async mustProgress(): Promise<boolean> {
    if (this.world.breach !== null) return false;
    await new CoordinationProgress(this.load).check();
    return true;
  }

  /** In some runs, checks that the nodes free all watch buffers (feeds) once no client reads them (C7). */
  async mustDropFeeds(): Promise<void> {
    if (!chance(this.#random, FEED_DROP_SHARE)) return;
    const { cluster } = this.load;
    const epochs = (): string => `${newestMapOf(cluster)?.partitions.map(({ epoch }) => epoch)}`;
    // A node frees a watch's buffer after an idle timeout, which restarts when the primary changes. The loop below
    // therefore repeats its wait until the primaries stop changing.
    cluster.stopOperator();
    for (let before = '', changes = 0; before !== epochs(); changes += 1) {
      if (changes === PRIMARY_CHANGES_MAX) return cluster.world.fail('progress', 'the primaries keep changing');
      before = epochs();
      const remaining = (): string | null => (before === epochs() ? this.#feeds.remainingFeeds : null);
      await this.runUntil('C7: feed memory', IDLE_SECONDS.usual * 1000 * SLOW_CLOCK, remaining);
    }
  }

  get #lag(): string | null {
    const late = this.#actors.find(({ lag }) => lag !== null);
    return late === undefined ? null : `${late.lag} (last error: ${late.error?.message ?? 'none'})`;
  }

  get #remainingKey(): string | null {
    const key = EPHEMERAL_KEYS.find((one) => this.#ledger.of(one).current.keys.has(one));
    return key === undefined ? null : `'${key}' still exists`;
  }
}
