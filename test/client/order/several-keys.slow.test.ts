/** Bursts of requests with several keys, and thus several predecessors, must agree with a sequential model (R29, R30). */
import type { ExecutionContext } from 'ava';
import type { Client } from '../../../src/client/client.ts';
import { formatHash } from '../../../src/node/access/hash-text.ts';
import { hashPassword } from '../../../src/protocol/password-proofs.ts';
import type { SimClient } from '../../../src/testing/cluster/sim-cluster.ts';
import { chance, pick } from '../../../src/testing/cluster/swarm.ts';
import { simCrypto } from '../../../src/testing/world/sim-random.ts';
import { handOver, nodeOf } from '../../node/support/coordination.ts';
import { type StoredCluster, scenario } from '../../node/support/stored-cluster.ts';

/** Set ORDER_SEEDS for a longer search. */
const SEEDS = Number(process.env.ORDER_SEEDS ?? 1);
const KEYS = [...'abcdefgh'].map((name) => `own/{t}${name}/.keep`);
const FORBIDDEN_KEY = 'other/{t}';

type Model = Map<string, string>;
type Call = readonly [name: string, start: () => Promise<unknown>, apply: (model: Model) => unknown];

const ignore = (): undefined => undefined;
const shorten = (values: unknown[]): string => values.map((value) => String(value ?? '-').trimEnd()).join();

function callsOf(kv: Client, keys: string[], value: string): Call[] {
  const [first, ...rest] = keys as [string, ...string[]];
  const read = (model: Model, from = keys): string => shorten(from.map((key) => model.get(key)));
  const put = (model: Model): undefined => void model.set(first, value);
  const checks = rest.map((check) => ({ check, exists: true }));
  return [
    ['get', () => kv.get(first).then((got) => shorten([got])), (model) => read(model, [first])],
    ['put', () => kv.put(first, value).then(ignore), put],
    ['delete', () => kv.delete(first), (model) => model.delete(first)],
    ['atomic read', () => kv.atomic(keys.map((get) => ({ get }))).then(({ values }) => shorten(values)), read],
    ['atomic read in a callback', () => kv.transaction((tx) => tx.getMany(keys)).then(shorten), read],
    [
      'atomic write',
      () => kv.atomic(keys.map((key) => ({ put: key, value }))).then(ignore),
      (model) => void keys.map((key) => model.set(key, value)),
    ],
    [
      'atomic check',
      () => kv.atomic([...checks, { put: first, value }]).then(ignore),
      (model) => (rest.every((key) => model.has(key)) ? put(model) : 'KV_CONFLICT'),
    ],
  ];
}

/** Runs bursts of calls, some with a broken connection. `rejection` is the error that the setup can cause. */
async function checkBursts(t: ExecutionContext, c: StoredCluster, from: SimClient, rejection?: string): Promise<void> {
  const { client: kv, process } = from;
  const random = c.sim.world.random(`calls at ${c.sim.world.nowMs}`);
  const model: Model = new Map();
  for (const entry of await Promise.all(KEYS.map(async (key) => [key, await kv.get(key)] as const)))
    if (entry[1] !== null) model.set(entry[0], entry[1]);
  const startCall = async (count: number) => {
    const keys = [...new Set(Array.from({ length: pick(random, [1, 2, 2, 3, 12]) }, () => pick(random, KEYS)))];
    if (rejection === 'KV_FORBIDDEN' && chance(random, 0.15)) keys.splice(random.below(3), 0, FORBIDDEN_KEY);
    const [name, start, apply] = pick(random, callsOf(kv, keys, `${count}`.padEnd(chance(random, 0.05) ? 17_000 : 0)));
    const isForbidden = (name.startsWith('atomic') ? keys : keys.slice(0, 1)).includes(FORBIDDEN_KEY);
    return { name: `${name} ${keys}`, apply, isForbidden, result: await start().catch((error) => error.code) };
  };
  for (let burst = 0; burst < 8; burst += 1) {
    // After a broken connection, a rejected write is ambiguous.
    if (rejection === undefined && burst % 2 === 1)
      void c.sleep(random.below(40) / 10).then(() => c.sim.network.reset(process.host, c.primary.host));
    const started = [];
    for (let count = 0; count < 40; count += 1) {
      started.push(startCall(100 * burst + count));
      if (chance(random, 0.2)) await c.sleep(random.below(10) / 10);
    }
    const calls = (await Promise.all(started)).filter(
      ({ name, result }) => result !== 'KV_OUT_OF_MEMORY' || result !== rejection || /get|read/.test(name),
    );
    t.deepEqual(
      calls.map(({ name, result }) => `${name}: ${result}`),
      calls.map(({ name, apply, isForbidden }) => `${name}: ${isForbidden ? rejection : apply(model)}`),
    );
  }
}

for (let seed = 1; seed <= SEEDS; seed += 1) {
  const title = (condition: string): string => `calls with several keys stay in order ${condition} (seed ${seed})`;

  scenario(title('if some have a forbidden key'), { seed, secret: Buffer.from('secret') }, async (t, c) => {
    const passwordHash = formatHash(await hashPassword(simCrypto, 'password', Buffer.alloc(16, 1)));
    const users = [{ name: 'anna', passwordHash, read: ['own/'], write: ['own/'] }];
    for (const seat of c.seats) nodeOf(seat).context.access.replace({ users });
    await checkBursts(t, c, c.sim.addClient({ user: 'anna', password: 'password' }), 'KV_FORBIDDEN');
  });

  scenario(title('on a full node'), { seed, memoryBytesMax: 2 ** 24 }, async (t, c) => {
    const from = c.sim.addClient();
    for (const key of KEYS) await from.client.put(key, 'first'.padEnd(3000));
    const fill = async (): Promise<void> => {
      for (let count = 0; ; count += 1) await from.client.put(`filler${count}`, 'x'.repeat(30_000));
    };
    await t.throwsAsync(fill, { code: 'KV_OUT_OF_MEMORY' });
    await checkBursts(t, c, from, 'KV_OUT_OF_MEMORY');
  });

  scenario(title('during a rolling restart'), { seed, viaBalancer: seed % 2 === 0 }, async (t, c) => {
    const from = c.sim.addClient();
    for (const seat of c.seats) {
      await checkBursts(t, c, from);
      await Promise.all([checkBursts(t, c, from), c.roll(null, [seat])]);
      await Promise.all([checkBursts(t, c, from), handOver(c, seat)]);
    }
  });
}
