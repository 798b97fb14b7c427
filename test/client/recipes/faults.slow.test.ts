/** The recipes on a simulated cluster, with failing nodes and clients, a full node and a restricted user. */
import { once } from 'node:events';
import type { Client } from '../../../src/client/client.ts';
import { counterKey } from '../../../src/client/input/recipe-names.ts';
import type { BarrierWaitOptions } from '../../../src/client/recipes/barrier.ts';
import type { KeyvalError } from '../../../src/errors.ts';
import { formatHash } from '../../../src/node/access/hash-text.ts';
import { hashPassword } from '../../../src/protocol/password-proofs.ts';
import type { SimClient } from '../../../src/testing/cluster/sim-cluster.ts';
import { simCrypto } from '../../../src/testing/world/sim-random.ts';
import { beforeSending, nodeOf } from '../../node/support/coordination.ts';
import { LOCAL_THROUGH, type StoredCluster, scenario } from '../../node/support/stored-cluster.ts';

const WINDOW = { limit: 2, windowMs: 600_000 };
const YEAR = { periodMs: 365 * 86_400_000 };
const LEASE_MS = 1000;
/** Each fault is injected at these times after the start of a call, which cover all its round trips. */
const STEPS_MS = Array.from({ length: 16 }, (_, step) => step * 0.4);

/** Returns a client that has a session, so that its next call starts without connecting. */
async function connected(c: StoredCluster, leaseMs: number = LEASE_MS): Promise<SimClient> {
  const added = c.sim.addClient({ leaseMs });
  await added.client.lock('warm-up', (lock) => lock.put(''));
  return added;
}

/** Kills the process, or pauses it for longer than its lease. */
async function disturb(c: StoredCluster, { process }: SimClient, fault: string): Promise<void> {
  if (fault === 'killed') return process.crash(true);
  process.pause();
  await c.sleep(3 * LEASE_MS);
  process.resume();
}

function callsOf(client: Client, name: string, body: () => void): Record<string, () => Promise<unknown>> {
  return {
    lead: () => client.lead(name, { value: 'me' }, body),
    leaders: async () => {
      for await (const _ of client.leaders(name)) break;
    },
    barrier: () => client.barrier(name, 1).wait(),
    countDown: () => client.latch(name, 1).countDown('a'),
    wait: () => client.latch(name, 1).wait(),
    reset: () => client.latch(name, 1).reset(),
    consume: () => client.rateLimiter(name, WINDOW).consume('a'),
    oncePer: () => client.oncePer(name, YEAR, body),
  };
}

