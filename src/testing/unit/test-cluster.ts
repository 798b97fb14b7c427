/** Implements `testCluster`: a real node and real clients, which are connected in memory and share a manual clock. */
import { onAbort } from '../../base/abort-listeners.ts';
import { anything, describeValue, OptionTable } from '../../base/option-table.ts';
import type { Channel, ChannelHandler } from '../../base/ports.ts';
import { Prng } from '../../base/prng.ts';
import { Turn } from '../../base/turn.ts';
import { InlineWorkers } from '../../bulk/worker-pool.ts';
import { Client } from '../../client/client.ts';
import { runWithoutContext } from '../../client/connection/async-context.ts';
import type { ClientPorts } from '../../client/connection/node-link.ts';
import { waitForFirstConnection } from '../../client/first-connection.ts';
import { type ConnectOptions, clientSettings } from '../../client/input/options.ts';
import { validateOptions } from '../../client/input/request-options.ts';
import { Dispatcher } from '../../client/requests/dispatcher.ts';
import { OUTAGE_BACKOFF } from '../../client/requests/error-classification.ts';
import { KeyvalError, usage } from '../../errors.ts';
import { connectInMemory } from '../../io/net/memory-channel.ts';
import { Node } from '../../node/node.ts';
import { HEARTBEAT_MS } from '../../node/peers/peer.ts';
import type { NodePorts } from '../../node/ports.ts';
import * as defaults from '../../node/settings.ts';
import { Ticker } from '../../node/ticker.ts';
import { POLL } from '../../protocol/opcode.ts';
import { bulkWriter } from '../cluster/sim-node.ts';
import { simCrypto, simRandom } from '../world/sim-random.ts';
import { Outage } from './outage.ts';
import { TestClock } from './test-clock.ts';

/** The options for `testCluster`. */
export interface TestClusterOptions {
  /** The time at which the clock starts, from 1971 to 2099. Defaults to `Date.now()`. */
  readonly now?: Date | number;
  /**
   * The longest real time, in milliseconds, for which the test clock waits for a callback before it advances. It
   * applies to a run of a schedule, a refresh of `cached`, and the callbacks of a closing client. Set it to 0 to test
   * runs that hang. Defaults to 2000.
   */
  readonly callbackWaitMs?: number;
}

const OPTIONS = new OptionTable<TestClusterOptions>('testCluster', { now: anything, callbackWaitMs: anything });
/** The range of the clock. It is limited because epochs are positive 32-bit numbers of seconds. */
const UNIX_MS = { min: Date.UTC(1971), max: Date.UTC(2100) };
/** The node starts this long before `now`. */
const START_MS = 3000;
/** The time after an outage in which every long-running call retries. */
const RECOVERY_MS = OUTAGE_BACKOFF.capMs;
const CLOSED_TEXT = 'the test cluster is closed; start another one';
const ADDRESS = 'test-cluster:6234';
const SETTINGS: defaults.NodeSettings = {
  ...defaults.defaultSettings,
  cluster: defaults.DEFAULT_CLUSTER,
  address: ADDRESS,
  members: [ADDRESS],
  partitions: defaults.defaultPartitionCount(1),
  replicas: 1,
  secret: null,
  memoryBytesMax: 0,
  connectionsMax: defaults.DEFAULT_CONNECTIONS_MAX,
  hotReads: 0,
  version: 'simulated',
};

/**
 * Starts a one-node cluster for unit tests, whose clock moves when the test advances it. It uses no sockets, threads or
 * files.
 * @throws KeyvalError KV_USAGE if an option is invalid.
 * @example
 * ```ts
 * import { testCluster } from 'keyval/testing';
 *
 * await using cluster = await testCluster();
 * const client = await cluster.client();
 * await client.put('session', 'ada', { ttlMs: 600_000 });
 * await cluster.advance(600_000); // The key has expired.
 * ```
 */
export async function testCluster(options: TestClusterOptions = {}): Promise<TestCluster> {
  validateOptions(OPTIONS, options);
  const { now = Date.now(), callbackWaitMs = 2000 } = options;
  const unixMs = now?.valueOf();
  checkMs('testCluster: now (a Date or Unix time in the years 1971 to 2099)', unixMs, UNIX_MS.min, UNIX_MS.max - 1);
  checkMs('testCluster: callbackWaitMs', callbackWaitMs, 0, 2 ** 31 - 1);
  const cluster = new TestCluster(unixMs - START_MS, callbackWaitMs);
  await cluster.advance(START_MS);
  return cluster;
}

