/** Runs the functions that the guide prints for webhooks, tokens, billing and busy locks, with several clients and failures. */
import test, { type ExecutionContext } from 'ava';
import type { Client } from '../../src/index.ts';
import { type TestCluster, testCluster } from '../../src/testing/index.ts';
import { load, startBilling, type Task } from './support/guide-functions.ts';

const EVENT = { id: 'evt_1', orderId: '41' };
const DAY_MS = 86_400_000;

async function setUp(t: ExecutionContext): Promise<{ cluster: TestCluster; first: Client; second: Client }> {
  const cluster = await testCluster();
  t.teardown(() => cluster.close());
  return { cluster, first: await cluster.client(), second: await cluster.client() };
}

/** Stands for another service. Each call stays pending until the test settles it. */
class Service {
  readonly calls: (PromiseWithResolvers<unknown> & { input: unknown })[] = [];
  readonly call: Task = (input) => {
    const reply = Promise.withResolvers<unknown>();
    this.calls.push({ ...reply, input });
    return reply.promise;
  };
}

function deliver(kv: Client, warehouse: Service, event: object = EVENT): Promise<unknown> {
  return load('idempotency.md', 'handleWebhook', kv, { shipOrder: warehouse.call })(event);
}

test('the webhook example ships once for concurrent and late duplicates, and does not delay other events', async (t) => {
  const { cluster, first, second } = await setUp(t);
  const warehouse = new Service();
  const duplicates = Promise.all([first, second, first, second].map((kv) => deliver(kv, warehouse)));
  const other = deliver(first, warehouse, { ...EVENT, id: 'evt_2' });
  await cluster.advance(1000);
  t.is(warehouse.calls.length, 2);
  for (const call of warehouse.calls) call.resolve(undefined);
  await Promise.all([duplicates, other]);
  await cluster.advance(6 * DAY_MS);
  await deliver(second, warehouse);
  t.is(warehouse.calls.length, 2);
});

test('the webhook example reports a failed handler, and a waiting duplicate does the work', async (t) => {
  const { cluster, first, second } = await setUp(t);
  const warehouse = new Service();
  const failed = deliver(first, warehouse);
  await cluster.advance(0);
  const duplicate = deliver(second, warehouse);
  await cluster.advance(0);
  warehouse.calls[0]?.reject(new Error('the warehouse is down'));
  await t.throwsAsync(failed, { message: 'the warehouse is down' });
  await cluster.advance(0);
  warehouse.calls[1]?.resolve(undefined);
  await duplicate;
  await deliver(first, warehouse);
  t.is(warehouse.calls.length, 2);
});

test('the webhook example acknowledges no duplicate of unfinished work, and repeats that work after a crash', async (t) => {
  const { cluster, first, second } = await setUp(t);
  const warehouse = new Service();
  void deliver(first, warehouse);
  await cluster.advance(0);
  await Promise.all([t.throwsAsync(deliver(second, warehouse), { code: 'KV_LOCK_BUSY' }), cluster.advance(11_000)]);
  cluster.crash(first);
  await cluster.advance(13_000);
  const retry = deliver(second, warehouse);
  await cluster.advance(0);
  warehouse.calls[1]?.resolve(undefined);
  await retry;
  t.is(warehouse.calls.length, 2);
});

const EXPIRED = JSON.stringify({ access: 'a1', refresh: 'r1', expiresAt: 0 });
const FRESH = { access: 'a2', refresh: 'r2', expiresAt: Number.MAX_SAFE_INTEGER };

function getToken(kv: Client, provider: Service): Promise<unknown> {
  return load('locks.md', 'getAccessToken', kv, { requestTokens: provider.call })('ada');
}

test('the token example sends the refresh token once for concurrent callers, and stores the new one', async (t) => {
  const { cluster, first, second } = await setUp(t);
  const provider = new Service();
  await first.put('oauth/ada', EXPIRED);
  const tokens = Promise.all([first, second, first, second].map((kv) => getToken(kv, provider)));
  await cluster.advance(1000);
  provider.calls[0]?.resolve(FRESH);
  await cluster.advance(0);
  t.deepEqual(
    provider.calls.map(({ input }) => input),
    ['r1'],
  );
  t.deepEqual(await tokens, ['a2', 'a2', 'a2', 'a2']);
  t.is(await second.get('oauth/ada'), JSON.stringify(FRESH));
});

