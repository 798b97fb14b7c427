/** `failFast` in a function that is frozen between its invocations. All times are simulated. */
import type { SimClient } from '../../../src/testing/cluster/sim-cluster.ts';
import { LOCAL_BEHIND, type StoredCluster, scenario } from '../../node/support/stored-cluster.ts';
import { OUTAGES, timed } from '../support/outages.ts';

const STORED = { store: LOCAL_BEHIND };
const UNAVAILABLE = /^KV_(UNREACHABLE|NO_QUORUM)$/;
/** The outages in which most nodes reject connections. */
const REJECTING = /killed|stopped|survives/;

/** Thaws the client's process for one read. */
async function invoke(c: StoredCluster, { client, process }: SimClient): ReturnType<typeof timed> {
  process.resume(true);
  const result = await timed(c, () => client.get('key', { failFast: true }));
  process.pause();
  return result;
}

async function addFunction(c: StoredCluster, options: object = {}): Promise<SimClient> {
  const added = c.sim.addClient({ failFast: true, connectTimeoutMs: 20_000, ...options });
  await added.client.put('key', 'value');
  await c.stored();
  return added;
}

for (const viaBalancer of [false, true]) {
  for (const [name, begin] of Object.entries(OUTAGES)) {
    // That outage cuts only the direct routes.
    if (viaBalancer && name.includes('drops')) continue;
    scenario(
      `R28: a thawed function${viaBalancer ? ' behind a balancer' : ''} fails fast when ${name}, but not after the recovery or in a later failover`,
      { ...STORED, viaBalancer },
      async (t, c) => {
        for (const hasFailover of [false, true]) {
          const added = await addFunction(c);
          const end = await begin(c, added);
          await c.sleep(4000);
          added.process.pause();
          for (const frozenMs of [1500, 6000, 1500]) {
            await c.sleep(frozenMs);
            const { code, ms } = await invoke(c, added);
            t.regex(code, UNAVAILABLE);
            t.true(ms < (REJECTING.test(name) ? 250 : 3000), `${ms} ms`);
          }
          await end();
          await c.stored();
          await c.sleep(1000);
          if (hasFailover) c.kill([c.primary]);
          t.is((await invoke(c, added)).code, 'ok', `failover: ${hasFailover}`);
        }
      },
    );
  }
}

scenario('R28: invocations that are each shorter than an outage add up to one', STORED, async (t, c) => {
  const added = await addFunction(c, { timeoutMs: 1000 });
  c.kill();
  const hasWaited: boolean[] = [];
  for (let count = 0; count < 5; count += 1, await c.sleep(3000)) hasWaited.push((await invoke(c, added)).ms > 250);
  t.deepEqual(hasWaited.toSpliced(2, 1), [true, true, false, false]);
});

scenario(
  'R28: two brief interruptions with a pause between them are no outage',
  { ...STORED, nodes: 1 },
  async (t, c) => {
    const added = await addFunction(c);
    const { transport } = added.client.dispatcher.ports;
    const { connect } = transport;
    transport.connect = () => Promise.reject(new Error('the proxy replied with status 503'));
    for (const link of added.client.dispatcher.links) link.reset();
    await c.sleep(500);
    added.process.pause();
    await c.sleep(10_000);
    const read = invoke(c, added);
    await c.sleep(1000);
    transport.connect = connect;
    t.is((await read).code, 'ok');
  },
);

scenario(
  'R28: a thawed function does not fail if a proxy rejects only its first attempts after an outage',
  { ...STORED, nodes: 1 },
  async (t, c) => {
    const added = await addFunction(c);
    c.kill();
    await c.sleep(4000);
    added.process.pause();
    await c.start();
    await c.sleep(2000);
    const { transport } = added.client.dispatcher.ports;
    const connect = transport.connect.bind(transport);
    let rejectionsLeft = 2;
    transport.connect = async (...args) => {
      await c.sleep(150);
      if (rejectionsLeft-- > 0) throw new Error('the proxy replied with status 503');
      return connect(...args);
    };
    t.is((await invoke(c, added)).code, 'ok');
  },
);

scenario('R28: the first call with failFast succeeds if an outage has ended during a pause', STORED, async (t, c) => {
  const { client, process } = await addFunction(c, { failFast: false });
  c.kill();
  await c.sleep(500);
  process.pause();
  await c.start();
  await c.stored();
  await c.sleep(4000);
  c.kill([c.primary]);
  process.resume(true);
  const reads = [client.get('key', { failFast: true }), client.get('key', { failFast: true, reads: 'stale' })];
  t.deepEqual(await Promise.all(reads), ['value', 'value']);
});

const quality = { delayMs: 0.2, jitterMs: 0.05, bytesPerMs: 100_000, tears: 0 };
scenario(
  'a thawed client whose connections are still silent emits `connected` only after the recovery',
  { ...STORED, network: { quality, roomBytes: 2 ** 20, giveUpMs: 900_000 } },
  async (t, c) => {
    const added = await addFunction(c);
    const end = await OUTAGES['the network drops all packets']?.(c, added);
    await c.sleep(4000);
    let events = 0;
    added.client.on('connected', () => (events += 1));
    added.process.pause();
    await c.sleep(2000);
    t.regex((await invoke(c, added)).code, UNAVAILABLE);
    t.is(events, 0);
    await end?.();
    await c.sleep(2000);
    t.is((await invoke(c, added)).code, 'ok');
    added.process.resume();
    await c.sleep(200);
    t.is(events, 1);
  },
);
