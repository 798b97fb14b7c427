/** Random bursts of calls, with aborts, short timeouts and faults, must end and agree with a sequential model (R29). */
import type { Client } from '../../../src/client/client.ts';
import type { ConnectOptions } from '../../../src/client/input/options.ts';
import type { RequestOptions } from '../../../src/client/input/request-options.ts';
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

type Model = Map<string, string>;
type Call = readonly [name: string, start: () => Promise<unknown>, apply: (model: Model) => unknown];
type Random = Parameters<typeof chance>[0];

const ignore = (): null => null;

/** Returns the calls that a burst can make. The schema of the namespace awaits `wait`. */
function callsOf(
  kv: Client,
  keys: string[],
  value: string,
  options: RequestOptions,
  wait: () => Promise<void>,
): Call[] {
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
    ['transaction read', () => kv.transaction((tx) => tx.get(a), options), read],
    ['validated put', () => slow.put(shortA, value, options).then(ignore), put],
    ['validated getAndDelete', () => slow.getAndDelete(shortA, options), take],
    ['validated copy', () => slow.atomic([{ get: shortA }, { put: shortB, value }], options).then(values), copy],
  ];
}

/** Starts a fault, and returns the function that ends it. */
function startFault(c: StoredCluster, random: Random, host: string): () => void {
  const { primary } = c;
  const faults: (() => () => void)[] = [
    () => ignore,
    () => c.cutOff(primary),
    () => c.suffer(pick(random, ['down', 'stalled', 'slow'] as const)),
    () => {
      c.sim.network.reset(host, primary.host);
      return ignore;
    },
    () => {
      c.sim.network.cut(primary.host, host);
      return () => c.sim.network.heal(primary.host, host);
    },
    () => {
      c.kill([primary]);
      return () => c.boot([primary]);
    },
    () => {
      const { process } = c.sim.clients.find((one) => one.process.host === host) ?? {};
      process?.pause();
      return () => process?.resume(chance(random, 0.5));
    },
  ];
  return pick(random, faults)();
}

for (let seed = 1; seed <= SEEDS; seed += 1) {
  const setup = { seed, viaBalancer: seed % 5 === 0, ...(seed % 3 === 0 && { store: LOCAL_THROUGH }) };
  scenario(`random calls take effect in order despite aborts and faults (seed ${seed})`, setup, async (t, c) => {
    const random = c.sim.world.random('calls');
    const { client, process } = c.sim.addClient({ leaseMs: 2000, ...CLIENT_OPTIONS[seed % CLIENT_OPTIONS.length] });
    const wait = (): Promise<void> => c.sleep(random.below(4));
    for (let burst = 0; burst < BURSTS; burst += 1) {
      const keys = ['a', 'b', 'c'].map((name) => `{t}${burst}${name}`);
      const faultEnded = c.sleep(random.below(20)).then(async () => {
        const end = startFault(c, random, process.host);
        await c.sleep(pick(random, [20, 300, 1500, 4000, 8000]));
        end();
      });
      const started: { call: Call; result: Promise<unknown> }[] = [];
      for (let count = 1; count <= 40; count += 1) {
        const aborter = new AbortController();
        if (chance(random, 0.04)) void c.sleep(random.below(10)).then(() => aborter.abort());
        const options = { signal: aborter.signal, ...(chance(random, 0.05) && { timeoutMs: 100 }) };
        const first = random.below(3);
        const used = [first, first + 1 + random.below(2)].map((at) => keys[at % 3] as string);
        const call = pick(random, callsOf(client, used, String(count * 1000), options, wait));
        started.push({ call: [`${call[0]} ${used}`, call[1], call[2]], result: call[1]().catch((error) => error) });
        if (chance(random, 0.15)) await wait();
      }
      const results = await Promise.all(started.map(({ result }) => result));
      await faultEnded;
      const model: Model = new Map();
      const history = started.map(({ call }, index) => `${call[0]}: ${String(results[index]).slice(0, 60)}`).join('\n');
      for (const [index, { call }] of started.entries()) {
        const result = results[index];
        if (!(result instanceof KeyvalError)) t.deepEqual(result, call[2](model), `call ${index} of\n${history}`);
        else if (result.outcome !== 'not-done') break;
      }
      const { order } = client.dispatcher;
      t.is(order.allUnblocked(), null);
      t.false(keys.some((key) => order.hasWrite(key)));
      await c.served();
      await c.sleep(3000);
    }
  });
}