for (const fault of ['killed', 'paused']) {
  scenario(
    `C23: two leaders never overlap if a candidate is ${fault} at any point of the election`,
    {},
    async (t, c) => {
      const phases = new Set<boolean>();
      for (const stepMs of STEPS_MS) {
        const [name, victim] = [`lead-${stepMs}`, await connected(c)];
        const terms: { readonly held: boolean }[] = [];
        const first = victim.client.lead(name, { value: 'victim' }, async (leadership) => {
          if (terms.push(leadership) === 1) await once(leadership.signal, 'abort');
        });
        await c.sleep(stepMs);
        phases.add(terms.length > 0);
        const disturbed = disturb(c, victim, fault);
        await c.client.lead(name, { value: 'rival' }, async (leadership) => {
          t.false(terms.some(({ held }) => held));
          t.is(await c.client.get(name), 'rival');
          terms.push(leadership);
        });
        await disturbed;
        if (fault === 'paused') await first.then(() => victim.client.close());
      }
      t.is(phases.size, 2);
    },
  );

  scenario(
    `C25: a participant that is ${fault} while joining a barrier neither opens it early nor blocks it`,
    {},
    async (t, c) => {
      for (const stepMs of STEPS_MS) {
        const [name, victim] = [`early-${stepMs}`, await connected(c)];
        const first = victim.client.barrier(name, 2).wait();
        await c.sleep(stepMs);
        const disturbed = disturb(c, victim, fault);
        await c.sleep(10);
        const second = c.client.barrier(name, 2).wait();
        await c.sleep(2 * LEASE_MS);
        t.true(await c.waits(second));
        await disturbed;
        await Promise.all([second, fault === 'paused' ? first : c.client.barrier(name, 2).wait()]);
        if (fault === 'paused') await victim.client.close();
      }
    },
  );

  scenario(
    `C28: if a client is ${fault} at any point of a once-per-period job (oncePer), the job still runs, and later calls in that period skip it`,
    {},
    async (t, c) => {
      for (const stepMs of STEPS_MS) {
        const [name, victim] = [`{once-${stepMs}}`, await connected(c)];
        const run = (client: Client, atMostOnce: boolean, job: string): Promise<boolean> =>
          client.oncePer(job, { ...YEAR, atMostOnce }, (fence) => client.incr(`${job}/runs`, 1, { fence }));
        const first = run(victim.client, false, name).catch(() => false);
        run(victim.client, true, `${name}/at-most`).catch(() => false);
        await c.sleep(stepMs);
        const disturbed = disturb(c, victim, fault);
        const [ran] = await Promise.all([
          run(c.client, false, name),
          run(c.client, true, `${name}/at-most`),
          disturbed,
        ]);
        if (fault === 'paused') t.false((await first) && ran);
        t.not(await c.client.get(`${name}/runs`), null);
        t.true(Number(await c.client.get(`${name}/at-most/runs`)) <= 1);
        t.false(await run(c.client, false, name));
        if (fault === 'paused') await victim.client.close();
      }
    },
  );
}

scenario(
  'when 1,024 callers in two clients wait at one barrier, each client opens only one watch on the node',
  {},
  async (t, c) => {
    const clients = (await Promise.all([connected(c, 10_000), connected(c, 10_000)])).map(({ client }) => client);
    const wait = (index: number): Promise<void> => (clients[index % 2] as Client).barrier('large', 1024).wait();
    const waits = Array.from({ length: 1023 }, (_, index) => wait(index));
    t.true(await c.waits(Promise.race(waits)));
    t.is(nodeOf(c.primary).dataPlane.polls.size, 2);
    await Promise.all([...waits, wait(1023)]);
    await c.sleep(100);
    t.is(nodeOf(c.primary).dataPlane.polls.size, 0);
  },
);

for (const ending of ['times out', 'aborts']) {
  scenario(
    `C25: if a participant of a barrier ${ending} just as the last one arrives, then either all participants pass the barrier or all fail`,
    {},
    async (t, c) => {
      const clients = (await Promise.all([connected(c), connected(c), connected(c)])).map(({ client }) => client);
      const outcomes = new Set<string>();
      for (let step = 0; step < 60; step += 1) {
        const wait = (index: number, options: BarrierWaitOptions): Promise<string> =>
          (clients[index % 3] as Client)
            .barrier(`race/${step}`, 4)
            .wait(options)
            .then(
              () => 'passed',
              () => 'failed',
            );
        const aborter = new AbortController();
        void c.sleep(50).then(() => aborter.abort());
        const leaving = ending === 'aborts' ? { signal: aborter.signal } : { waitMs: 50 };
        const last = c.sleep(38 + step / 4).then(() => wait(3, { waitMs: 500 }));
        outcomes.add(
          (await Promise.all([wait(0, leaving), wait(1, leaving), wait(2, { waitMs: 500 }), last])).join(' '),
        );
      }
      t.deepEqual([...outcomes].sort(), ['failed failed failed failed', 'passed passed passed passed']);
    },
  );
}

