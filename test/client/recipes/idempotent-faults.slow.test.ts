/** C51: `idempotent` on a simulated cluster, with full quotas and nodes, failing stores and failovers. */
import type { Client } from '../../../src/client/client.ts';
import type { KeyvalError } from '../../../src/errors.ts';
import { formatHash } from '../../../src/node/access/hash-text.ts';
import { VALUE_BYTES_MAX } from '../../../src/protocol/limits.ts';
import * as op from '../../../src/protocol/opcode.ts';
import { hashPassword } from '../../../src/protocol/password-proofs.ts';
import { simCrypto } from '../../../src/testing/world/sim-random.ts';
import { cacheWith, flood, MIB } from '../../node/eviction/support.ts';
import { fillQuota, OVER_QUOTA } from '../../node/policies/support.ts';
import { SHARED_THROUGH, type StoredCluster, scenario, THROUGH } from '../../node/support/stored-cluster.ts';

const HOUR = { ttlMs: 3_600_000 };
const APP = 'app/';
const RESULT = 'r'.repeat(2000);
const repeated = (): unknown => {
  throw new Error('the work was repeated');
};

/** Returns a new client, whose warnings are expected. */
function addClient(c: StoredCluster): Client {
  return c.sim.addClient({ leaseMs: 10_000, timeoutMs: 2000 }).client.on('warning', () => undefined);
}

function setQuota(c: StoredCluster, quotaBytes: number): Promise<unknown> {
  return c.client.admin().setPolicy(APP, { quotaBytes });
}

scenario('a first call makes five requests, and a duplicate of finished work makes one', {}, async (t, c) => {
  const kv = addClient(c);
  await kv.idempotent('warm', HOUR, () => 1);
  const opcodes: number[] = [];
  const submit = kv.dispatcher.submit.bind(kv.dispatcher);
  kv.dispatcher.submit = (operation) => {
    opcodes.push(operation.opcode);
    submit(operation);
  };
  for (const [index, result] of [undefined, RESULT, 1n].entries()) {
    const call = () => kv.idempotent(`${index}`, { ...HOUR, fingerprint: 'a' }, () => result).catch(() => undefined);
    await call();
    t.deepEqual(opcodes.splice(0), [op.GETK, op.LCKK, op.PUTK, op.PUTK, op.ULKK]);
    await call();
    t.deepEqual(opcodes.splice(0), [op.GETK]);
  }
});

scenario('at a full quota, no work starts, and duplicates and retries are served', {}, async (t, c) => {
  const app = c.client.namespace(APP);
  await setQuota(c, MIB);
  await app.idempotent('done', HOUR, () => 1);
  await t.throwsAsync(app.idempotent('failed', HOUR, repeated));
  await fillQuota(c, APP);
  await t.throwsAsync(app.idempotent('new', HOUR, repeated), OVER_QUOTA);
  t.is(await app.idempotent('done', HOUR, repeated), 1);
  t.is(await app.idempotent('failed', HOUR, () => undefined), undefined);
});

scenario('a result waits under the lock until the quota has free memory', {}, async (t, c) => {
  await setQuota(c, MIB);
  const first = addClient(c).idempotent(`${APP}id`, HOUR, () => fillQuota(c, APP).then(() => RESULT));
  await c.sleep(60_000);
  const duplicate = addClient(c).idempotent(`${APP}id`, HOUR, repeated);
  t.true(await c.waits(Promise.race([first, duplicate])));
  await setQuota(c, 2 * MIB);
  t.deepEqual([await first, await duplicate], [RESULT, RESULT]);
});

for (const ending of ['its signal aborts', 'its lock is broken', 'its client drains']) {
  scenario(`work whose result waits for the quota is not repeated if ${ending}`, {}, async (t, c) => {
    await setQuota(c, MIB);
    const [kv, stop] = [addClient(c), new AbortController()];
    const options = { ...HOUR, fingerprint: 'a', signal: stop.signal };
    const first = kv.idempotent(`${APP}id`, options, () => fillQuota(c, APP).then(() => RESULT));
    const failed = t.throwsAsync(first, { code: 'KV_NO_RESULT', message: /is done and will not run again/ });
    await c.sleep(30_000);
    if (ending === 'its signal aborts') stop.abort();
    else if (ending === 'its client drains') await kv.drain();
    else await c.client.admin().breakLock(`${APP}id/.keep`);
    await failed;
    await t.throwsAsync(c.client.idempotent(`${APP}id`, HOUR, repeated), { code: 'KV_NO_RESULT' });
  });
}

