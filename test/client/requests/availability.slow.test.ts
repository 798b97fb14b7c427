/** The `failFast` option and the `connected` state, on a simulated cluster. All times are simulated. */
import { once } from 'node:events';
import type { Client } from '../../../src/client/client.ts';
import {
  LOCAL_BEHIND,
  SHARED_BEHIND,
  SHARED_THROUGH,
  type StoredCluster,
  scenario,
} from '../../node/support/stored-cluster.ts';
import { FULL_OUTAGES, OUTAGES, PARTIAL_OUTAGES, timed } from '../support/outages.ts';

const STORED = { store: LOCAL_BEHIND, partitions: 4 };
const UNAVAILABLE = /^KV_(UNREACHABLE|NO_QUORUM)$/;

function callsOf(kv: Client, key: string): Record<string, () => Promise<unknown>> {
  return {
    get: () => kv.get(key),
    put: () => kv.put(key, 'written'),
    lock: () => kv.lock(key, () => undefined),
    scan: () => Array.fromAsync(kv.scan()),
    transaction: () => kv.transaction(async (tx) => tx.put(key, `${await tx.get(key)}`)),
  };
}

/** Reads and writes every 50 ms until the returned function is called, which returns the results. */
function startLoad(c: StoredCluster, kv: Client): () => Promise<{ code: string; ms: number }[]> {
  const results: Promise<{ code: string; ms: number }>[] = [];
  let isRunning = true;
  void (async () => {
    for (let round = 0; isRunning; round += 1, await c.sleep(50))
      results.push(
        timed(c, () => kv.get(`load-${round % 16}`)),
        timed(c, () => kv.put(`load-${round % 16}`, '')),
      );
  })();
  return () => {
    isRunning = false;
    return Promise.all(results);
  };
}

for (const [name, begin] of Object.entries(OUTAGES)) {
  scenario(`R28: with failFast, calls fail immediately and have no effect when ${name}`, STORED, async (t, c) => {
    const added = c.sim.addClient({ failFast: true });
    const kv = added.client;
    const events: string[] = [];
    for (const event of ['connected', 'disconnected'] as const) kv.on(event, () => events.push(event));
    for (const call of Object.values(callsOf(kv, 'before'))) await call();
    await c.stored();
    const end = await begin(c, added);
    const isPartial = name in PARTIAL_OUTAGES;
    for (const waitMs of [name.includes('each other') ? 4000 : 3000, 20_000]) {
      await c.sleep(waitMs);
      for (const [method, call] of Object.entries(callsOf(kv, 'during'))) {
        const { code, ms } = await timed(c, call);
        t.regex(code, UNAVAILABLE, `${method} after ${waitMs} ms`);
        t.true(ms < 10, `${method} took ${ms} ms after ${waitMs} ms`);
      }
      t.is(kv.connected, isPartial);
    }
    await end();
    // The simulated network does not repeat a dropped connection request, so the attempt has to time out first.
    await c.sleep(name.includes('drops') ? 6000 : 1500);
    t.is(await kv.get('during'), null);
    for (const call of Object.values(callsOf(kv, 'after'))) await call();
    t.deepEqual(events, isPartial ? ['connected'] : ['connected', 'disconnected', 'connected']);
  });
}

scenario(
  "R28: with failFast, every client's write fails within 3 s after all backup replicas have crashed",
  STORED,
  async (t, c) => {
    const clients: Client[] = [];
    // The clients send their probes at different times.
    for (let count = 0; count < 8; count += 1, await c.sleep(50)) {
      clients.push(c.sim.addClient({ failFast: true }).client);
      await clients[count]?.put('key', '');
    }
    await c.sleep(1000);
    c.kill(c.backups);
    for (const { code, ms } of await Promise.all(clients.map((kv) => timed(c, () => kv.put('key', ''))))) {
      t.is(code, 'KV_AMBIGUOUS');
      t.true(ms > 2200 && ms < 3000, `${ms}`);
    }
  },
);