scenario(
  'C25: a barrier counts its last participant exactly once even if that process pauses while joining',
  {},
  async (t, c) => {
    const phases = new Set<boolean>();
    for (const stepMs of STEPS_MS) {
      const [name, victim] = [`last-${stepMs}`, await connected(c)];
      const first = c.client.barrier(name, 2).wait();
      await c.sleep(100);
      const last = victim.client.barrier(name, 2).wait();
      await c.sleep(stepMs);
      const disturbed = disturb(c, victim, 'paused');
      phases.add(await c.waits(first));
      // A participant that was counted before its pause must not be counted again for the next group.
      await c.sleep(LEASE_MS);
      const next = c.client.barrier(name, 2).wait();
      await Promise.all([first, disturbed]);
      const waiting = await Promise.all([c.waits(last), c.waits(next)]);
      t.is(waiting.filter(Boolean).length, 1);
      await Promise.all([last, next, c.client.barrier(name, 2).wait()]);
      await victim.client.close();
    }
    t.is(phases.size, 2);
  },
);

scenario('aborting lead(), oncePer() or a wait on a barrier or latch leaves no lock behind', {}, async (t, c) => {
  const { client } = await connected(c, 10_000);
  for (const stepMs of STEPS_MS) {
    const holders = await c.client.lock(['lead', 'once']);
    const stop = new AbortController();
    const { signal } = stop;
    const calls = [
      client.lead('lead', { value: '', signal }, (term) => c.sleep(50).then(() => term.signal.throwIfAborted())),
      client.oncePer('once', { ...YEAR, signal }, () => c.sleep(50)),
      client.barrier('barrier', 2).wait({ signal }),
      client.latch('latch', 1).wait({ signal }),
    ].map((call) => t.throwsAsync(call, { code: 'KV_ABORTED' }));
    await holders.release();
    await c.sleep(stepMs);
    stop.abort();
    await Promise.all(calls);
    await c.sleep(50);
    t.deepEqual((await c.client.admin().locks()).locks, []);
  }
});

scenario('barriers, latches, leader elections and rate limit counters survive a failover', {}, async (t, c) => {
  const { client } = await connected(c, 10_000);
  const seen: (string | undefined)[] = [];
  const observing = (async () => {
    for await (const leader of client.leaders('lead')) if (seen.push(leader?.value) === 3) break;
  })();
  const latch = client.latch('latch', 2);
  await c.until(() => seen.length === 1);
  const leading = client.lead('lead', { value: 'me' }, ({ token }) => latch.wait().then(() => token));
  const arrived = client.barrier('barrier', 2).wait();
  await latch.countDown('a');
  await client.rateLimiter('rate', WINDOW).consume('a');
  await c.sleep(100);
  const victim = await connected(c, 10_000);
  beforeSending(c, victim, 'ATOM', 1, () => c.sim.world.schedule(null, 0.5, () => c.kill([c.primary])));
  t.like(await victim.client.rateLimiter('rate', WINDOW).consume('a'), { allowed: true, remaining: 0 });
  t.is(await latch.countDown('a'), 1);
  await Promise.all([leading, observing, arrived, latch.countDown('b'), victim.client.barrier('barrier', 2).wait()]);
  t.deepEqual(seen, [undefined, 'me', undefined]);
});

scenario(
  'coordination primitives resume after a long outage and a restart from the backing store',
  { store: LOCAL_THROUGH },
  async (t, c) => {
    const { client } = await connected(c);
    const latch = client.latch('latch', 2);
    const tokens: bigint[] = [];
    const leading = client.lead('lead', { value: 'me' }, async ({ token, signal }) => {
      if (tokens.push(token) === 1) await once(signal, 'abort');
    });
    await client.barrier('barrier', 1).wait();
    await c.sleep(100);
    const waiters = [leading, latch.wait(), client.barrier('barrier', 2).wait()];
    await latch.countDown('a');
    await client.rateLimiter('rate', WINDOW).consume('a', { cost: 2 });
    t.true(await client.oncePer('once', YEAR, () => c.sleep(100)));
    c.kill();
    waiters.push(latch.wait());
    await t.throwsAsync(client.lead('other', { value: '', waitMs: 0 }, () => t.fail()));
    await c.sleep(20_000);
    await c.start();
    t.is(await latch.countDown('a'), 1);
    t.false((await client.rateLimiter('rate', WINDOW).consume('a')).allowed);
    t.false(await client.oncePer('once', YEAR, () => t.fail()));
    await Promise.all([...waiters, latch.countDown('b'), c.client.barrier('barrier', 2).wait()]);
    t.true(tokens.length === 2 && (tokens[1] as bigint) > (tokens[0] as bigint));
  },
);

