/** Schedules, cached values, distributed items and hold limits for a restricted user, over TLS, on two versions. */
import { once } from 'node:events';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import type { ExecutionContext } from 'ava';
import { startNode } from '../../src/index.ts';
import { Certificates } from '../../tools/certificates.ts';
import { reservePort } from '../../tools/reserve-port.ts';
import { library, released } from '../../tools/upgrade/versions.ts';
import { connect } from '../helpers/connect.ts';
import { needs } from '../helpers/needs.ts';
import { PASSWORD, usersText } from '../helpers/users.ts';

const SECRET = '5b0e7d21c94a48f3a6d1e08c7f2b9354';
const OWN = ['{app}/'];
const ITEMS = ['a', 'b', 'c', 'd', 'e', 'f'];
const PATIENT = { timeoutMs: 30_000, connectTimeoutMs: 30_000, leaseMs: 60_000 };

async function releasedLibrary(t: ExecutionContext) {
  t.timeout(180_000);
  const version = await released();
  t.teardown(() => version[Symbol.asyncDispose]());
  return await library(version);
}

/** Returns the options of nodes that require TLS and a login, and those of a client of their restricted user. */
function restrictedAccess(t: ExecutionContext) {
  const certificates = new Certificates();
  t.teardown(() => certificates[Symbol.dispose]());
  const users = join(certificates.folder, 'users.json');
  writeFileSync(users, usersText([{ name: 'app', read: OWN, write: OWN, lock: OWN }]));
  return {
    options: {
      ...certificates.options,
      logLevel: 'silent',
      data: 'none',
      partitions: 4,
      secret: SECRET,
      users,
    } as const,
    login: { ...PATIENT, tls: { caFile: certificates.authority.cert }, user: 'app', password: PASSWORD },
  };
}

needs('git-history')(
  'schedule, cached, distribute and maxHoldMs work for a restricted user over TLS while a mixed-version cluster loses its new node',
  async (t) => {
    const old = await releasedLibrary(t);
    const { options, login } = restrictedAccess(t);
    const port = await reservePort();
    const peers = [0, 1, 2].map((offset) => `127.0.0.1:${port + offset}`);
    const nodes = await Promise.all(
      peers.map((listen, index) => (index === 0 ? startNode : old.startNode)({ ...options, new: true, peers, listen })),
    );
    t.teardown(async () => void (await Promise.all(nodes.map((node) => node.close()))));
    await Promise.all(nodes.map((node) => node.ready()));
    await using oldClient = await old.connect(peers, login);
    await using first = await connect(peers, login);
    await using second = await connect(peers, login);
    const apps = [first, second].map((kv) => kv.namespace('{app}/'));

    const runs: number[] = [];
    const owners = new Map<string, number>();
    const errors: unknown[] = [];
    const stop = new AbortController();
    const common = { signal: stop.signal, onError: (error: unknown) => void errors.push(error) };
    const jobs = apps.flatMap((app, index) => [
      app.schedule('tick', { ...common, everyMs: 200 }, async (run) => {
        await app.incr('ticks', 1, { fence: run });
        runs.push(run.scheduledAt.getTime());
      }),
      app.distribute('tenants', ITEMS, common, async (item, ownership) => {
        if (owners.has(item)) errors.push(`${item} has two owners`);
        owners.set(item, index);
        await app.put(`owner/${item}`, `${index}`, { fence: ownership });
        if (!ownership.signal.aborted) await once(ownership.signal, 'abort');
        owners.delete(item);
      }),
    ]);
    const ended = Promise.race(jobs);
    const shareOf = (index: number): number => [...owners.values()].filter((owner) => owner === index).length;

    for (const phase of ['mixed', 'old']) {
      const target = runs.length + 3;
      while (runs.length < target || shareOf(0) !== 3 || shareOf(1) !== 3) await Promise.race([sleep(20), ended]);
      let computed = 0;
      const compute = async (): Promise<string> => `page ${++computed}`;
      const pages = await Promise.all(apps.map((app) => app.cached(phase, { ttlMs: 600_000 }, compute)));
      t.deepEqual([...pages, await oldClient.get(`{app}/${phase}`)], ['page 1', 'page 1', 'page 1']);

      const stuck = await first.lock(`{app}/stuck-${phase}`, { maxHoldMs: 50, leaseMs: 2000 });
      await using next = await oldClient.lock(stuck.key);
      t.true(stuck.signal.aborted && next.token > stuck.token);
      await t.throwsAsync(first.put('{app}/late', '', { fence: stuck }), { code: 'KV_FENCED' });
      await nodes[0]?.close();
    }

    stop.abort();
    await Promise.all(jobs.map((job) => t.throwsAsync(job, { code: 'KV_ABORTED' })));
    t.deepEqual(errors, []);
    t.deepEqual(runs, [...new Set(runs)].sort());
    t.is(await oldClient.get('{app}/ticks'), `${runs.length}`);
  },
);

