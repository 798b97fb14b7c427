/** R22, R31: a session's first write is pipelined after its attach request. */
import test from 'ava';
import { shortestLeaseMs } from '../../../src/node/partition/partition-sessions.ts';
import { LOCK_OWNER } from '../../../src/protocol/hello-codec.ts';
import { ENDED_SESSIONS_MIN } from '../../../src/state/ended-sessions.ts';
import { BALANCER, type SimClient } from '../../../src/testing/cluster/sim-cluster.ts';
import { timed } from '../../client/support/outages.ts';
import { handOver, rebuild, stateOf } from '../support/coordination.ts';
import { LOCAL_THROUGH, type Setup, type StoredCluster, scenario } from '../support/stored-cluster.ts';

const AMBIGUOUS = { code: 'KV_AMBIGUOUS' };
/** Every link has a round trip of exactly 10 ms. */
const FAR: Setup = {
  secret: Uint8Array.of(1, 2, 3, 4),
  prepare: ({ sim: { network } }) => {
    const link = network.link.bind(network);
    network.link = (from, to) => Object.assign(link(from, to), { latencyMs: () => 5 });
  },
};

async function connected(c: StoredCluster, leaseMs = 10_000, relay?: string): Promise<SimClient> {
  const options = { leaseMs, timeoutMs: 60_000, directRouting: relay === undefined };
  const added = c.sim.addClient(options, undefined, relay === undefined ? undefined : [relay]);
  await c.sleep(200);
  return added;
}

/** Breaks the connection on which the client sends next, and delivers those bytes after `ms`. */
function delayNextBytes({ sim: { network } }: StoredCluster, { process }: SimClient, ms: number): undefined {
  const { delayOf } = network;
  network.delayOf = (end): number => {
    if (end.process !== process) return 0;
    network.delayOf = delayOf;
    return ms;
  };
}

/** Keeps all replies from the client until the returned function breaks its connections. */
function loseReplies({ seats, sim: { network } }: StoredCluster, { process }: SimClient): () => void {
  for (const end of network.ends) if (end.other?.process === process) end.deliver = (): boolean => true;
  process.timers.after(1, () => process.pause());
  return () => {
    for (const { host } of seats) network.reset(host, process.host);
    process.resume(true);
  };
}

function forgetEndedSessions(c: StoredCluster, seat = c.primary): void {
  const { endedSessions, appliedTimeMs } = stateOf(seat);
  for (let count = 0; count < 2 * ENDED_SESSIONS_MIN; count += 1) endedSessions.add(new Uint8Array(16), appliedTimeMs);
}

scenario(
  'a new client needs 5 round trips for a put or lock, 2 for each further partition and 1 to close',
  { ...FAR, partitions: 4, hasExactClocks: true },
  async (t, c) => {
    const roundTrips = async (call: () => Promise<unknown>): Promise<number> => {
      const { code, ms } = await timed(c, call);
      t.is(code, 'ok');
      return Math.round(ms / 10);
    };
    t.true((await roundTrips(() => c.sim.addClient().client.lock('raises the lease bound'))) <= 7);
    t.is(await roundTrips(() => c.sim.addClient().client.lock('job')), 5);
    const { client } = c.sim.addClient();
    t.is(await roundTrips(() => client.put('a', '1')), 5);
    await c.sleep(61_000);
    for (const key of 'bcdefgh') t.is(await roundTrips(() => client.put(key, '1')), 2);
    t.is(client.dispatcher.session.attached().length, 4);
    t.is(await roundTrips(() => client.close()), 1);
  },
);

scenario(
  'raising the lease bound adds 1 round trip to a first lock on the commander, and 2 elsewhere',
  FAR,
  async (t, c) => {
    for (const [isCommander, roundTrips] of [
      [true, 6],
      [false, 7],
    ] as const) {
      const seat = c.backups.find(({ node }) => node?.context.control.isCommander === isCommander);
      if (seat !== undefined) await handOver(c, seat);
      const { ms } = await timed(c, () => c.sim.addClient({ leaseMs: roundTrips * 1000 }).client.lock(`${roundTrips}`));
      t.is(Math.round(ms / 10), roundTrips);
    }
  },
);