scenario(
  'the timeout error of a latch, semaphore or similar primitive says what it was waiting for',
  {},
  async (t, c) => {
    const { client } = c;
    const busy = (call: Promise<unknown>, message: RegExp) => t.throwsAsync(call, { code: 'KV_LOCK_BUSY', message });
    await client.latch('latch', 3).countDown('a');
    for (const waitMs of [0, 500]) await busy(client.latch('latch', 3).wait({ waitMs }), /counted down: 1 of 3$/);
    await Promise.all(
      [500, 5000].map((waitMs, at) =>
        busy(client.barrier('barrier', 3).wait({ waitMs }), at === 0 ? /arrived: 2 of 3$/ : /arrived: 1 of 3$/),
      ),
    );
    await using _permit = await client.semaphore('gpu', 1).acquire();
    await busy(client.semaphore('gpu', 1).acquire({ waitMs: 0 }), /keyval locks show 'gpu'/);
    await using _leader = await client.lock('lead');
    await busy(
      client.lead('lead', { value: '', waitMs: 500 }, () => t.fail()),
      /^(?!.*unavailable)/,
    );
  },
);

for (const isDownFirst of [true, false]) {
  scenario(
    `a wait for leadership, a latch or a barrier that starts ${isDownFirst ? 'during' : 'before'} a cluster outage fails once waitMs has passed`,
    {},
    async (t, c) => {
      const { client } = await connected(c, 10_000);
      await c.client.lock('lead');
      if (isDownFirst) c.kill();
      await c.sleep(100);
      const waitMs = 2000;
      const expected = { code: 'KV_LOCK_BUSY', message: /the cluster was unavailable/ };
      const ended = [
        client.lead('lead', { value: '', waitMs }, () => t.fail()),
        client.latch('latch', 1).wait({ waitMs }),
        client.barrier('barrier', 2).wait({ waitMs }),
      ].map((call) => t.throwsAsync<new () => KeyvalError>(call, expected));
      await c.sleep(100);
      if (!isDownFirst) c.kill();
      await c.sleep(waitMs + 300);
      t.deepEqual(await Promise.all(ended.map((call) => c.waits(call))), [false, false, false]);
      // A lock request that was in flight when the nodes crashed has an unknown outcome.
      t.like((await ended[0])?.cause, { code: isDownFirst ? 'KV_UNREACHABLE' : 'KV_AMBIGUOUS' });
    },
  );
}

for (const leaseMs of [LEASE_MS, 10_000]) {
  scenario(
    `a candidate in a leader election gives up after waitMs if all nodes fail just after it acquires the leader lock (lease ${leaseMs} ms)`,
    {},
    async (t, c) => {
      const candidate = await connected(c, leaseMs);
      beforeSending(c, candidate, 'ATOM', 1, () => c.kill());
      const ended = t.throwsAsync(
        candidate.client.lead('lead', { value: '', waitMs: 2000 }, () => t.fail()),
        { code: 'KV_LOCK_BUSY', message: /the cluster was unavailable/ },
      );
      await c.sleep(2500);
      t.false(await c.waits(ended));
    },
  );
}

scenario(
  "if a candidate's lease expires during a leader election and the cluster then goes down, lead() still gives up after the original waitMs",
  {},
  async (t, c) => {
    const candidate = await connected(c);
    beforeSending(c, candidate, 'ATOM', 1, () => c.sim.world.schedule(null, 0, () => candidate.process.pause()));
    const ended = t.throwsAsync(
      candidate.client.lead('lead', { value: 'me', waitMs: 4000 }, () => t.fail()),
      { code: 'KV_LOCK_BUSY', message: /the cluster was unavailable/ },
    );
    await c.sleep(100);
    t.is(await c.client.get('lead'), 'me');
    await c.sleep(2900);
    c.kill();
    candidate.process.resume();
    await c.sleep(1500);
    t.false(await c.waits(ended));
  },
);

