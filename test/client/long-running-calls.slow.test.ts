/** Long-running calls start during outages, outlast them and close promptly. The cluster and all times are simulated. */
import { once } from 'node:events';
import type { Client } from '../../src/client/client.ts';
import { KeyvalError } from '../../src/errors.ts';
import { LOCAL_BEHIND, type StoredCluster, scenario } from '../node/support/stored-cluster.ts';
import { OUTAGES, timed } from './support/outages.ts';

const STORED = { store: LOCAL_BEHIND, partitions: 4 };

/** Starts every long-running call, written without any error handling, and records what each has seen last. */
function startService(c: StoredCluster, kv: Client) {
  const seen: Record<string, unknown> = {};
  const ended: Record<string, string> = {};
  const run = (name: string, call: () => Promise<unknown>): void => {
    call().then(
      () => (ended[name] = 'returned'),
      (error) => (ended[name] = error.code),
    );
  };
  kv.on('warning', () => undefined);
  run('lead', () =>
    kv.lead('{job}', { value: 'me' }, async (leadership) => {
      for (; ; await c.sleep(200)) await kv.put('{job}/copy', `${await kv.get('setting')}`, { fence: leadership });
    }),
  );
  run('leaders', async () => {
    for await (const leader of kv.leaders('{job}')) seen.leaders = leader?.value;
  });
  run('register', async () => once(await kv.register('member', 'here'), 'close'));
  run('mirror', async () => {
    const mirror = await kv.mirror('setting');
    const copy = () => (seen.mirror = mirror.get('setting'));
    copy();
    await once(mirror.on('change', copy), 'close');
  });
  run('watch', async () => {
    for await (const update of kv.watch({ key: 'setting' }))
      if (update.type === 'changes') seen.watch = update.events.at(-1)?.value;
  });
  run('subscribe', async () => {
    for await (const update of await kv.subscribe({ channel: 'news' }))
      if (update.type === 'message') seen.subscribe = update.value;
  });
  /** Returns what the calls show after `value` was written and published. */
  const observe = async (value: string): Promise<Record<string, unknown>> => {
    await c.client.put('setting', value);
    await c.client.publish('news', value);
    await c.sleep(500);
    return { ...seen, lead: await c.client.get('{job}/copy'), register: await c.client.get('member') };
  };
  return { ended, observe };
}

function expected(value: string): Record<string, string> {
  return { lead: value, leaders: 'me', register: 'here', mirror: value, watch: value, subscribe: value };
}

/** The wait for old leases after a restart of all nodes, and the 5 s in which everything must have resumed. */
const RESUME_MS = 12_000 + 5000;

for (const [name, begin] of Object.entries(OUTAGES)) {
  scenario(
    `long-running calls such as watch() and leader election resume automatically after an outage in which ${name}`,
    STORED,
    async (t, c) => {
      const added = c.sim.addClient();
      const { ended, observe } = startService(c, added.client);
      await c.sleep(1000);
      for (const outageMs of [1000, 6000, 60_000]) {
        const end = await begin(c, added);
        await c.sleep(outageMs);
        await end();
        await c.sleep(RESUME_MS);
        t.deepEqual(await observe(`${outageMs}`), expected(`${outageMs}`));
      }
      t.deepEqual(ended, {});
    },
  );

  scenario(
    `closing a client, its locks and its ephemeral keys takes at most 5 s during an outage in which ${name}`,
    STORED,
    async (t, c) => {
      const added = c.sim.addClient({ leaseMs: 10_000 });
      const kv = added.client;
      const { ended } = startService(c, kv);
      const opened = [
        ...(await Promise.all(['a', 'b', 'c'].map((key) => kv.register(key, '')))),
        await kv.register('d', '', { leaseMs: 9000 }),
        await kv.lock('e', { leaseMs: 8000 }),
        await kv.mirror('f'),
        kv,
      ];
      await c.sleep(1000);
      await begin(c, added);
      const { code, ms } = await timed(c, async () => {
        for (const one of opened) await one[Symbol.asyncDispose]();
      });
      t.is(code, 'ok');
      t.true(ms <= 5000, `${ms} ms`);
      await c.sleep(300);
      const closed = { lead: 'KV_CLOSED', leaders: 'KV_CLOSED', watch: 'KV_CLOSED', subscribe: 'KV_CLOSED' };
      t.deepEqual(ended, { ...closed, register: 'returned', mirror: 'returned' });
    },
  );
}