scenario('a delayed first write has no second effect, whatever has happened to its session', {}, async (t, c) => {
  const events: Record<string, (sender: SimClient) => Promise<unknown>> = {
    nothing: async () => undefined,
    closed: ({ client }) => client.close(),
    forgotten: ({ client }) =>
      client
        .close()
        .then(() => c.sleep(50))
        .then(() => forgetEndedSessions(c)),
    moved: ({ client }) => handOver(c, c.backups[0]).then(() => client.close()),
  };
  for (const isRelayed of [false, true])
    for (const [name, event] of Object.entries(events)) {
      const sender = await connected(c, 10_000, isRelayed ? c.backups[0].address : undefined);
      const key = `${name} ${isRelayed}`;
      delayNextBytes(c, sender, 1000);
      const write = sender.client.incr(key);
      t.not(sender.client.dispatcher.session.at(0).first, null, key);
      await write;
      await event(sender);
      await c.sleep(1200);
      t.is(await c.client.get(key), '1', key);
    }
});

scenario('a delayed first write has no effect after its client has closed, or a lease later', {}, async (t, c) => {
  for (const [leaseMs, closes] of [
    [10_000, true],
    [500, false],
  ] as const) {
    const sender = await connected(c, leaseMs);
    const abort = new AbortController();
    delayNextBytes(c, sender, 1000);
    const failed = t.throwsAsync(sender.client.put('a', '1', { signal: abort.signal }), AMBIGUOUS);
    await c.sleep(2);
    abort.abort();
    await Promise.all([failed, c.sleep(300)]);
    if (closes) await sender.client.close();
    await c.sleep(1000);
    t.is(await c.client.get('a'), null);
  }
});

scenario(
  'a first write whose reply is lost takes effect once, and is in doubt only if its session has ended',
  { stores: [LOCAL_THROUGH] },
  async (t, c) => {
    const expireAndRebuild = async (): Promise<void> => {
      const [successor] = c.backups;
      await c.sleep(1000);
      await rebuild(c, successor);
      await handOver(c, successor);
    };
    for (const [key, leaseMs, event, code] of [
      ['failover', 10_000, () => rebuild(c, c.primary), 'ok'],
      ['expiry', 500, () => c.sleep(1000), 'KV_AMBIGUOUS'],
      ['snapshot', 500, expireAndRebuild, 'KV_AMBIGUOUS'],
      ['restart', 10_000, () => c.killAndStart(), 'KV_AMBIGUOUS'],
    ] as const) {
      await c.stored();
      const sender = await connected(c, leaseMs);
      const resume = loseReplies(c, sender);
      const outcome = timed(c, () => sender.client.incr(key));
      await c.sleep(300);
      await event();
      resume();
      t.is((await outcome).code, code, key);
      t.is(Number(await sender.client.incr(key)), 2, key);
    }
  },
);

scenario(
  'first writes succeed in the order of their calls if the ticket is rejected or the primary is dead',
  {},
  async (t, c) => {
    for (const event of [() => undefined, () => forgetEndedSessions(c), () => c.sim.crashNode(c.primary, true)]) {
      const { client } = await connected(c);
      await c.client.put('advances the log time', '');
      event();
      const revisions = await Promise.all([...'abab'].map((key) => client.put(key, '1')));
      t.deepEqual(
        revisions,
        revisions.toSorted((one, other) => Number(one - other)),
      );
    }
  },
);

scenario(
  'a first write survives a failover to replicas that have forgotten the time of the login',
  {},
  async (t, c) => {
    const { client } = await connected(c);
    await c.client.put('advances the log time', '');
    await c.sleep(500);
    for (const seat of c.backups) forgetEndedSessions(c, seat);
    c.sim.crashNode(c.primary, true);
    const write = client.incr('a');
    t.not(client.dispatcher.session.at(0).first, null);
    t.is(Number(await write), 1);
  },
);

scenario(
  "a first write takes effect once if the client's clock is fast and its session is forgotten",
  {},
  async (t, c) => {
    for (const key of ['lost reply', 'delayed']) {
      const sender = await connected(c, 1000);
      for (const link of sender.client.dispatcher.router.links) link.welcomedAtMs -= 3000;
      const resume = key === 'delayed' ? delayNextBytes(c, sender, 3200) : loseReplies(c, sender);
      const write = sender.client.incr(key).then(() => sender.client.close());
      t.not(sender.client.dispatcher.session.at(0).first, null, key);
      await c.sleep(2000);
      forgetEndedSessions(c);
      resume?.();
      await Promise.all([write, c.sleep(1500)]);
      t.is(await c.client.get(key), '1', key);
    }
  },
);

scenario(
  'a lost first write is retried at a primary that has since forgotten which sessions ended',
  {},
  async (t, c) => {
    const events = {
      'many ends': async () => forgetEndedSessions(c),
      snapshot: async () => {
        const [successor] = c.backups;
        await rebuild(c, successor);
        await handOver(c, successor);
      },
    };
    for (const [key, event] of Object.entries(events)) {
      const sender = await connected(c);
      delayNextBytes(c, sender, 5000);
      const resume = loseReplies(c, sender);
      const outcome = timed(c, () => sender.client.incr(key));
      await c.sleep(100);
      await c.client.put('advances the log time', '');
      await event();
      t.not(sender.client.dispatcher.session.at(0).first, null, key);
      resume();
      t.is((await outcome).code, 'ok', key);
      await c.sleep(5000);
      t.is(await c.client.get(key), '1', key);
    }
  },
);