function checkMs(name: string, ms: number, min: number, max: number): void {
  if (!(Number.isInteger(ms) && ms >= min && ms <= max))
    throw usage(`${name} must be an integer from ${min} to ${max} milliseconds, got ${describeValue(ms)}`);
}

/** Passes the result of a method of `target` through `wrap`, and returns `target`. */
function wrapResult<K extends string, T extends Record<K, (...args: never[]) => Promise<unknown>>>(
  target: T,
  name: K,
  wrap: (call: Promise<Awaited<ReturnType<T[K]>>>) => Promise<unknown>,
): T {
  // A test may stub the prototype's method later.
  const owner: T = Object.hasOwn(target, name) ? { [name]: target[name] } : Object.getPrototypeOf(target);
  const value = (...args: never[]): Promise<unknown> =>
    wrap(owner[name].apply(target, args) as Parameters<typeof wrap>[0]);
  return Object.defineProperty(target, name, { value, configurable: true, writable: true });
}

/** The cluster that `testCluster` returns. */
export class TestCluster implements AsyncDisposable {
  readonly #clock: TestClock;
  readonly #startUnixMs: number;
  readonly #node: Node;
  readonly #random = simRandom(new Prng(1));
  /** For each client, the controller that crashes it. */
  readonly #clients: Map<Pick<Client, 'close' | 'dispatcher'>, AbortController> = new Map();
  /** The connections that clients have opened since the last outage. */
  readonly #channels: Set<Channel> = new Set();
  #outage: Outage | null = null;
  /** No ticks are skipped before this time. */
  #busyUntilMs: number = START_MS;
  #lockPositions = 0;
  #state: 'open' | 'closing' | 'closed' = 'open';

  /** @internal */
  constructor(startUnixMs: number, callbackWaitMs: number) {
    this.#startUnixMs = startUnixMs;
    this.#clock = new TestClock(callbackWaitMs, (limitMs, targetMs) => this.#jump(limitMs, targetMs));
    const ports: NodePorts = {
      ...this.#createPorts(),
      log: { write: () => undefined },
      workers: new InlineWorkers(),
      lookUps: { hosts: async () => [], services: async () => [] },
      disk: null,
      openBulkWriter: () => bulkWriter(ports, SETTINGS),
      processFacts: () => ({ pid: 1, cpuMicros: 0, residentBytes: 0 }),
    };
    this.#node = new Node(SETTINGS, ports);
    this.#node.start();
  }

  /** The cluster's Unix time in milliseconds. */
  get now(): number {
    return this.#startUnixMs + this.#clock.nowMs;
  }