for (const viaBalancer of [false, true]) {
  const route = viaBalancer ? 'through a balancer' : 'directly';
  scenario(
    `R28: a client with failFast that connects ${route} sees no failed call during failovers and rolling restarts`,
    { ...STORED, viaBalancer },
    async (t, c) => {
      const kv = c.sim.addClient({ failFast: true }).client;
      await kv.put('first', '');
      // The outage must leave nothing behind that shortens the wait for a failover.
      c.kill();
      await c.sleep(5000);
      t.regex((await timed(c, () => kv.get('first'))).code, UNAVAILABLE);
      await c.start();
      await c.sleep(1500);
      const stopLoad = startLoad(c, kv);
      for (const isSilent of [false, true, false, true]) {
        await c.sleep(300);
        c.sim.crashNode(c.primary, isSilent);
        await c.sleep(5000);
        await c.start();
        await c.sleep(3000);
      }
      await c.roll(LOCAL_BEHIND);
      t.deepEqual(
        (await stopLoad()).filter(({ code }) => code !== 'ok'),
        [],
      );
    },
  );
}

scenario(
  'R28: a write in flight when an outage starts fails with KV_AMBIGUOUS before its timeout',
  STORED,
  async (t, c) => {
    const added = c.sim.addClient({ failFast: true, timeoutMs: 60_000 });
    await added.client.put('key', '1');
    await FULL_OUTAGES['the network drops all packets']?.(c, added);
    const [write, read] = await Promise.all([
      timed(c, () => added.client.put('key', '2')),
      timed(c, () => added.client.get('key')),
    ]);
    t.deepEqual([write.code, read.code], ['KV_AMBIGUOUS', 'KV_UNREACHABLE']);
    t.true(write.ms > 2000 && write.ms < 3000, `${write.ms}`);
  },
);

scenario('without failFast, a call waits for its timeout, and its error names every node', STORED, async (t, c) => {
  const kv = c.sim.addClient().client;
  await kv.put('key', '');
  kv.adapterView();
  c.kill();
  await c.sleep(10_000);
  t.true((await timed(c, () => kv.get('key'))).ms > 4500);
  const error = await t.throwsAsync(kv.get('key'), { code: 'KV_UNREACHABLE' });
  for (const { address } of c.seats) t.true(error.message.includes(address), error.message);
});

scenario(
  'the adapters for libraries such as Keyv fail immediately in an outage by default, but wait if the client sets only timeoutMs, or failFast: false',
  STORED,
  async (t, c) => {
    const options = [{}, { timeoutMs: 4000, failFast: true }, { timeoutMs: 4000 }, { failFast: false }];
    const views = options.map((one) => c.sim.addClient(one).client.adapterView());
    await Promise.all(views.map((view) => view.put('key', '')));
    c.kill();
    await c.sleep(3000);
    for (const call of [(view: Client) => view.put('key', ''), (view: Client) => Array.fromAsync(view.scan())]) {
      const results = await Promise.all(views.map((view) => timed(c, () => call(view as never))));
      t.deepEqual(
        results.map(({ ms }) => Math.round(ms / 1000)),
        [0, 0, 4, 5],
      );
    }
  },
);

scenario(
  'R28: a caller that retries without a delay does not keep the client from reconnecting',
  STORED,
  async (t, c) => {
    const kv = c.sim.addClient({ failFast: true }).client;
    await kv.put('key', '');
    c.kill();
    await c.sleep(3000);
    let hasSettled = false;
    const read = kv.get('key').catch(() => {
      hasSettled = true;
    });
    for (let step = 0; step < 100; step += 1) await null;
    t.false(hasSettled);
    await read;
  },
);

scenario('R28: the first call after a pause of the process waits for the client to reconnect', STORED, async (t, c) => {
  const { client: kv, process } = c.sim.addClient({ failFast: true });
  await kv.put('key', 'value');
  await c.stored();
  c.kill();
  await c.sleep(4000);
  process.pause();
  await c.start();
  await c.sleep(5000);
  process.resume();
  t.is(await kv.get('key'), 'value');
});

scenario(
  'R28: with failFast, once a write has found the write-through backing store down, later writes fail immediately while reads still succeed',
  { store: SHARED_THROUGH },
  async (t, c) => {
    const kv = c.sim.addClient({ failFast: true }).client;
    await kv.put('old', 'value');
    const end = c.suffer('down');
    await timed(c, () => kv.put('first', ''));
    const { code, ms } = await timed(c, () => kv.put('second', ''));
    t.is(code, 'KV_NO_QUORUM');
    t.true(ms < 10);
    t.is(await kv.get('old'), 'value');
    end();
    await c.stored();
    t.is(await kv.get('second'), null);
    await kv.put('second', '');
  },
);

