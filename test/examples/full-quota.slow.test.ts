/** Runs the guide's examples for webhooks and tokens at a full quota, on a simulated cluster. */
import type { Client } from '../../src/index.ts';
import { cacheWith, flood, MIB } from '../node/eviction/support.ts';
import { fillQuota, OVER_QUOTA } from '../node/policies/support.ts';
import { type StoredCluster, scenario } from '../node/support/stored-cluster.ts';
import { load } from './support/guide-functions.ts';

const OLD_TOKENS = JSON.stringify({ access: 'a1', refresh: 'r1', expiresAt: 0 });
/** The new tokens are almost as much longer as the example allows. */
const NEW_TOKENS = { access: 'a'.repeat(4000), refresh: 'r2', expiresAt: Number.MAX_SAFE_INTEGER };

interface Example {
  readonly name: string;
  readonly prefix: string;
  prepare(kv: Client, id: string): Promise<unknown>;
  run(c: StoredCluster, id: string, step: () => Promise<unknown>): Promise<unknown>;
  isRecorded(kv: Client, id: string): Promise<boolean>;
}

/** An example sleeps only after its final write has failed. */
const sleep = (): Promise<never> => Promise.reject(new Error('the result of the step was rejected'));

const EXAMPLES: readonly Example[] = [
  {
    name: 'webhook',
    prefix: 'webhooks/',
    prepare: async () => undefined,
    run: (c, id, shipOrder) => load('idempotency.md', 'handleWebhook', c.client, { shipOrder, sleep })({ id }),
    isRecorded: async (kv, id) => (await kv.get(`webhooks/${id}/.keep`)) === 'done',
  },
  {
    name: 'token',
    prefix: 'oauth/',
    prepare: (kv, id) => kv.put(`oauth/${id}`, OLD_TOKENS),
    run(c, id, step) {
      const requestTokens = (): Promise<object> => step().then(() => NEW_TOKENS);
      return load('locks.md', 'getAccessToken', c.client, { requestTokens, sleep })(id);
    },
    isRecorded: async (kv, id) => (await kv.get(`oauth/${id}`)) === JSON.stringify(NEW_TOKENS),
  },
];

for (const [eviction, setup] of [
  ['off', {}],
  ['lru', { ...cacheWith('lru'), memoryBytesMax: 16 * MIB, isObserved: false }],
] as const) {
  for (const { name, prefix, prepare, run, isRecorded } of EXAMPLES) {
    const subject = `eviction=${eviction}: the ${name} example`;

    scenario(`${subject} starts no work or records it, however little of its quota is free`, setup, async (t, c) => {
      const kv = c.client;
      await kv.admin().setPolicy(prefix, { quotaBytes: MIB });
      const outcomes = new Set<number>();
      for (const freeBytes of [0, 40, 90, 100, 2000, 4100, 4200]) {
        const id = `id-${freeBytes}`;
        await kv.deletePrefix(prefix);
        await prepare(kv, id);
        await kv.put(`${prefix}spare`, 'x'.repeat(freeBytes));
        await fillQuota(c, prefix);
        await kv.put(`${prefix}spare`, '');
        let steps = 0;
        for (let delivery = 0; delivery < 3; delivery += 1) {
          const running = run(c, id, async () => (steps += 1));
          await running.catch(() => t.throwsAsync(running, OVER_QUOTA));
        }
        t.is(steps, Number(await isRecorded(kv, id)), `${freeBytes} bytes are free`);
        outcomes.add(steps);
      }
      t.deepEqual([...outcomes], [0, 1]);
    });

    scenario(`${subject} records its work if the quota fills or is lowered meanwhile`, setup, async (t, c) => {
      const kv = c.client;
      await kv.admin().setPolicy(prefix, { quotaBytes: 2 * MIB });
      await prepare(kv, 'id');
      await run(c, 'id', async () => {
        if (eviction !== 'off') await flood(c, 4 * MIB, { prefix: `${prefix}cache/` });
        await fillQuota(c, prefix);
        await kv.admin().setPolicy(prefix, { quotaBytes: MIB }, { force: true });
        await c.sleep(1000);
      });
      await c.sleep(1000);
      t.true(await isRecorded(kv, 'id'));
      await run(c, 'id', async () => t.fail('the step was repeated'));
    });
  }
}

for (const [condition, policy, access] of [
  ['exceed their padding', {}, 'a'.repeat(5000)],
  ['have a history', { history: 3 }, 'a2'],
] as const) {
  scenario(`the token example retains its lock at a full quota if the new tokens ${condition}`, {}, async (t, c) => {
    const kv = c.client;
    await kv.admin().setPolicy('oauth/', { quotaBytes: MIB, ...policy });
    await kv.put('oauth/ada', OLD_TOKENS);
    let steps = 0;
    const requestTokens = async (): Promise<object> => {
      steps += 1;
      await fillQuota(c, 'oauth/');
      return { ...NEW_TOKENS, access };
    };
    const getAccessToken = load('locks.md', 'getAccessToken', kv, { requestTokens, sleep: c.sleep.bind(c) });
    const calls = Promise.all([getAccessToken('ada'), getAccessToken('ada')]);
    await c.sleep(10_000);
    t.true(await c.waits(calls));
    await kv.admin().setPolicy('oauth/', { quotaBytes: 2 * MIB });
    t.deepEqual([await calls, steps], [[access, access], 1]);
  });
}