  /**
   * Connects a client, which stands for one process of the application. It takes the options of `connect`.
   * @throws KeyvalError KV_USAGE if an option is invalid; KV_CLOSED if the cluster is closed; KV_UNREACHABLE during an
   *   outage, unless `startOffline` is set.
   */
  client(options?: ConnectOptions<string> & { readonly codec?: 'string' }): Promise<Client<string>>;
  /** Connects a client whose values are bytes. */
  client(options: ConnectOptions<Uint8Array> & { readonly codec: 'buffer' }): Promise<Client<Uint8Array>>;
  /** Connects a client whose values have the type `V`. */
  client<V = unknown>(options: ConnectOptions<V>): Promise<Client<V>>;
  async client<V>(options: ConnectOptions<V> = {}): Promise<Client<V>> {
    if (this.#state !== 'open') throw new KeyvalError('KV_CLOSED', CLOSED_TEXT);
    const crash = new AbortController();
    const settings = clientSettings([ADDRESS], options, `client-${this.#clients.size + 1}`);
    const client = new Client<V>(settings, this.#createPorts(crash.signal));
    this.#clients.set(client, crash);
    for (const name of ['close', 'drain'] as const) {
      const end: Client['drain'] = client[name].bind(client);
      client[name] = (limit?: { readonly timeoutMs?: number }): Promise<void> => {
        const closed = crash.signal.aborted ? Promise.resolve() : end(limit);
        runWithoutContext(() => void this.#clock.timeOut(closed, crash.signal));
        return closed;
      };
    }
    this.#wrapTimedCalls(client, settings.startOffline, crash.signal);
    const connected = waitForFirstConnection(client, settings, options.signal);
    await (this.#outage?.runClockFor(connected, crash.signal) ?? connected);
    return client;
  }

  /**
   * Moves the clock forward by `ms` milliseconds. Everything that becomes due happens at its time and in order.
   * `advance(0)` only completes the work that is in flight.
   * @throws KeyvalError KV_USAGE if `ms` is not a non-negative integer, or leads beyond the year 2099; KV_CLOSED if the
   *   cluster is closed.
   */
  async advance(ms: number): Promise<void> {
    if (this.#state === 'closed') throw new KeyvalError('KV_CLOSED', CLOSED_TEXT);
    checkMs('advance: the duration', ms, 0, UNIX_MS.max - this.now);
    await this.#clock.advance(ms);
  }

  /**
   * Stops a client as if its process was killed. Its calls never settle, and its locks remain until their leases
   * expire.
   * @throws KeyvalError KV_USAGE if the client does not belong to this cluster.
   */
  async crash<V>(client: Client<V>): Promise<void> {
    const crash = this.#clients.get(client);
    if (crash === undefined) throw usage("crash: the argument must be a result of this cluster's client()");
    crash.abort();
    for (const [timer, owner] of this.#clock.periodic)
      if (owner instanceof Dispatcher && owner.ports.clock === client.dispatcher.ports.clock)
        this.#clock.periodic.delete(timer);
  }

  /**
   * Makes the cluster unreachable for all clients until `endOutage`. A request fails as soon as nothing advances the
   * clock, with the error that it would have at its timeout. It does nothing during an outage.
   * @throws KeyvalError KV_CLOSED if the cluster is closed.
   * @example
   * ```ts
   * import { testCluster } from 'keyval/testing';
   *
   * await using cluster = await testCluster();
   * const client = await cluster.client();
   * await cluster.startOutage();
   * await client.get('banner').catch((error) => console.log(error.code)); // KV_UNREACHABLE
   * ```
   */
  async startOutage(): Promise<void> {
    if (this.#state === 'closed') throw new KeyvalError('KV_CLOSED', CLOSED_TEXT);
    this.#outage ??= new Outage(this.#clock, () => this.#dispatchers());
    runWithoutContext(() => {
      for (const channel of this.#channels) channel.destroy();
    });
    this.#channels.clear();
    await new Promise<void>(this.#clock.createTimers().atTurnEnd);
  }

  /**
   * Reconnects all clients, and then advances the clock by 2 s, in which their long-running calls resume. It does
   * nothing if there is no outage.
   * @throws KeyvalError KV_CLOSED if the cluster is closed.
   * @example
   * ```ts
   * import { testCluster } from 'keyval/testing';
   *
   * await using cluster = await testCluster();
   * await cluster.startOutage();
   * await cluster.advance(60_000); // All locks are lost.
   * await cluster.endOutage();
   * ```
   */
  async endOutage(): Promise<void> {
    if (this.#state === 'closed') throw new KeyvalError('KV_CLOSED', CLOSED_TEXT);
    const outage = this.#outage;
    if (outage === null) return;
    this.#outage = null;
    outage.end();
    await this.#clock.advance(RECOVERY_MS);
  }

  /** Closes all clients. */
  async close(): Promise<void> {
    if (this.#state === 'open') this.#state = 'closing';
    // The second call signals the jobs immediately.
    await Promise.all([...this.#clients.keys()].flatMap((client) => [client.close(), client.close()]));
    this.#state = 'closed';
  }

  /** Calls `close` at the end of an `await using` block. */
  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  /** Lets the clock run during an outage for the calls that wait for a timer instead of a request. */
  #wrapTimedCalls<V>(client: Client<V>, startOffline: boolean, crash: AbortSignal): void {
    const run = <T>(call: Promise<T>): Promise<T> => this.#outage?.runClockFor(call, crash) ?? call;
    // With `startOffline`, a stream waits until the outage ends.
    const open = <T>(call: Promise<T>): Promise<T> => (startOffline ? call : run(call));
    for (const view of [client, client.namespaceHost.bytes]) {
      wrapResult(view, 'subscribe', open);
      wrapResult(view, 'mirrorOf', async (call) => wrapResult(await open(call), 'sync', run));
    }
  }

  /** Returns the dispatchers of all sessions that have neither ended nor crashed. */
  #dispatchers(): Dispatcher[] {
    return [...this.#clock.periodic.values()].filter((owner) => owner instanceof Dispatcher);
  }

  #createPorts(crash?: AbortSignal): ClientPorts {
    const timers = this.#clock.createTimers(crash);
    const connect = async (handlerOf: (channel: Channel) => ChannelHandler): Promise<Channel> => {
      await new Promise<void>(timers.soon);
      if (this.#outage !== null) throw new Error('the test cluster has an outage; end it with cluster.endOutage()');
      const channel = connectInMemory(ADDRESS, (far) => this.#node.accept(far), handlerOf);
      this.#channels.add(channel);
      if (crash) onAbort(crash, () => channel.destroy());
      return channel;
    };
    return {
      timers,
      clock: { monotonicMs: () => this.#clock.read(), unixMs: () => this.now },
      random: this.#random,
      crypto: simCrypto,
      turn: new Turn(timers.soon),
      transport: { connect: (_address, handlerOf) => connect(handlerOf) },
    };
  }

  /** Moves the clock, and leaves the node and the sessions as the skipped renewals and polls would have. */
  #jump(limitMs: number, targetMs: number): void {
    const clock = this.#clock;
    const { context } = this.#node;
    const dispatchers = this.#dispatchers();
    const stepMs = this.#outage?.stepMs(limitMs, targetMs) ?? limitMs - clock.nowMs;
    const gapMs = Math.max(1, Math.min(stepMs, this.#idleMs(this.#outage === null ? dispatchers : [])));
    clock.nowMs += gapMs;
    context.touch();
    for (const { session } of dispatchers) session.pauses.ignoreGap();
    if (this.#outage === null) this.#renew(dispatchers, gapMs, targetMs);
    // The node ticks after every jump, so that its deadlines are exact.
    for (const [timer, owner] of clock.periodic) if (owner instanceof Ticker) timer.atMs = clock.nowMs;
  }

  /** Has the effect of the renewals and polls that a jump of `gapMs` has skipped. */
  #renew(dispatchers: readonly Dispatcher[], gapMs: number, targetMs: number): void {
    const clock = this.#clock;
    const { context } = this.#node;
    for (const { session, links } of dispatchers) {
      for (const link of links) for (const sent of link.pending) if (sent.opcode === POLL) sent.deadlineMs += gapMs;
      for (const partition of session.attached()) {
        if (!context.primaries[partition]?.sessions.renew(session.id)) continue;
        session.at(partition).renewed(targetMs + session.leaseMs);
        session.confirm(partition, clock.nowMs, clock.nowMs);
      }
    }
    for (const feeds of context.primaries.flatMap((primary) => primary?.state.feeds ?? []))
      for (let index = 0; index < feeds.capacity; index += 1) {
        const feed = feeds.at(index);
        if (feed !== null) feed.usedAtSeconds += Math.floor(gapMs / 1000);
      }
  }

  /** Returns for how long the node needs no tick. */
  #idleMs(dispatchers: readonly Dispatcher[]): number {
    const { nowMs } = this.#clock;
    let deadSessions = -dispatchers.flatMap(({ session }) => session.attached()).length;
    let lockPositions = 0;
    let dueMs = Number.POSITIVE_INFINITY;
    for (const { state, locks, applied } of this.#node.context.primaries.filter((primary) => primary !== null)) {
      const { requests, waiting } = state.locks;
      deadSessions += state.attachments.size;
      dueMs = Math.min(dueMs, state.keys.earliestDeadlineMs());
      for (const request of requests.abandoned) dueMs = Math.min(dueMs, requests.untilMs(request));
      if (waiting === 0) continue;
      lockPositions += applied;
      dueMs = Math.min(dueMs, locks.waits.earliestDeadlineMs);
    }
    // A change near a waiting request may have completed a deadlock.
    if (lockPositions > 0 && lockPositions !== this.#lockPositions)
      this.#busyUntilMs = nowMs + SETTINGS.deadlockAfterMs + SETTINGS.deadlockPeriodMs;
    this.#lockPositions = lockPositions;
    return deadSessions > 0 || nowMs < this.#busyUntilMs ? Math.min(HEARTBEAT_MS, dueMs - this.now) : dueMs - this.now;
  }
}