scenario('R28: with failFast, lock releases and downgrades still take effect after an outage', STORED, async (t, c) => {
  const added = c.sim.addClient({ failFast: true, leaseMs: 10_000 });
  const [released, downgraded] = [await added.client.lock('a'), await added.client.lock('b')];
  const end = await FULL_OUTAGES['the network drops all packets']?.(c, added);
  await c.sleep(3000);
  await released.release();
  const converted = downgraded.convert('read');
  await c.sleep(500);
  await end?.();
  await converted;
  await c.client.lock('a', { waitMs: 1500 });
  await c.client.lock('b', { mode: 'read', waitMs: 0 });
  t.true(downgraded.held);
});

scenario(
  'R28: calls fail immediately while restarted nodes wait for their backing store',
  { store: SHARED_BEHIND },
  async (t, c) => {
    const kv = c.sim.addClient({ failFast: true }).client;
    await kv.put('key', 'value');
    await c.stored();
    c.kill();
    const end = c.suffer('stalled');
    await c.sleep(3000);
    c.boot();
    const stopLoad = startLoad(c, kv);
    await c.sleep(15_000);
    t.deepEqual(
      (await stopLoad()).filter(({ code, ms }) => code === 'ok' || ms > 10),
      [],
    );
    end();
    await c.served();
    await c.sleep(200);
    t.is(await kv.get('key'), 'value');
  },
);

scenario(
  'R28: with failFast, calls already fail immediately while the nodes are slowly shutting down',
  { store: SHARED_BEHIND },
  async (t, c) => {
    const kv = c.sim.addClient({ failFast: true }).client;
    // The nodes take long to stop, because they cannot store this write.
    c.suffer('stalled');
    await kv.put('key', 'value');
    const stopEarlyLoad = startLoad(c, kv);
    const stopped = c.stop();
    await c.sleep(3200);
    t.true(c.seats.some(({ node }) => node !== null));
    const stopLoad = startLoad(c, kv);
    await stopEarlyLoad();
    await stopped;
    await c.sleep(3000);
    t.deepEqual(
      (await stopLoad()).filter(({ code, ms }) => code === 'ok' || ms > 110),
      [],
    );
  },
);

scenario('R28: a call succeeds as soon as a client that started offline emits `connected`', {}, async (t, c) => {
  const kv = c.sim.addClient({ failFast: true, startOffline: true });
  const end = await FULL_OUTAGES['the network drops all packets']?.(c, kv);
  await c.sleep(6000);
  t.is((await timed(c, () => kv.client.get('key'))).code, 'KV_UNREACHABLE');
  await end?.();
  await once(kv.client, 'connected');
  await kv.client.put('key', 'value');
});

scenario('a client that has been idle for a long time still reports that it is connected', {}, async (t, c) => {
  const kv = c.sim.addClient().client;
  await kv.get('key');
  await c.sleep(60_000);
  kv.on('disconnected', () => t.fail());
  await c.sleep(5000);
  t.true(kv.connected);
});

scenario('R28: calls still fail fast if the only reachable node has not joined a cluster', {}, async (t, c) => {
  const kv = c.sim.addClient({ failFast: true }).client;
  await kv.put('key', 'value');
  const { primary } = c;
  c.kill();
  c.sim.replaceDisk(primary);
  c.boot([primary]);
  await c.sleep(4000);
  t.true(kv.connected);
  const { code, ms } = await timed(c, () => kv.get('key'));
  t.regex(code, UNAVAILABLE);
  t.true(ms < 10, `${ms} ms`);
});

scenario('R28: with failFast, a call made just as an outage ends succeeds', {}, async (t, c) => {
  const added = c.sim.addClient({ failFast: true });
  await added.client.put('key', 'value');
  const { availability } = added.client.dispatcher;
  // The outage ends between the call and the end of its event-loop turn.
  availability.isBlocked = () => true;
  const read = timed(c, () => added.client.get('key'));
  Reflect.deleteProperty(availability, 'isBlocked');
  t.is((await read).code, 'ok');
});