needs('git-history')(
  'released clients share items with new ones, take over their failing items, and hide their keys from listings',
  async (t) => {
    const old = await releasedLibrary(t);
    const listen = `127.0.0.1:${await reservePort()}`;
    await using node = await startNode({ logLevel: 'silent', data: 'none', partitions: 1, listen });
    await node.ready();
    await using oldClient = await old.connect([listen], PATIENT);
    await using newClient = await connect([listen], PATIENT);
    const owners = new Map<string, string>();
    let failures = 0;
    const start = (kv: typeof newClient, name: string): (() => Promise<unknown>) => {
      const stop = new AbortController();
      const options = { signal: stop.signal, onError: () => (failures += 1) };
      const call = kv.namespace('{app}/').distribute('tenants', ITEMS, options, async (item, { signal }) => {
        if (owners.has(item)) t.fail(`${item} has two owners`);
        if (name === 'broken') throw new Error('broken');
        owners.set(item, name);
        await once(signal, 'abort');
        await sleep(20);
        owners.delete(item);
      });
      return () => {
        stop.abort();
        return t.throwsAsync(call, { code: 'KV_ABORTED' });
      };
    };
    const shareOf = (name: string): number => [...owners.values()].filter((owner) => owner === name).length;

    const stopOld = start(oldClient, 'old');
    while (shareOf('old') < 6) await sleep(20);
    const stopNew = start(newClient, 'new');
    while (shareOf('old') !== 3 || shareOf('new') !== 3) await sleep(20);
    const stopBroken = start(newClient, 'broken');
    while (failures === 0 || owners.size < 6) await sleep(20);
    await stopNew();
    while (shareOf('old') < 6) await sleep(20);

    const app = newClient.namespace('{app}/', { codec: 'json' });
    const stop = new AbortController();
    const tick = app.schedule('tick', { everyMs: 200, signal: stop.signal }, () => undefined);
    const readKeys = async (): Promise<string> =>
      String(await Array.fromAsync(newClient.text.scan({ prefix: '{app}/' }), ({ key }) => key));
    while (!(await readKeys()).includes('{history}')) await sleep(50);
    await newClient.admin().pauseSchedule('{app}/tick');
    t.regex(await readKeys(), /\{control\}/);
    await app.put('order', { cents: 7 });
    for (const listing of [app, oldClient.namespace('{app}/', { codec: 'json' })])
      t.deepEqual(await Array.fromAsync(listing.scan(), ({ key }) => key), ['order']);
    stop.abort();
    await Promise.all([t.throwsAsync(tick, { code: 'KV_ABORTED' }), stopOld(), stopBroken()]);
  },
);

