/** The lifetime of ephemeral keys on a simulated cluster (C19, C20). */
import { beforeSending, rebuild, replicaVerdicts, synced } from '../../node/support/coordination.ts';
import { scenario } from '../../node/support/stored-cluster.ts';

scenario(
  "C20: a delayed put of an ephemeral key fails with KV_FENCED once another client holds the key's lock",
  {},
  async (t, c) => {
    const previous = c.sim.addClient();
    const lock = await previous.client.lock('leader');
    await lock.put('first', { ephemeral: true });
    const watch = await synced(c, { key: 'leader' });
    const waiting = c.client.lock('leader');
    const route = [previous.process.host, c.primary.host] as const;
    let isInFlight = false;
    beforeSending(c, previous, 'ATOM', 1, () => {
      isInFlight = true;
      c.sim.network.cut(...route);
    });
    const late = lock.put('late', { ephemeral: true }).catch(({ code }) => code);
    await c.until(() => isInFlight);
    await c.client.admin().breakLock('leader');
    await (await waiting).put('second', { ephemeral: true });
    c.sim.network.heal(...route);
    t.is(await late, 'KV_FENCED');
    await c.sleep(500);
    t.is(await c.client.get('leader'), 'second');
    t.deepEqual(watch.take(), ['release leader', 'write leader=second']);
  },
);

scenario(
  'C19: an ephemeral key is deleted when its session expires, even while `delayMs` keeps its lock unavailable',
  {},
  async (t, c) => {
    const holder = c.sim.addClient({ leaseMs: 2000 });
    const lock = await holder.client.lock('leader', { delayMs: 20_000 });
    await lock.put('first', { ephemeral: true });
    const watch = await synced(c, { key: 'leader' });
    holder.process.crash(true);
    t.deepEqual(await watch.through('release leader'), ['release leader']);
    t.is(await c.client.tryLock('leader'), null);
    t.is(await c.client.get('leader'), null);
    // The key is no longer ephemeral, so the end of the delay must leave it alone.
    await c.client.put('leader', 'persistent');
    t.is((await c.client.lock('leader')).value, 'persistent');
    t.deepEqual(await replicaVerdicts(c), ['same']);
  },
);

scenario(
  "C22: when a client crashes, another client's `register()` of the same ephemeral key waits until the crashed client's session expires",
  {},
  async (t, c) => {
    const crashed = c.sim.addClient({ leaseMs: 2000 });
    await crashed.client.register('svc/a', 'old');
    const watch = await synced(c, { prefix: 'svc/' });
    crashed.process.crash(true);
    const registering = c.client.register('svc/a', 'new');
    t.true(await c.waits(registering));
    await registering;
    await c.sleep(10_000);
    t.deepEqual(watch.take(), ['release svc/a', 'write svc/a=new']);
  },
);

scenario(
  'C22: when a network partition deletes an ephemeral key created by `register()`, the client recreates it with the latest value on reconnecting',
  {},
  async (t, c) => {
    const { client, process } = c.sim.addClient({ leaseMs: 2000 });
    const registration = await client.register('svc/a', 'old');
    const events: string[] = [];
    registration.on('lost', () => events.push('lost')).on('restored', () => events.push('restored'));
    const watch = await synced(c, { prefix: 'svc/' });
    for (const { host } of c.seats) c.sim.network.cut(process.host, host);
    t.deepEqual(await watch.through('release svc/a'), ['release svc/a']);
    t.deepEqual(events, ['lost']);
    await t.throwsAsync(registration.update('new'), { code: 'KV_LOCK_LOST' });
    for (const { host } of c.seats) c.sim.network.heal(process.host, host);
    await c.until(() => registration.registered);
    t.deepEqual(await watch.through('write svc/a=new'), ['write svc/a=new']);
    t.deepEqual(events, ['lost', 'restored']);
  },
);

scenario('C21: a key stays ephemeral through a snapshot and a failover', {}, async (t, c) => {
  const registration = await c.sim.addClient().client.register('svc/a', '1');
  registration.on('lost', (error) => t.fail(error.message));
  for (const backup of c.backups) await rebuild(c, backup);
  t.deepEqual(await replicaVerdicts(c), ['same']);
  c.kill([c.primary]);
  await t.throwsAsync(c.client.put('svc/a', 'other'), { code: 'KV_FENCED' });
  await registration.update('2');
  await c.sleep(30_000);
  t.is(await c.client.get('svc/a'), '2');
  await registration.close();
  t.is(await c.client.get('svc/a'), null);
});