scenario('a first write is not repeated if its session is forgotten as soon as it expires', {}, async (t, c) => {
  const sender = await connected(c, 2000);
  const resume = loseReplies(c, sender);
  const failed = t.throwsAsync(sender.client.incr('a'), AMBIGUOUS);
  await c.sleep(100);
  await c.until(() => stateOf(c.primary).attachments.findSession(sender.client.dispatcher.session.id, 0) < 0);
  forgetEndedSessions(c);
  resume();
  await failed;
  t.is(await c.client.get('a'), '1');
});

scenario('a closing client discards its ticket, and its first write takes effect once', FAR, async (t, c) => {
  const { client } = await connected(c);
  const outcome = timed(c, () => client.incr('a'));
  await c.sleep(7);
  const { session } = client.dispatcher;
  const { first } = session.at(0);
  await Promise.all([client.destroy(), outcome, c.sleep(200)]);
  t.is(first?.ticket, null);
  t.is(await c.client.get('a'), '1');
  t.is(stateOf(c.primary).attachments.findSession(session.id, 0), -1);
});

test('the session of a lock handle may expire after a second, whatever its lease', (t) => {
  const session = new Uint8Array(16).fill(1);
  t.is(shortestLeaseMs(session, 10_000), 10_000);
  session.set(LOCK_OWNER);
  t.is(shortestLeaseMs(session, 10_000), 1000);
});

scenario('a first write waits for its attachment if the login was 50 days ago', {}, async (t, c) => {
  const { client } = await connected(c);
  const { router, session } = client.dispatcher;
  session.pauses.resumedAtMs = Number.NEGATIVE_INFINITY;
  for (const link of router.links) link.welcomedAtMs -= 50 * 86_400_000;
  const write = client.incr('a');
  t.true(session.at(0).first === null);
  t.is(Number(await write), 1);
});

scenario('a first write is pipelined and takes effect once through a relay or a load balancer', FAR, async (t, c) => {
  for (const [index, endpoint] of [c.backups[0].address, BALANCER, BALANCER, BALANCER].entries()) {
    const key = `k${index}`;
    const { client } = await connected(c, 10_000, endpoint);
    const isRelayed = client.dispatcher.router.linkOf(0)?.relayedBy !== null;
    t.true(isRelayed || endpoint === BALANCER);
    const { ms } = await timed(c, () => client.incr(key));
    t.is(Math.round(ms / 10), isRelayed ? 3 : 2, key);

    const sender = await connected(c, 10_000, endpoint);
    const resume = loseReplies(c, sender);
    const write = sender.client.incr(key);
    await c.sleep(300);
    t.is(await c.client.get(key), '2', key);
    resume();
    t.is(Number(await write), 2, key);
  }
});

scenario('a login reply has at most 256 tickets', { nodes: 1, partitions: 512 }, async (t, c) => {
  const { client } = await connected(c);
  t.is(client.dispatcher.router.links[0]?.tickets?.size, 256);
});

scenario('a first lock is free after an abort or a close that precedes its grant', FAR, async (t, c) => {
  await c.client.lock('raises the lease bound');
  for (const key of ['aborted', 'delayed', 'closed']) {
    const sender = await connected(c);
    const abort = new AbortController();
    if (key === 'delayed') delayNextBytes(c, sender, 300);
    const failed = t.throwsAsync(sender.client.lock(key, { signal: abort.signal }));
    await c.sleep(2);
    if (key === 'closed') await sender.client.destroy();
    else abort.abort();
    await Promise.all([failed, c.sleep(500)]);
    await t.notThrowsAsync(c.client.lock(key, { waitMs: 0 }), key);
  }
});

scenario('a first lock is held although its commit took longer than its lease', {}, async (t, c) => {
  await c.client.lock('raises the lease bound');
  const { client } = await connected(c, 200);
  const [{ process }] = c.backups;
  process?.pause();
  const [lock] = await Promise.all([client.lock('job'), c.sleep(250).then(() => process?.resume(true))]);
  await c.sleep(500);
  t.true(lock.held);
});

scenario('a first write fails definitely if the primary has lost its backups', {}, async (t, c) => {
  c.kill(c.backups);
  await t.throwsAsync(c.sim.addClient({ timeoutMs: 500 }).client.put('a', '1'), { code: 'KV_NO_QUORUM' });
});