scenario(
  "C23: after all nodes restart, a new leader starts only when the previous leader's lease has expired",
  { store: LOCAL_THROUGH },
  async (t, c) => {
    const old = await connected(c, 10_000);
    const term = await new Promise<{ readonly held: boolean }>((resolve) => {
      void old.client.lead('lead', { value: 'old' }, (leadership) => new Promise(() => resolve(leadership)));
    });
    old.process.pause();
    await c.killAndStart();
    t.true(term.held);
    t.false(await c.client.lead('lead', { value: 'new' }, () => term.held));
  },
);

scenario(
  'a rate limit window, a once-per-period job and a latch with a TTL each reset when they expire',
  { partitions: 4 },
  async (t, c) => {
    const { client } = c;
    const limiter = client.rateLimiter('rate', { limit: 1, windowMs: 5000 });
    const latch = client.latch('latch', 3, { ttlMs: 5000 });
    const periods: number[] = [];
    for (let round = 0; round < 2; round += 1) {
      t.deepEqual([await latch.countDown('a'), await latch.countDown('b')], [2, 1]);
      t.true(await client.oncePer('once', { periodMs: 5000 }, ({ period }) => periods.push(period)));
      t.true((await limiter.consume('a')).allowed);
      // A simulated machine's clock may run 1/12 too slowly.
      await c.sleep((await limiter.consume('a')).retryAfterMs * 1.25);
    }
    t.is(new Set(periods).size, 2);
    for await (const { key, ttlMs } of client.text.scan()) t.not(ttlMs, null, key);
    const partitionsOf = async (name: string): Promise<number> => {
      const located = await Promise.all([...'abcdefgh', '{x}'].map((id) => client.locate(counterKey(name, id))));
      return new Set(located.map(({ partition }) => partition)).size;
    };
    t.true((await partitionsOf('rate')) > 1);
    t.is(await partitionsOf('{rate}'), 1);
  },
);

scenario(
  'counting down a latch, consuming rate limit quota and starting a once-per-period job fail on a node at its memory limit',
  { memoryBytesMax: 2 ** 22 },
  async (t, c) => {
    const { client } = c;
    const filled: string[] = [];
    for (const size of [60_000, 2000, 50, 0]) {
      const put = (key: string) =>
        client.put(key, 'x'.repeat(size)).then(
          () => filled.push(key),
          () => 0,
        );
      while ((await put(`fill/${filled.length}`)) > 0);
    }
    const calls = callsOf(client, 'full', () => t.fail());
    for (const name of ['countDown', 'consume', 'oncePer'])
      await t.throwsAsync(calls[name] as () => Promise<unknown>, { code: 'KV_OUT_OF_MEMORY' }, name);
    await client.deleteMany(filled);
    await c.sleep(5000);
    for (const call of Object.values(callsOf(client, 'full', () => undefined))) await call();
  },
);

const passwordHash = formatHash(await hashPassword(simCrypto, 'password', Buffer.alloc(16, 1)));

scenario(
  'every coordination primitive works for a user with permissions only for its key prefix',
  { secret: Buffer.from('secret'), partitions: 4 },
  async (t, c) => {
    const users = [{ name: 'anna', passwordHash, read: ['own/', 'lock/'], write: ['own/'], lock: ['own/', 'lock/'] }];
    for (const seat of c.seats) nodeOf(seat).context.access.replace({ users });
    const { client } = c.sim.addClient({ user: 'anna', password: 'password' });
    for (const name of ['own/a', 'own/{t}/a'])
      for (const call of Object.values(callsOf(client, name, () => undefined))) await call();
    for (const [name, call] of Object.entries(callsOf(client, 'other/a', () => t.fail())))
      await t.throwsAsync(call, { code: 'KV_FORBIDDEN' }, name);
    await t.throwsAsync(
      client.oncePer('lock/a', YEAR, () => t.fail()),
      { code: 'KV_FORBIDDEN' },
    );
  },
);