for (const failFast of [false, true]) {
  scenario(
    `calls such as watch() wait for the cluster if the client starts offline (failFast: ${failFast})`,
    STORED,
    async (t, c) => {
      await c.stop();
      const kv = c.sim.addClient({ startOffline: true, failFast }).client;
      const { ended, observe } = startService(c, kv);
      const limited = [kv.mirror('a', { timeoutMs: 1000 }), kv.register('b', '', { timeoutMs: 1000 })];
      const results = await Promise.allSettled(limited);
      t.deepEqual(
        results.map((one) => 'reason' in one && one.reason.code),
        ['KV_NO_QUORUM', 'KV_UNREACHABLE'],
      );
      await c.sleep(60_000);
      t.false(kv.connected);
      await c.start();
      await c.sleep(4000);
      t.true(kv.connected);
      t.deepEqual(await observe('late'), expected('late'));
      t.deepEqual(ended, {});
    },
  );
}

scenario(
  'with startOffline, closing the client ends the calls that still wait for the cluster',
  STORED,
  async (t, c) => {
    await c.stop();
    const kv = c.sim.addClient({ startOffline: true }).client;
    const { ended } = startService(c, kv);
    await c.sleep(7000);
    t.true((await timed(c, () => kv.close())).ms < 100);
    await c.sleep(10);
    t.deepEqual(Object.values(ended), new Array(6).fill('KV_CLOSED'));
  },
);

scenario("with startOffline, long-running calls fail if the nodes reject the client's login", STORED, async (t, c) => {
  const { ended } = startService(c, c.sim.addClient({ startOffline: true, cluster: 'other' }).client);
  await c.sleep(6000);
  t.deepEqual(Object.values(ended), new Array(6).fill('KV_WRONG_CLUSTER'));
});

scenario('lead() runs for leader again if its callback throws an error caused by an outage', {}, async (t, c) => {
  const outage = new KeyvalError('KV_NO_QUORUM', 'no replicas');
  const errors = [
    outage,
    new Error('job failed', { cause: outage }),
    new AggregateError([outage]),
    new KeyvalError('KV_CONFLICT', 'bug', { cause: outage }),
  ];
  const warnings: string[] = [];
  const signals: AbortSignal[] = [];
  c.client.on('warning', ({ code }) => warnings.push(code));
  const leading = c.client.lead('job', { value: 'me' }, ({ signal }) => {
    throw errors[signals.push(signal) - 1];
  });
  await t.throwsAsync(leading, { code: 'KV_CONFLICT' });
  t.deepEqual(
    signals.map(({ aborted }) => aborted),
    [true, true, true, false],
  );
  t.deepEqual(warnings, ['KV_NO_QUORUM']);
});

scenario('a mirror (a local copy of keys) emits `stale` and `close` when its signal is aborted', {}, async (t, c) => {
  const events: string[] = [];
  c.client.on('warning', ({ message }) => events.push(/pass timeoutMs/.test(message) ? 'warning' : message));
  for (const reason of [new Error('shutdown'), new DOMException('too late', 'TimeoutError')]) {
    const stop = new AbortController();
    const mirror = await c.client.mirror('cfg/', { signal: stop.signal });
    for (const event of ['stale', 'error', 'close'] as const) mirror.on(event, () => events.push(event));
    stop.abort(reason);
    await c.sleep(10);
  }
  t.deepEqual(events, ['stale', 'close', 'stale', 'warning', 'close']);
});

scenario(
  'closing the handle returned by register() waits until its ephemeral key is deleted, even if an earlier handle was closed during an outage',
  STORED,
  async (t, c) => {
    const added = c.sim.addClient();
    const kv = added.client;
    const first = await kv.register('first', '');
    const end = await OUTAGES['the nodes cannot reach each other']?.(c, added);
    await first.close();
    await end?.();
    for (let round = 0; round < 5; round += 1) {
      await (await kv.register('next', '')).close();
      t.is(await c.client.get('next'), null);
    }
  },
);

for (const [name, begin] of Object.entries(OUTAGES)) {
  scenario(
    `an elected leader whose lead() callback keeps updating an ephemeral key resumes the updates after an outage in which ${name}`,
    STORED,
    async (t, c) => {
      const added = c.sim.addClient();
      const kv = added.client.on('warning', () => undefined);
      const registration = await kv.register('member', 'starting');
      let rounds = 0;
      const leading = kv.lead('job', { value: 'me' }, async () => {
        for (; ; await c.sleep(50)) await registration.update(`${++rounds}`);
      });
      await c.sleep(1000);
      const end = await begin(c, added);
      await c.sleep(30_000);
      await end();
      await c.sleep(RESUME_MS);
      const before = rounds;
      t.true(await c.waits(leading));
      t.true(rounds > before);
    },
  );
}
