/** Runs the guide's examples for webhooks and tokens at a full quota, on a simulated cluster. */
import { cacheWith, flood, MIB } from '../node/eviction/support.ts';
import { fillQuota, OVER_QUOTA } from '../node/policies/support.ts';
import { type StoredCluster, scenario } from '../node/support/stored-cluster.ts';
import { load } from './support/guide-functions.ts';

const PREFIX = 'webhooks/';

function deliver(c: StoredCluster, id: string, shipOrder: () => Promise<unknown>): Promise<unknown> {
  return load('idempotency.md', 'handleWebhook', c.client, { shipOrder })({ id });
}

async function isRecorded(c: StoredCluster, id: string): Promise<boolean> {
  return (await c.client.get(`${PREFIX}${id}/.keep`)) === 'done';
}

for (const [eviction, setup] of [
  ['off', {}],
  ['lru', { ...cacheWith('lru'), memoryBytesMax: 16 * MIB, isObserved: false }],
] as const) {
  const subject = `eviction=${eviction}: the webhook example`;

  scenario(`${subject} starts no work or records it, however little of its quota is free`, setup, async (t, c) => {
    const kv = c.client;
    await kv.admin().setPolicy(PREFIX, { quotaBytes: MIB });
    const outcomes = new Set<number>();
    for (const freeBytes of [0, 40, 90, 100, 2000]) {
      const id = `id-${freeBytes}`;
      await kv.deletePrefix(PREFIX);
      await kv.put(`${PREFIX}spare`, 'x'.repeat(freeBytes));
      await fillQuota(c, PREFIX);
      await kv.put(`${PREFIX}spare`, '');
      let steps = 0;
      for (let delivery = 0; delivery < 3; delivery += 1) {
        const running = deliver(c, id, async () => (steps += 1));
        await running.catch(() => t.throwsAsync(running, OVER_QUOTA));
      }
      t.is(steps, Number(await isRecorded(c, id)), `${freeBytes} bytes are free`);
      outcomes.add(steps);
    }
    t.deepEqual([...outcomes], [0, 1]);
  });

  scenario(`${subject} records its work if the quota fills or is lowered meanwhile`, setup, async (t, c) => {
    const kv = c.client;
    await kv.admin().setPolicy(PREFIX, { quotaBytes: 2 * MIB });
    await deliver(c, 'id', async () => {
      if (eviction !== 'off') await flood(c, 4 * MIB, { prefix: `${PREFIX}cache/` });
      await fillQuota(c, PREFIX);
      await kv.admin().setPolicy(PREFIX, { quotaBytes: MIB }, { force: true });
      await c.sleep(1000);
    });
    await c.sleep(1000);
    t.true(await isRecorded(c, 'id'));
    await deliver(c, 'id', async () => t.fail('the step was repeated'));
  });
}

for (const prefix of ['oauth/', 'oauth-refreshes/']) {
  scenario(`the token example refreshes once if the quota of ${prefix} fills meanwhile`, {}, async (t, c) => {
    const kv = c.client.on('warning', () => undefined);
    const tokens = { access: 'a'.repeat(5000), refresh: 'r2', expiresAt: Number.MAX_SAFE_INTEGER };
    await kv.admin().setPolicy(prefix, { quotaBytes: MIB });
    await kv.put('oauth/ada', JSON.stringify({ access: 'a1', refresh: 'r1', expiresAt: 0 }));
    let steps = 0;
    const requestTokens = async (): Promise<object> => {
      steps += 1;
      await fillQuota(c, prefix);
      return tokens;
    };
    const getAccessToken = load('locks.md', 'getAccessToken', kv, { requestTokens });
    const calls = Promise.allSettled([getAccessToken('ada'), getAccessToken('ada')]);
    await c.sleep(10_000);
    t.regex((await kv.get('oauth/ada')) ?? '', /"r1"/);
    await kv.admin().setPolicy(prefix, { quotaBytes: 2 * MIB });
    await calls;
    t.deepEqual([await getAccessToken('ada'), steps], [tokens.access, 1]);
    t.is(await kv.get('oauth/ada'), JSON.stringify(tokens));
  });
}
