/**
 * Checks waves (R32, R33). In each round, a writer sends a wave that sets a *chain* of keys in different partitions to
 * the round's number, between random calls on other keys.
 *
 * - The results of the calls must equal those of running them one by one, also if they are repeated.
 * - A reader that goes backwards through the chain must not find a new key before an old one, unless the partitions
 *   have failed over separately or repeatedly, which can lose the write of the old one.
 *
 * Some writes of the chain are transactions whose check may fail, and are then repeated. The run also delays the commits of single partitions, and makes primaries reject single steps.
 */
import type { Client } from '../../../src/client/client.ts';
import { isUnavailable } from '../../../src/client/requests/error-classification.ts';
import { KeyvalError } from '../../../src/errors.ts';
import type { Node } from '../../../src/node/node.ts';
import type { PartitionPrimary } from '../../../src/node/partition/partition-primary.ts';
import type { Seat } from '../../../src/testing/cluster/sim-cluster.ts';
import { chance, pick, spread } from '../../../src/testing/cluster/swarm.ts';
import { newestMapOf } from '../../../src/testing/observers/newest-state.ts';
import { SideClient } from '../combined/side-client.ts';
import { RunPart } from './run-part.ts';

const CHAIN_LENGTH = 5;
const THINK_MS = { least: 2, most: 600 } as const;
/** A primary declines to log the read of a value of this size (R30). */
const DECLINED_BYTES = 17_000;
const TTL_MS = 86_400_000;

type Model = Map<string, string>;

interface Call {
  readonly name: string;
  readonly key: string;
  start(client: Client): Promise<unknown>;
  /** Applies the call to the expected keys, and returns the result that the client must get. */
  apply(model: Model): unknown;
  /** The call that replaces this one if it meets a conflict. */
  readonly fallback?: Call;
}

/** A partition's oldest primary at the start of a round. */
interface Origin {
  readonly seat: Seat;
  readonly epoch: number;
  readonly isr: readonly number[];
}

const ignore = (): null => null;

function get(key: string): Call {
  return { name: 'get', key, start: (kv) => kv.get(key), apply: (model) => model.get(key) ?? null };
}

function put(key: string, value: string): Call {
  return {
    name: 'put',
    key,
    start: (kv) => kv.put(key, value).then(ignore),
    apply: (model) => model.set(key, value) && null,
  };
}

/** Returns a put that is first tried as a transaction, which requires `checked` to have a value that it may have lost. */
function putIfUnchanged(key: string, value: string, checked: string, model: Model): Call {
  const expected = model.get(checked);
  const check = expected === undefined ? { check: checked, revision: 0n } : { check: checked, value: expected };
  const fallback = put(key, value);
  return { ...fallback, name: 'atomic', start: (kv) => kv.atomic([check, { put: key, value }]).then(ignore), fallback };
}

function callsOn(key: string, value: string): Call[] {
  const increment = (model: Model): string => model.set(key, `${Number(model.get(key) ?? 0) + 1}`).get(key) as string;
  const create = (model: Model): boolean => !model.has(key) && model.set(key, value).has(key);
  return [
    get(key),
    get(key),
    put(key, value),
    { name: 'incr', key, start: (kv) => kv.incr(key).then(String), apply: increment },
    { name: 'delete', key, start: (kv) => kv.delete(key), apply: (model) => model.delete(key) },
    { name: 'create', key, start: (kv) => kv.cas(key, 0n, value).then(({ ok }) => ok), apply: create },
    { name: 'expire', key, start: (kv) => kv.expire(key, TTL_MS), apply: (model) => model.has(key) },
  ];
}

function isOutage(result: unknown): boolean {
  return result instanceof KeyvalError && (result.outcome !== 'not-done' || isUnavailable(result));
}

export class WaveRun extends RunPart {
  /** The version of the cluster map that has started each epoch, by `PARTITION EPOCH`. */
  readonly #epochStarts: Map<string, number> = new Map();
  #writer!: SideClient;
  #reader!: SideClient;
  #model: Model = new Map();
  #chain: string[] = [];
  #others: string[] = [];
  #round = 0;

  started({ dataPlane }: Node): void {
    const { clusterMapChanged } = dataPlane;
    dataPlane.clusterMapChanged = (clusterMap, before): void => {
      for (const [id, { epoch }] of clusterMap.partitions.entries())
        if (!this.#epochStarts.has(`${id} ${epoch}`)) this.#epochStarts.set(`${id} ${epoch}`, clusterMap.version);
      clusterMapChanged.call(dataPlane, clusterMap, before);
    };
  }

  /** Call it after the main workload has created its clients, which the faults select by their index. */
  start(): void {
    [this.#writer, this.#reader] = [this.#newGateway(), this.#newGateway()];
    this.#writer.repeat('waves', async () => {
      await this.#runRound();
      await this.#writer.sleep(spread(this.#writer.random, THINK_MS.least, THINK_MS.most));
      return true;
    });
  }

