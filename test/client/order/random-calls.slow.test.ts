/** Random bursts of calls, with aborts, short timeouts and faults, must end and agree with a sequential model (R29). */
import { isDeepStrictEqual } from 'node:util';
import type { ExecutionContext } from 'ava';
import type { Client } from '../../../src/client/client.ts';
import type { ConnectOptions } from '../../../src/client/input/options.ts';
import type { RequestOptions } from '../../../src/client/input/request-options.ts';
import type { Lock } from '../../../src/client/locks/lock.ts';
import { KeyvalError } from '../../../src/errors.ts';
import { chance, pick } from '../../../src/testing/cluster/swarm.ts';
import { LOCAL_THROUGH, type StoredCluster, scenario } from '../../node/support/stored-cluster.ts';

/** Set ORDER_SEEDS for a longer search. */
const SEEDS = Number(process.env.ORDER_SEEDS ?? 6);
const BURSTS = 12;
const CLIENT_OPTIONS: ConnectOptions[] = [
  {},
  { failFast: true },
  { nearCache: {}, reads: 'cached' },
  { reads: 'strict' },
];

const FAULTS = ['none', 'isolation', 'store', 'reset', 'silence', 'kill', 'pause'] as const;
/** Half of the bursts make only these calls, which are all pipelined. */
const PIPELINED =
  /^(get|get bytes|put|put 20000|incr|delete|fenced put|fenced incr|atomic (read|write|check|pair)|transaction read)$/;

type Fault = (typeof FAULTS)[number];
type Model = Map<string, string>;
type Call = readonly [name: string, start: () => Promise<unknown>, apply: (model: Model) => unknown];
type Random = Parameters<typeof chance>[0];

const ignore = (): null => null;
const falseIfConflict = (error: KeyvalError): unknown => error.code !== 'KV_CONFLICT' && error;

/** Returns the calls that a burst can make. The schema of the namespace awaits `wait`. */
function callsOf(
  kv: Client,
  keys: string[],
  value: string,
  options: RequestOptions,
  wait: () => Promise<void>,
  fence: Lock | null,
): Call[] {
  const fenced = { ...options, ...(fence && { fence }) };
  const [a, b] = keys as [string, string];
  const validate = (given: unknown): Promise<{ value: string }> => wait().then(() => ({ value: String(given) }));
  const slow = kv.namespace('{t}', { schema: { '~standard': { version: 1, vendor: 'test', validate } } });
  const [shortA, shortB] = [a.slice(3), b.slice(3)];
  const read = (model: Model, key = a): string | null => model.get(key) ?? null;
  const put = (model: Model, key = a): null => {
    model.set(key, value);
    return null;
  };
  const take = (model: Model): unknown => [read(model), model.delete(a)][0];
  const incr = (model: Model): bigint => BigInt(model.set(a, String(Number(read(model)) + 1)).get(a) as string);
  const copy = (model: Model): unknown => put(model, b) ?? [read(model)];
  const values = (result: { values: unknown[] }): unknown[] => result.values;
  return [
    ['get', () => kv.get(a, options), read],
    ['get bytes', () => kv.get(Buffer.from(a), options), read],
    ['put', () => kv.put(a, value, options).then(ignore), put],
    // The padding makes a primary decline to log the reads of the value, or makes the client upload it.
    ...[20_000, 70_000].map((bytes): Call => {
      const long = value.padEnd(bytes, 'x');
      return [`put ${bytes}`, () => kv.put(a, long, fenced).then(ignore), (model) => model.set(a, long) && null];
    }),
    ['fenced put', () => kv.put(a, value, fenced).then(ignore), put],
    ['fenced getAndDelete', () => kv.getAndDelete(a, fenced), take],
    ['fenced copy', () => kv.atomic([{ get: a }, { put: b, value }], fenced).then(values), copy],
    ['fenced incr', () => kv.incr(a, 1, fenced), incr],
    ['deletePrefix', () => kv.deletePrefix(a.slice(0, -1), options).then(ignore), (model) => model.clear() ?? null],
    [
      'transaction write',
      () => kv.transaction(async (tx) => [await tx.get(a), tx.put(b, value)].slice(0, 1), options),
      copy,
    ],
    ['incr', () => kv.incr(a, 1, options), incr],
    ['delete', () => kv.delete(a, options), (model) => model.delete(a)],
    ['touch', () => kv.touch(a, options), (model) => model.has(a)],
    ['cas', () => kv.cas(a, 0n, value, options).then(({ ok }) => ok), (model) => !model.has(a) && !put(model)],
    ['getAndDelete', () => kv.getAndDelete(a, options), take],
    ['atomic copy', () => kv.atomic([{ get: a }, { put: b, value }], options).then(values), copy],
    [
      'atomic write',
      () => kv.atomic([{ incr: a }, { put: b, value }, { publish: '{t}', value }], options).then(({ sum }) => sum),
      (model) => put(model, b) ?? incr(model),
    ],
    [
      'atomic read',
      () => kv.atomic([{ get: a }, { get: b }], options).then(values),
      (model) => [read(model), read(model, b)],
    ],
    [
      'atomic check',
      () =>
        kv
          .atomic(
            [
              { check: a, exists: true },
              { put: b, value },
            ],
            options,
          )
          .then(() => true, falseIfConflict),
      (model) => model.has(a) && !put(model, b),
    ],
    [
      'atomic pair',
      () => kv.atomic([{ delete: a }, { put: b, value }], fenced).then(ignore),
      (model) => [take(model), put(model, b)][1],
    ],
    ['transaction read', () => kv.transaction((tx) => tx.get(a), options), read],
    ['validated put', () => slow.put(shortA, value, options).then(ignore), put],
    ['validated getAndDelete', () => slow.getAndDelete(shortA, options), take],
    ['validated copy', () => slow.atomic([{ get: shortA }, { put: shortB, value }], options).then(values), copy],
  ];
}