test('the token example retains the refresh token if the provider fails', async (t) => {
  const { cluster, first } = await setUp(t);
  const provider = new Service();
  await first.put('oauth/ada', EXPIRED);
  const token = getToken(first, provider);
  await cluster.advance(0);
  provider.calls[0]?.reject(new Error('the provider is down'));
  await t.throwsAsync(token, { message: 'the provider is down' });
  t.like(JSON.parse((await first.get('oauth/ada')) ?? ''), JSON.parse(EXPIRED));
});

test('the token example stores tokens that arrive while the client closes', async (t) => {
  const { cluster, first, second } = await setUp(t);
  const provider = new Service();
  await first.put('oauth/ada', EXPIRED);
  const token = getToken(first, provider);
  await cluster.advance(0);
  const closed = first.close();
  provider.calls[0]?.resolve(FRESH);
  t.is(await token, 'a2');
  await closed;
  t.is(await second.get('oauth/ada'), JSON.stringify(FRESH));
});

test('the token example fails with KV_LOCK_BUSY, and sends no refresh token, if the lock stays busy', async (t) => {
  const { cluster, first, second } = await setUp(t);
  const provider = new Service();
  await first.put('oauth/ada', EXPIRED);
  await first.lock('oauth-refreshes/ada/0/.keep');
  await Promise.all([t.throwsAsync(getToken(second, provider), { code: 'KV_LOCK_BUSY' }), cluster.advance(31_000)]);
  t.is(provider.calls.length, 0);
});

test('the token example does not overwrite a sign-in during the refresh', async (t) => {
  const { first } = await setUp(t);
  await first.put('oauth/ada', EXPIRED);
  const signedIn = JSON.stringify({ ...FRESH, refresh: 'r3' });
  const requestTokens = (): Promise<object> => first.put('oauth/ada', signedIn).then(() => FRESH);
  await load('locks.md', 'getAccessToken', first, { requestTokens })('ada');
  t.is(await first.get('oauth/ada'), signedIn);
});

test('the token example continues from recorded tokens that were never stored and have expired', async (t) => {
  const { first } = await setUp(t);
  await first.put('oauth/ada', EXPIRED);
  await first.idempotent('oauth-refreshes/ada/0', { ttlMs: DAY_MS }, () => ({ ...FRESH, expiresAt: 1 }));
  const requestTokens = async (refresh: string): Promise<object> => ({ ...FRESH, access: `for ${refresh}` });
  t.is(await load('locks.md', 'getAccessToken', first, { requestTokens })('ada'), 'for r2');
});

test('after a crash during a refresh, the token example tries the same refresh token again', async (t) => {
  const { cluster, first, second } = await setUp(t);
  const provider = new Service();
  await first.put('oauth/ada', EXPIRED);
  void getToken(first, provider);
  await cluster.advance(0);
  cluster.crash(first);
  const token = getToken(second, provider);
  await cluster.advance(13_000);
  provider.calls[1]?.resolve(FRESH);
  t.is(await token, 'a2');
  t.is(provider.calls[1]?.input, 'r1');
});

test('the billing example waits for its busy lock, and another process bills again after a crash', async (t) => {
  await using cluster = await testCluster({ now: new Date('2030-01-15T01:29:00Z'), callbackWaitMs: 100 });
  const [first, second] = [await cluster.client(), await cluster.client()];
  const bank = new Service();
  const services = { billCustomers: bank.call, console: { error: () => undefined } };
  const busy = await second.lock('{shop}/billing');
  void startBilling(first, services).catch(() => undefined);
  await cluster.advance(120_000);
  t.is(bank.calls.length, 0);
  await busy.release();
  await cluster.advance(30_000);
  t.is(bank.calls.length, 1);

  cluster.crash(first);
  void startBilling(second, services).catch(() => undefined);
  await cluster.advance(60_000);
  bank.calls[1]?.resolve(undefined);
  await cluster.advance(0);
  const occurrence = '2030-01-15T01:30:00.000Z';
  t.deepEqual(
    bank.calls.map(({ input }) => input),
    [occurrence, occurrence],
  );
  t.is(await second.get(`{shop}/billed/${occurrence}/.keep`), 'done');
});

test('the checkout example responds with 409 if the cart stays locked', async (t) => {
  const { cluster, first, second } = await setUp(t);
  await first.lock('carts/ada');
  const response = load('locks.md', 'checkOut', second)('ada');
  await cluster.advance(6000);
  t.is(((await response) as Response).status, 409);
});
