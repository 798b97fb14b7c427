/**
 * Checks that a client's operations on a key take effect in the order of the calls (R29). The client pipelines several
 * operations on keys that no other client writes. The results must equal those of running them one by one.
 */
import type { Client } from '../../../src/client/client.ts';
import { KeyvalError } from '../../../src/errors.ts';
import { chance, pick, spread } from '../../../src/testing/cluster/swarm.ts';
import type { SideClient } from '../combined/side-client.ts';
import { formatValue, type Ledger, type PartitionLedger } from './ledger.ts';

const THINK_MS = { least: 5, most: 1500 } as const;
const CALLS_MAX = 10;
/** A value of this size is too large for one frame, so the client uploads it in chunks. */
const LARGE_BYTES = 66_000;

type Model = Map<string, string>;

interface Call {
  readonly name: string;
  start(client: Client): Promise<unknown>;
  /**
   * Applies the call to `model`, a Map of the expected keys and values, and returns the result that the client must
   * get.
   */
  apply(model: Model): unknown;
}

const ignore = (): null => null;

/**
 * Returns a list of client calls, such as get, put and delete, on the keys `a` and `b`. The simulated client picks
 * calls from this list at random and pipelines them, to test that they take effect in order.
 */
function callsWith(a: string, b: string, value: string): Call[] {
  const read = (model: Model, key: string): string | null => model.get(key) ?? null;
  const put = (model: Model, key: string): null => {
    model.set(key, value);
    return null;
  };
  const increment = (model: Model): bigint => BigInt(model.set(a, String(Number(read(model, a)) + 1)).get(a) as string);
  return [
    { name: 'get', start: (kv) => kv.get(a), apply: (model) => read(model, a) },
    { name: 'cached get', start: (kv) => kv.get(a, { reads: 'cached' }), apply: (model) => read(model, a) },
    { name: 'put', start: (kv) => kv.put(a, value).then(ignore), apply: (model) => put(model, a) },
    { name: 'incr', start: (kv) => kv.incr(a), apply: increment },
    { name: 'delete', start: (kv) => kv.delete(a), apply: (model) => model.delete(a) },
    {
      name: 'cas',
      start: (kv) => kv.cas(a, 0n, value).then(({ ok }) => ok),
      apply: (model) => !model.has(a) && put(model, a) === null,
    },
    {
      name: 'getAndDelete',
      start: (kv) => kv.getAndDelete(a),
      apply: (model) => [read(model, a), model.delete(a)][0],
    },
    {
      name: 'atomic write',
      start: (kv) => kv.atomic([{ incr: a }, { put: b, value }]).then(({ sum }) => sum),
      apply: (model) => put(model, b) ?? increment(model),
    },
    {
      name: 'atomic read and write',
      start: (kv) => kv.atomic([{ get: a }, { put: b, value }]).then(({ values }) => values),
      apply: (model) => put(model, b) ?? [read(model, a)],
    },
    {
      name: 'atomic read',
      start: (kv) => kv.atomic([{ get: a }, { get: b }]).then(({ values }) => values),
      apply: (model) => [read(model, a), read(model, b)],
    },
  ];
}

export class CallOrderCheck {
  readonly #side: SideClient;
  readonly #partition: PartitionLedger;
  /**
   * The value that each test key should have after the calls so far. If a fault makes these values uncertain, the
   * simulated client continues with new keys.
   */
  #model: Model = new Map();
  #keys: readonly [string, string] = ['', ''];
  #restarts = -1;
  #count = 0;

  constructor(side: SideClient, ledger: Ledger) {
    this.#side = side;
    this.#partition = pick(side.random, ledger.partitions);
  }

  start(): void {
    const side = this.#side;
    side.repeat('call order', async () => {
      await this.#runBurst();
      await side.sleep(spread(side.random, THINK_MS.least, THINK_MS.most));
      return true;
    });
  }

  async #runBurst(): Promise<void> {
    const side = this.#side;
    const { random, client, load } = side;
    if (this.#restarts !== this.#partition.restarts) this.#useNewKeys();
    const hasLarge = load.cluster.settings.memoryBytesMax === 0 && chance(random, 0.02);
    const calls = Array.from({ length: 2 + random.below(CALLS_MAX - 1) }, () => this.#newCall(hasLarge));
    if (chance(random, 0.3)) this.#rejectNextWrite();
    const pending: Promise<unknown>[] = [];
    for (const call of calls) {
      pending.push(side.attempt('ordered', call.start(client)));
      if (chance(random, 0.2)) await side.sleep(spread(random, 0.1, 50));
    }
    const results = await Promise.all(pending);
    // A write with an unknown outcome may still take effect at any time, which makes the keys' values unpredictable.
    // Setting `#restarts` to -1 makes the next sequence of calls use new keys.
    if (results.some((result) => result instanceof KeyvalError && result.outcome !== 'not-done')) this.#restarts = -1;
    const isKnown = this.#restarts === this.#partition.restarts;
    // Transactions cannot read large values, so after writing one, make the next sequence of calls use new keys.
    if (hasLarge) this.#restarts = -1;
    if (!isKnown) return;
    for (const [index, call] of calls.entries()) {
      if (results[index] instanceof KeyvalError) continue;
      const [expected, actual] = [call.apply(this.#model), results[index]].map(describe);
      if (expected === actual) continue;
      const text = `call ${index + 1} of ${calls.map(({ name }) => name).join(', ')} returned ${actual} instead of ${expected}`;
      return load.cluster.world.fail('R29: call order', `${side.name}, ${this.#keys[0]}: ${text}`);
    }
    load.counters.count('orderedBursts');
  }

  /**
   * Makes the primary reject the next write with a retryable error, to test that the retry preserves the call order.
   */
  #rejectNextWrite(): void {
    const { cluster, counters } = this.#side.load;
    for (const { node } of cluster.seats) {
      const primary = node?.context.primaries[this.#partition.id];
      if (!primary) continue;
      const { write } = primary;
      primary.write = (_kind, to, messageId): boolean => {
        primary.write = write;
        counters.count('rejectedForOrder');
        return primary.rejectAsUnavailable(to, messageId);
      };
    }
  }

  #useNewKeys(): void {
    this.#count += 1;
    const prefix = this.#side.keyIn(this.#partition.id, `order${this.#count}`);
    this.#keys = [`${prefix}a`, `${prefix}b`];
    this.#model = new Map();
    this.#restarts = this.#partition.restarts;
  }

  #newCall(mayBeLarge: boolean): Call {
    const { random } = this.#side;
    this.#count += 1;
    const [a, b] = chance(random, 0.75) ? this.#keys : [this.#keys[1], this.#keys[0]];
    const value = String(this.#count * 1000);
    if (!mayBeLarge) return pick(random, callsWith(a, b, value));
    const calls = callsWith(a, b, value.padEnd(pick(random, [0, LARGE_BYTES]), 'x'));
    const getAndPut = calls.filter(({ name }) => name === 'get' || name === 'put');
    return pick(random, getAndPut);
  }
}

function describe(result: unknown): string {
  return typeof result === 'bigint' ? String(result) : formatValue(result);
}