for (const [limit, bytes, message] of [
  ['the entire quota', 1.1 * MIB, /quota exceeded/],
  ['the limit of a value', VALUE_BYTES_MAX, /the maximum is/],
] as const) {
  scenario(`a result that exceeds ${limit} is dropped without a wait, and the work is done`, {}, async (t, c) => {
    await setQuota(c, MIB);
    const call = (work: () => unknown) => c.client.idempotent(`${APP}id`, HOUR, work);
    await t.throwsAsync(
      call(() => 'x'.repeat(bytes)),
      { code: 'KV_NO_RESULT', message },
    );
    await t.throwsAsync(call(repeated), { code: 'KV_NO_RESULT' });
  });
}

scenario(
  'a record survives eviction',
  { ...cacheWith('lru'), memoryBytesMax: 4 * MIB, isObserved: false },
  async (t, c) => {
    await c.client.idempotent('id', HOUR, () => 1);
    await c.client.put('plain', '', HOUR);
    await flood(c, 8 * MIB);
    t.deepEqual([await c.client.get('plain'), await c.client.idempotent('id', HOUR, repeated)], [null, 1]);
  },
);

scenario('a store outage starts no work, and the final write outlasts it', { stores: THROUGH }, async (t, c) => {
  const kv = addClient(c);
  let endOutage = (): void => undefined;
  const first = kv.idempotent('id', HOUR, () => {
    endOutage = c.suffer('down');
    return RESULT;
  });
  await c.sleep(10_000);
  for (const id of ['new', 'id'])
    await t.throwsAsync(addClient(c).idempotent(id, HOUR, repeated), { name: 'KeyvalError' });
  await c.sleep(30_000);
  t.true(await c.waits(first));
  endOutage();
  t.is(await first, RESULT);
  await c.killAndStart();
  t.is(await c.client.idempotent('id', HOUR, repeated), RESULT);
});

scenario('a signal ends the retries during a store outage with KV_NOT_RECORDED', { stores: THROUGH }, async (t, c) => {
  const stop = new AbortController();
  const first = addClient(c).idempotent('id', { ...HOUR, signal: stop.signal }, () => void c.suffer('down'));
  await c.sleep(20_000);
  stop.abort();
  const error = await t.throwsAsync<KeyvalError>(first, { code: 'KV_NOT_RECORDED', message: /ran, but/ });
  t.deepEqual([error.key, error.outcome], ['id/.keep', 'unknown']);
});

scenario('a final write whose row the database rejects is not retried', { store: SHARED_THROUGH }, async (t, c) => {
  const work = (): string => {
    c.sim.database.refuses = (key) => key === 'id/.keep';
    return RESULT;
  };
  await t.throwsAsync(c.client.idempotent('id', HOUR, work), { code: 'KV_NOT_RECORDED', message: /rejected its row/ });
});

scenario('work during which the primary is killed runs once', {}, async (t, c) => {
  const first = addClient(c).idempotent('id', HOUR, async () => {
    await c.sleep(500);
    c.kill([c.primary]);
    return RESULT;
  });
  await c.sleep(300);
  t.deepEqual(await Promise.all([first, addClient(c).idempotent('id', HOUR, repeated)]), [RESULT, RESULT]);
});

scenario(
  'work needs all three permissions, and their loss ends its retries',
  { secret: Buffer.from('secret') },
  async (t, c) => {
    const passwordHash = formatHash(await hashPassword(simCrypto, 'password', Buffer.alloc(16)));
    const allow = (write: string[]): void => {
      const users = [{ name: 'anna', passwordHash, read: ['a', 'r', 'w'], lock: ['a', 'r', 'l'], write }];
      for (const { node } of c.seats) node?.context.access.replace({ users });
    };
    allow(['a', 'w', 'l']);
    const kv = c.sim.addClient({ user: 'anna', password: 'password' }).client.on('warning', () => undefined);
    for (const id of ['r', 'w', 'l']) await t.throwsAsync(kv.idempotent(id, HOUR, repeated), { code: 'KV_FORBIDDEN' });
    t.is(await kv.idempotent('a1', HOUR, () => 1), 1);
    await t.throwsAsync(
      kv.idempotent('a2', HOUR, () => allow([])),
      { code: 'KV_NOT_RECORDED' },
    );
  },
);