  #newGateway(): SideClient {
    const side = new SideClient(this.load, { name: 'waves (Redis)' });
    side.client.dispatcher.order.isEnabled = false;
    side.client.dispatcher.session.ordersAmbiguousWrites = true;
    return side;
  }

  /** Makes the calls in as many waves as they need. */
  #send(side: SideClient, calls: readonly Call[], logsReads: boolean): Promise<unknown[]> {
    const { client } = side;
    const results: unknown[] = [];
    const make = async (start: Promise<unknown>): Promise<{ value: unknown } | null> => {
      const value = await side.attempt('wave', start);
      return value instanceof KeyvalError && value.code === 'KV_CONFLICT' ? null : { value };
    };
    const { promise, resolve } = Promise.withResolvers<unknown[]>();
    const startWave = (rest: readonly Call[]): void =>
      void client.dispatcher.startWave<{ value: unknown }>({
        calls: rest.map((call) => () => make(call.start(client))),
        timeoutMs: client.timeoutMs,
        logsReads,
        isOutage: ({ value }) => isOutage(value),
        repeat: async (index, followsOutage) => ({
          value: followsOutage
            ? new KeyvalError('KV_NO_QUORUM', 'skipped')
            : await side.attempt('wave', ((rest[index] as Call).fallback as Call).start(client)),
        }),
        onEnded: ({ value }) => results.push(value) === calls.length && resolve(results),
        onWithdrawn: (index, wasNull) =>
          startWave([(wasNull ? rest[index]?.fallback : rest[index]) as Call, ...rest.slice(index + 1)]),
      });
    startWave(calls);
    return promise;
  }

  async #runRound(): Promise<void> {
    const { random } = this.#writer;
    this.#round += 1;
    if (this.#chain.length === 0 || !this.#hasCurrentKeys) this.#useNewKeys();
    const value = `${this.#round}`;
    const calls = this.#chain.flatMap((key) => [this.#putOfChain(key, value), ...this.#randomCalls(value)]);
    const origins = this.#origins();
    if (chance(random, 0.4)) this.#delayCommits();
    if (chance(random, 0.2)) this.#rejectNextWrite();
    let hasEnded = false;
    const written = this.#send(this.#writer, calls, true).finally(() => {
      hasEnded = true;
    });
    const readings: unknown[][] = [];
    for (let left = 20; left > 0 && !hasEnded; left -= 1) readings.push(await this.#readChain());
    const results = await written;
    if (!this.#hasCurrentKeys) return;
    const isDone = (key: string): boolean => {
      const result = results[calls.findIndex((call) => call.key === key)];
      return !(result instanceof KeyvalError && result.outcome === 'not-done');
    };
    const last = this.#chain.at(-1) as string;
    if (this.#chain.some((key) => this.#mayHaveLost(key, last, origins))) this.counters.count('splitWaves');
    for (const reading of readings) this.#checkChain(reading, isDone, origins);
    this.#checkResults(calls, results);
  }

  get #hasCurrentKeys(): boolean {
    return [...this.#chain, ...this.#others].every((key) => this.load.names.isCurrent(key));
  }

  #useNewKeys(): void {
    const { random } = this.#writer;
    const newKey = (name: string): string =>
      this.#writer.keyIn(random.below(this.cluster.settings.partitions), `wave${this.#round}${name}`);
    this.#chain = Array.from({ length: CHAIN_LENGTH }, (_, index) => newKey(`c${index}`));
    this.#others = ['a', 'b', 'large'].map(newKey);
    this.#model = new Map();
  }

  /** A transaction checks the chain's key, or one in the same partition that the wave may change before it. */
  #putOfChain(key: string, value: string): Call {
    const { random } = this.#writer;
    const { names } = this.load;
    const neighbours = [key, ...this.#others.slice(0, 2)].filter(
      (one) => names.partitionOf(one) === names.partitionOf(key),
    );
    return chance(random, 0.6) ? put(key, value) : putIfUnchanged(key, value, pick(random, neighbours), this.#model);
  }

  #randomCalls(value: string): Call[] {
    const { random } = this.#writer;
    const [a, b, large] = this.#others as [string, string, string];
    const mayBeLarge = this.cluster.settings.memoryBytesMax === 0;
    return Array.from({ length: random.below(3) }, () =>
      mayBeLarge && chance(random, 0.05)
        ? pick(random, [get(large), get(large), put(large, value.padEnd(DECLINED_BYTES))])
        : pick(random, callsOn(pick(random, [a, b]), value)),
    );
  }

  /** Reads the chain from its end, one key at a time or as a wave, and returns the values in the chain's order. */
  async #readChain(): Promise<unknown[]> {
    const side = this.#reader;
    await side.sleep(spread(side.random, 0.05, 30));
    const reads = this.#chain.toReversed().map(get);
    if (chance(side.random, 0.6)) return (await this.#send(side, reads, chance(side.random, 0.25))).reverse();
    const values: unknown[] = [];
    for (const read of reads)
      if (!isOutage(values[0])) values.unshift(await side.attempt('wave', read.start(side.client)));
    return values.length === reads.length ? values : [];
  }

  #checkChain(
    values: readonly unknown[],
    isDone: (key: string) => boolean,
    origins: readonly (Origin | undefined)[],
  ): void {
    const later = this.#chain[values.lastIndexOf(`${this.#round}`)];
    if (later === undefined) return;
    for (const [index, key] of this.#chain.slice(0, this.#chain.indexOf(later)).entries()) {
      const value = values[index];
      if (value === `${this.#round}` || value instanceof KeyvalError || !isDone(key)) continue;
      if (this.#mayHaveLost(key, later, origins)) continue;
      this.world.fail('R33: wave order', `round ${this.#round} has set ${later}, but ${key} is still ${value}`);
    }
    this.counters.count('chainsRead');
  }

  #checkResults(calls: readonly Call[], results: readonly unknown[]): void {
    for (const [index, call] of calls.entries()) {
      const result = results[index];
      // A write with an unknown outcome may still take effect, so the next round needs new keys.
      if (result instanceof KeyvalError && result.outcome !== 'not-done') return void this.#chain.splice(0);
      const expected = result instanceof KeyvalError ? result : call.apply(this.#model);
      if (expected === result) continue;
      const [actual, wanted] = [result, expected].map((one) => `${one}`.trim());
      const text = `step ${index + 1} of ${calls.map(({ name }) => name).join(', ')} on ${call.key}`;
      return this.world.fail('R32: wave results', `${text} returned ${actual} instead of ${wanted}`);
    }
    this.counters.count('wavesChecked');
  }

  #origins(): (Origin | undefined)[] {
    return Array.from({ length: this.cluster.settings.partitions }, (_, id) => {
      const found = this.cluster.seats.flatMap((seat) => {
        const primary = seat.node?.context.primaries[id];
        return primary ? [{ seat, epoch: primary.epoch, isr: seat.node?.clusterMap?.partitions[id]?.isr ?? [] }] : [];
      });
      return found.sort((one, other) => one.epoch - other.epoch)[0];
    });
  }

  /** Returns false if the partition of `key` has kept its primary, or has failed over once together with that of `later`. */
  #mayHaveLost(key: string, later: string, origins: readonly (Origin | undefined)[]): boolean {
    const [own, other] = [key, later].map((name) => {
      const id = this.load.names.partitionOf(name);
      const [origin, entry] = [origins[id], newestMapOf(this.cluster)?.partitions[id]];
      if (origin === undefined || entry === undefined) return null;
      if (entry.epoch === origin.epoch) return 'unchanged';
      if (entry.epoch !== origin.epoch + 1 || !origin.isr.includes(entry.primary)) return null;
      return `${origin.seat.host} ${entry.primary} ${this.#epochStarts.get(`${id} ${entry.epoch}`)}`;
    });
    return own !== 'unchanged' && (own === null || own !== other);
  }

  #randomPrimaries(): PartitionPrimary[] {
    const id = this.load.names.partitionOf(pick(this.#writer.random, this.#chain));
    return this.cluster.seats.flatMap(({ node }) => node?.context.primaries[id] ?? []);
  }

  /** Makes one partition commit later than the others, as when it also waits for a replica that is being added. */
  #delayCommits(): void {
    const forMs = this.cluster.roundTripMs + spread(this.#writer.random, 1, 40);
    for (const primary of this.#randomPrimaries()) {
      if (Object.hasOwn(primary.primary, 'advance')) continue;
      const { process } = this.cluster.seats.find(
        ({ node }) => node?.context.primaries[primary.id] === primary,
      ) as Seat;
      primary.primary.advance = (): boolean => false;
      process?.timers.after(forMs, () => {
        Reflect.deleteProperty(primary.primary, 'advance');
        if (!primary.ended) primary.changed();
      });
    }
  }

  #rejectNextWrite(): void {
    for (const primary of this.#randomPrimaries()) {
      const { write } = primary;
      primary.write = (kind, to, ...rest): boolean => {
        if (to.name !== 'waves (Redis)') return write.call(primary, kind, to, ...rest);
        primary.write = write;
        return primary.rejectAsUnavailable(to, rest[0]);
      };
    }
  }
}
