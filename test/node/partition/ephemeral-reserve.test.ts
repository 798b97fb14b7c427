/** Elections and registrations on a cluster that has reached its memory limit (H9). */
import type { KeyvalError } from '../../../src/errors.ts';
import { formatHash } from '../../../src/node/access/hash-text.ts';
import { hashPassword } from '../../../src/protocol/password-proofs.ts';
import { simCrypto } from '../../../src/testing/world/sim-random.ts';
import { nodeOf } from '../support/coordination.ts';
import { type StoredCluster, scenario } from '../support/stored-cluster.ts';

const LIMITED = { memoryBytesMax: 2 ** 20 };
const FULL = { code: 'KV_OUT_OF_MEMORY' };

/** Calls `step` with 0, 1, 2 and so on until it fails for lack of memory, and returns its results. */
async function untilFull<T>(step: (index: number) => Promise<T>): Promise<T[]> {
  const results: T[] = [];
  try {
    for (;;) results.push(await step(results.length));
  } catch (error) {
    if ((error as KeyvalError).code !== FULL.code) throw error;
    return results;
  }
}

async function fill(c: StoredCluster): Promise<void> {
  for (const [round, bytes] of [20_000, 1000, 1000, 10].entries()) {
    await c.sleep(1000); // Trimming the log frees memory.
    await untilFull((index) => c.client.put(`filler/${round}/${index}`, 'x'.repeat(bytes)));
  }
}

scenario('leader election and service registration work on a cluster at its memory limit', LIMITED, async (t, c) => {
  await fill(c);
  for (const value of ['before', 'after']) {
    t.is(await c.client.lead('cleaner', { value, waitMs: 0 }, () => c.client.get('cleaner')), value);
    await using registration = await c.client.register('svc/a', value);
    await registration.update('x'.repeat(5000));
    await t.throwsAsync(c.client.put('ordinary', 'x'.repeat(20_000)), FULL);
    if (value === 'before') c.kill([c.primary]);
  }
});

scenario(
  'service registrations with large values cannot use up the memory that leader election needs',
  LIMITED,
  async (t, c) => {
    await fill(c);
    const { memory } = nodeOf(c.primary).context;
    const registrations = await untilFull((index) => c.client.register(`large/${index}`, 'x'.repeat(4000)));
    t.true(registrations.length > 0);
    t.true(registrations.length * 4000 <= memory.limits.largeEphemeralReserve + memory.limits.writes / 100);
    t.is(await c.client.lead('cleaner', { value: 'me', waitMs: 0 }, () => 'led'), 'led');
  },
);

scenario(
  '`lead()` retries its election while the node is out of memory, and wins once memory is freed',
  LIMITED,
  async (t, c) => {
    await fill(c);
    const { client } = c.sim.addClient();
    const value = 'x'.repeat(4000);
    const registrations = await untilFull((index) => c.client.register(`large/${index}`, value));
    const warnings: string[] = [];
    client.on('warning', ({ code }) => warnings.push(code));
    for (const waitMs of [0, 1000])
      await t.throwsAsync(
        client.lead('cleaner', { value, waitMs }, () => t.fail()),
        FULL,
      );
    warnings.length = 0;
    const leading = client.lead('cleaner', { value }, () => 'led');
    await c.sleep(10_000);
    t.deepEqual(warnings, [FULL.code]);
    await registrations[0]?.close();
    t.is(await leading, 'led');
  },
);

scenario(
  'a transaction that writes a persistent key cannot use the memory set aside for ephemeral keys',
  LIMITED,
  async (t, c) => {
    await fill(c);
    const fence = await c.client.lock('{t}/owner');
    const own = { put: '{t}/owner', value: 'me', ephemeral: true } as const;
    await t.throwsAsync(c.client.atomic([own, { put: '{t}/data', value: 'x'.repeat(15_000) }], { fence }), FULL);
    await c.client.atomic([own, { publish: '{t}/news', value: 'elected' }], { fence });
  },
);

const passwordHash = formatHash(await hashPassword(simCrypto, 'password', Buffer.alloc(16)));

scenario(
  'one user cannot take all of the memory that is set aside for ephemeral keys',
  { ...LIMITED, secret: Buffer.from('secret') },
  async (t, c) => {
    const users = ['anna', 'ben'].map((name) => ({ name, passwordHash, write: [name], lock: [name] }));
    for (const seat of c.seats) nodeOf(seat).context.access.replace({ users });
    const logIn = (user: string) => c.sim.addClient({ user, password: 'password' }).client;
    const anna = logIn('anna');
    await fill(c);
    const registrations = await untilFull((index) => anna.register(`anna/${index}`, 'x'.repeat(600)));
    t.true(registrations.length > 20);
    await logIn('ben').register('ben/a', 'x'.repeat(600));
  },
);
