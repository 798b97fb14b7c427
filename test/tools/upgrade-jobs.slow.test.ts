/** Schedules, cached values, distributed items and hold limits for a restricted user, over TLS, on two versions. */
import { once } from 'node:events';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { startNode } from '../../src/index.ts';
import { Certificates } from '../../tools/certificates.ts';
import { reservePort } from '../../tools/reserve-port.ts';
import { library, RELEASED_VERSION_6, released } from '../../tools/upgrade/versions.ts';
import { connect } from '../helpers/connect.ts';
import { needs } from '../helpers/needs.ts';
import { PASSWORD, usersText } from '../helpers/users.ts';

const SECRET = '5b0e7d21c94a48f3a6d1e08c7f2b9354';
const OWN = ['{app}/'];
const ITEMS = ['a', 'b', 'c', 'd', 'e', 'f'];

needs('git-history')(
  'schedule, cached, distribute and maxHoldMs work for a restricted user over TLS while a mixed-version cluster loses its new node',
  async (t) => {
    t.timeout(180_000);
    await using version = await released(RELEASED_VERSION_6);
    using certificates = new Certificates();
    const old = await library(version);
    const users = join(certificates.folder, 'users.json');
    writeFileSync(users, usersText([{ name: 'app', read: OWN, write: OWN, lock: OWN }]));
    const port = await reservePort();
    const peers = [0, 1, 2].map((offset) => `127.0.0.1:${port + offset}`);
    const options = { logLevel: 'silent', data: 'none', new: true, partitions: 4, secret: SECRET, peers } as const;
    const nodes = await Promise.all(
      peers.map((listen, index) =>
        (index === 0 ? startNode : old.startNode)({ ...options, ...certificates.options, users, listen }),
      ),
    );
    t.teardown(async () => void (await Promise.all(nodes.map((node) => node.close()))));
    await Promise.all(nodes.map((node) => node.ready()));
    const tls = { caFile: certificates.authority.cert };
    const login = {
      timeoutMs: 30_000,
      connectTimeoutMs: 30_000,
      leaseMs: 60_000,
      tls,
      user: 'app',
      password: PASSWORD,
    };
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