needs('git-history')(
  'released clients share 60 schedules with new ones, and take over from a drain, for a restricted user over TLS',
  async (t) => {
    const old = await releasedLibrary(t);
    const { options, login } = restrictedAccess(t);
    const listen = `127.0.0.1:${await reservePort()}`;
    await using node = await old.startNode({ ...options, listen });
    await node.ready();
    await using oldClient = await old.connect([listen], login);
    await using newClient = await connect([listen], login);
    const names = Array.from({ length: 60 }, (_, index) => `{app}/job-${index}`);
    const [running, completed] = [new Set<string>(), new Set<string>()];
    const runs = { old: new Set<string>(), new: new Set<string>() };
    const problems: unknown[] = [];
    const start = (kv: typeof newClient, side: 'old' | 'new'): Promise<unknown>[] =>
      names.map((name) => {
        const call = kv.schedule(name, { everyMs: 500, onError: (error) => problems.push(error) }, async (run) => {
          const occurrence = `${name} ${run.scheduledAt.getTime()}`;
          if (running.has(name) || completed.has(occurrence)) problems.push(`${occurrence} ran twice`);
          running.add(name);
          await sleep(200);
          await kv.put('{app}/result', occurrence, { fence: { ...run } });
          running.delete(name);
          completed.add(occurrence);
          runs[side].add(name);
        });
        return t.throwsAsync(call, { code: 'KV_CLOSED' });
      });

    const newCalls = start(newClient, 'new');
    while (runs.new.size < names.length) await sleep(20);
    const oldCalls = start(oldClient, 'old');
    for (const target = completed.size + 4 * names.length; completed.size < target || running.size === 0;)
      await sleep(20);
    await newClient.drain();
    runs.old.clear();
    while (runs.old.size < names.length) await sleep(20);
    await oldClient.close();
    await Promise.all([...newCalls, ...oldCalls]);
    t.deepEqual(problems, []);
  },
);

needs('git-history')('a released client retries a run that has outlasted the drain of a new client', async (t) => {
  const old = await releasedLibrary(t);
  const listen = `127.0.0.1:${await reservePort()}`;
  await using node = await startNode({ logLevel: 'silent', data: 'none', partitions: 1, listen });
  await node.ready();
  await using oldClient = await old.connect([listen], { timeoutMs: 30_000, connectTimeoutMs: 30_000 });
  await using newClient = await connect([listen], { timeoutMs: 30_000, connectTimeoutMs: 30_000 });
  const due = new Date(Date.now() + 5000);
  const errors: unknown[] = [];
  const onError = (error: unknown): number => errors.push((error as { code: string }).code);
  const options = { cron: `${due.getUTCSeconds()} ${due.getUTCMinutes()} * * * *`, onError };
  const [first, second] = [Promise.withResolvers<number>(), Promise.withResolvers<number>()];
  void newClient.schedule('report', options, ({ attempt }) => new Promise(() => first.resolve(attempt)));
  t.is(await first.promise, 1);
  const call = oldClient.schedule('report', options, ({ attempt }) => second.resolve(attempt));
  await newClient.drain({ timeoutMs: 2000 });
  t.deepEqual([await second.promise, errors], [2, ['KV_LOCK_LOST']]);
  await Promise.all([t.throwsAsync(call, { code: 'KV_CLOSED' }), oldClient.close()]);
});

needs('git-history')(
  'a new client without a watch for a schedule obeys an operator with a released client',
  async (t) => {
    const old = await releasedLibrary(t);
    const listen = `127.0.0.1:${await reservePort()}`;
    await using node = await startNode({ logLevel: 'silent', data: 'none', partitions: 1, listen });
    await node.ready();
    await using operator = await old.connect([listen], { timeoutMs: 30_000, connectTimeoutMs: 30_000 });
    await using kv = await connect([listen], { timeoutMs: 30_000, connectTimeoutMs: 30_000 });
    const waiting = new Set(Array.from({ length: 60 }, (_, index) => `job-${index}`));
    const calls = Array.from(waiting, (name) => kv.schedule(name, { cron: '@yearly' }, () => waiting.delete(name)));
    while ((await operator.admin().schedules()).schedules.length < waiting.size) await sleep(100);
    await Promise.all(Array.from(waiting, (name) => operator.admin().runSchedule(name)));
    // Without the poll, ten schedules would sleep for five minutes, which exceeds the test's timeout.
    while (waiting.size > 0) await sleep(100);
    await Promise.all([...calls.map((call) => t.throwsAsync(call, { code: 'KV_CLOSED' })), kv.drain()]);
  },
);