/** Starts a fault, and returns the function that ends it. */
function startFault(c: StoredCluster, random: Random, host: string, fault: Fault): () => void {
  const { primary } = c;
  const faults: Record<Fault, () => () => void> = {
    none: () => ignore,
    isolation: () => c.cutOff(primary),
    store: () => c.suffer(pick(random, ['down', 'stalled', 'slow'] as const)),
    reset: () => {
      c.sim.network.reset(host, primary.host);
      return ignore;
    },
    silence: () => {
      c.sim.network.cut(primary.host, host);
      return () => c.sim.network.heal(primary.host, host);
    },
    kill: () => {
      c.kill([primary]);
      return () => c.boot([primary]);
    },
    pause: () => {
      const { process } = c.sim.clients.find((one) => one.process.host === host) ?? {};
      process?.pause();
      return () => process?.resume(chance(random, 0.5));
    },
  };
  return faults[fault]();
}

interface Started {
  readonly call: Call;
  readonly result: Promise<unknown>;
}

/** Makes 40 random calls. Some of those before the release of `lock` are fenced. */
async function startCalls(
  c: StoredCluster,
  random: Random,
  kv: Client,
  keys: string[],
  lock: Lock,
): Promise<Started[]> {
  const wait = (): Promise<void> => c.sleep(random.below(4));
  const [isPipelined, releaseAt] = [chance(random, 0.5), 1 + random.below(40)];
  const started: Started[] = [];
  for (let count = 1; count <= 40; count += 1) {
    const aborter = new AbortController();
    if (chance(random, 0.04)) void c.sleep(random.below(10)).then(() => aborter.abort());
    const options = { signal: aborter.signal, ...(chance(random, 0.05) && { timeoutMs: 100 }) };
    const first = random.below(3);
    const used = [first, first + 1 + random.below(2)].map((at) => keys[at % 3] as string);
    const calls = callsOf(kv, used, String(count * 1000), options, wait, count <= releaseAt ? lock : null);
    const [name, start, apply] = pick(random, isPipelined ? calls.filter(([one]) => PIPELINED.test(one)) : calls);
    const result = start().catch((error) => error);
    started.push({ call: [`${name} ${used}`, start, apply], result });
    // A transaction's writes take their position only when its callback has returned.
    if (name === 'transaction write') await result;
    if (count === releaseAt) lock.release().catch(ignore);
    if (chance(random, 0.15)) await wait();
  }
  return started;
}

/** Compares the results with the model. Returns its final state, or null if a call has an unknown outcome. */
function replay(t: ExecutionContext, started: Started[], results: unknown[], history: string): Model | null {
  const model: Model = new Map();
  for (const [index, { call }] of started.entries()) {
    const result = results[index];
    if (!(result instanceof KeyvalError))
      t.true(isDeepStrictEqual(result, call[2](model)), `call ${index} of ${history}`);
    // A deletePrefix that fails may have deleted some keys.
    else if (result.outcome !== 'not-done' || call[0].startsWith('deletePrefix')) return null;
  }
  return model;
}

for (let seed = 1; seed <= SEEDS; seed += 1) {
  const setup = { seed, viaBalancer: seed % 5 === 0, ...(seed % 3 === 0 && { store: LOCAL_THROUGH }) };
  scenario(`random calls take effect in order despite aborts and faults (seed ${seed})`, setup, async (t, c) => {
    const random = c.sim.world.random('calls');
    const connect = () => c.sim.addClient({ leaseMs: 2000, ...CLIENT_OPTIONS[seed % CLIENT_OPTIONS.length] });
    let { client, process } = connect();
    for (let burst = 0; burst < BURSTS; burst += 1) {
      const keys = ['a', 'b', 'c'].map((name) => `{t}${burst}/${name}`);
      const lock = await client.lock(`{t}lock${burst}`, { fetch: false });
      lock.on('lost', ignore);
      const [fault, faultMs] = [pick(random, FAULTS), pick(random, [20, 300, 1500, 4000, 8000])];
      const faultEnded = c.sleep(random.below(20)).then(async () => {
        const end = startFault(c, random, process.host, fault);
        await c.sleep(faultMs);
        end();
      });
      const started = await startCalls(c, random, client, keys, lock);
      const closing = chance(random, 0.25) ? client.close() : null;
      const results = await Promise.all(started.map(({ result }) => result));
      await Promise.all([faultEnded, closing]);
      const lines = started.map(({ call }, index) => `${index} ${call[0]}: ${String(results[index]).slice(0, 100)}`);
      const history = [`a burst with ${fault} for ${faultMs} ms`, ...lines].join('\n');
      const model = replay(t, started, results, history);
      // A longer fault can end the lease, the wait of a release or the timeout of close().
      if (fault === 'none' || fault === 'reset' || (faultMs === 20 && (fault === 'silence' || fault === 'pause'))) {
        const errors = results.filter((result) => result instanceof KeyvalError);
        t.false(
          errors.some(({ code, message }) => code === 'KV_FENCED' || /closed/.test(message)),
          history,
        );
      }
      const { order } = client.dispatcher;
      t.false(keys.some((key) => order.hasWrite(key)));
      await c.served();
      await c.sleep(3000);
      if (setup.store) await c.stored();
      t.is(order.allUnblocked(), null);
      if (closing !== null) ({ client, process } = connect());
      const expected = keys.map((key) => model?.get(key) ?? null);
      if (model !== null) t.true(isDeepStrictEqual(await c.client.getMany(keys), expected), `the end of ${history}`);
    }
  });
}
