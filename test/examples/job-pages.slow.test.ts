/**
 * Checks the results of the guide's examples of schedules, caching and distributed work. The programs run in this
 * process, so that a test controls their clock or their network.
 */
import { EventEmitter, once } from 'node:events';
import { setTimeout as sleep } from 'node:timers/promises';
import { compileFunction } from 'node:vm';
import test from 'ava';
import { type Client, connect, startNode } from '../../src/index.ts';
import { type TestCluster, testCluster } from '../../src/testing/index.ts';
import { reservePort } from '../../tools/reserve-port.ts';
import { until } from '../../tools/until.ts';
import { codeBlocks } from '../helpers/manual.ts';
import { Relay } from './support/relay.ts';

const HOUR_MS = 3_600_000;

type Stop = () => Promise<void>;

function findExample(page: string, marker: string): string {
  const [first, ...others] = codeBlocks(`docs/guide/${page}`).filter(({ code }) => code.includes(marker));
  if (first === undefined || others.length > 0) throw new Error(`${page} must have exactly one example with ${marker}`);
  return first.code;
}

/** Runs a program with `kv` as its client. `globals` replaces its other imports and its global variables. */
function run(code: string, kv: Client, globals: Record<string, unknown>): Promise<void> {
  const scope = { connect: () => kv, ...globals };
  const body = `return (async () => {${code.replaceAll(/^import .*/gm, '')}})();`;
  return compileFunction(body, Object.keys(scope))(...Object.values(scope));
}

/** Starts a service, and returns a function that sends it SIGTERM and waits until it has ended. */
async function start(cluster: TestCluster, code: string, log?: (...words: string[]) => unknown): Promise<Stop> {
  const process = new EventEmitter();
  const ended = run(code, await cluster.client(), { once, sleep, process, console: { ...console, log } });
  await cluster.advance(0);
  return () => {
    process.emit('SIGTERM');
    return ended;
  };
}

async function valuesBelow(kv: Client, prefix: string): Promise<(string | null)[]> {
  return (await Array.fromAsync(kv.text.scan({ prefix }))).map(({ value }) => value);
}

for (const [marker, key, value] of [
  ["schedule('report'", '{shop}/reports/latest', 'sales'],
  ["schedule('billing'", '{shop}/billed/2030-01-15T01:30:00.000Z/.keep', 'done'],
] as const) {
  test.serial(`the nightly schedule example writes ${key} at 02:30 in Berlin`, async (t) => {
    await using cluster = await testCluster({ now: new Date('2030-01-15T01:29:00Z'), callbackWaitMs: 60_000 });
    const kv = await cluster.client();
    const stop = await start(cluster, findExample('schedules.md', marker));
    await cluster.advance(59_000);
    t.is(await kv.get(key), null);
    await cluster.advance(1000);
    t.is(await kv.get(key), value);
    await stop();
  });
}

for (const [workMs, runs] of [
  [19_000, 1],
  [20_000, 2],
] as const) {
  const outcome = runs === 1 ? 'is done' : 'outlasts its signal, and is repeated';
  test.serial(`a run of the cron example that ends ${workMs} ms after SIGTERM ${outcome}`, async (t) => {
    await using cluster = await testCluster({ now: new Date('2030-01-15T01:29:59Z'), callbackWaitMs: 100 });
    const sales = Promise.withResolvers<void>();
    let requests = 0;
    const fetch = async (): Promise<object> => {
      requests += 1;
      await sales.promise;
      return { text: () => 'sales' };
    };
    const code = findExample('schedules.md', "schedule('report'");
    const process = new EventEmitter();
    const ended = run(code, await cluster.client(), { process, fetch });
    await cluster.advance(1000);
    process.emit('SIGTERM');
    await cluster.advance(workMs);
    sales.resolve();
    await ended;
    const successor = run(code, await cluster.client(), { process, fetch });
    await cluster.advance(HOUR_MS);
    t.is(requests, runs);
    t.is(await (await cluster.client()).get('{shop}/reports/latest'), 'sales');
    process.emit('SIGTERM');
    await successor;
  });
}

const RENAMING = findExample('schedules.md', 'switchAt');
/** The example's write hides a repeated run, so this variant counts the runs of each occurrence instead. */
const BOTH_NAMES = RENAMING.replace(/shop\.cas\((.*), 0n, 'due'/, 'shop.incr($1, 1');

/** Returns the renaming example without one of its schedules, and without the checks of the time. */
function versionWithout(schedule: 'oldSchedule' | 'newSchedule'): string {
  return BOTH_NAMES.replace(new RegExp(`^const ${schedule} = .*?^}\\);`, 'ms'), '')
    .replace(`${schedule}, `, '')
    .replace(/if \(.*switchAt\) /, '');
}

/** Deploys each version to two processes. An hour passes after each process has been replaced. */
async function deployInTurn(cluster: TestCluster, versions: readonly string[]): Promise<Stop[]> {
  const running: Stop[] = [];
  for (const code of versions.flatMap((version) => [version, version])) {
    running.push(await start(cluster, code));
    if (running.length > 2) await running.shift()?.();
    await cluster.advance(HOUR_MS);
  }
  return running;
}

test.serial('renaming a schedule as the guide describes runs each occurrence once, even with a rollback', async (t) => {
  await using cluster = await testCluster({ now: new Date('2030-01-15T04:30:00Z') });
  const kv = await cluster.client();
  const [before, after] = [versionWithout('newSchedule'), versionWithout('oldSchedule')];
  const running = await deployInTurn(cluster, [before, BOTH_NAMES, before, BOTH_NAMES, after]);
  t.like((await kv.admin().schedules()).schedules[0], { name: '{shop}/mail', overdue: true });
  await kv.admin().removeSchedule('{shop}/mail');
  await cluster.advance(HOUR_MS);

  t.deepEqual(await valuesBelow(kv, '{shop}/mailings/'), Array(11).fill('1'));
  t.deepEqual(
    (await kv.admin().schedules()).schedules.map(({ name, overdue }) => ({ name, overdue })),
    [{ name: '{shop}/newsletter', overdue: false }],
  );
  for (const stop of running) await stop();
});

test.serial('a repeated run of the renaming example leaves the mailing of its occurrence unchanged', async (t) => {
  await using cluster = await testCluster({ now: new Date('2030-01-15T04:30:00Z') });
  const kv = await cluster.client();
  await kv.put('{shop}/mailings/2030-01-15T05:00:00.000Z', 'sent');
  const stop = await start(cluster, RENAMING);
  await cluster.advance(2 * HOUR_MS);
  t.deepEqual((await valuesBelow(kv, '{shop}/mailings/')).sort(), ['due', 'sent']);
  await stop();
});

test.serial('simply changing the name of a schedule runs an occurrence twice during the deployment', async (t) => {
  await using cluster = await testCluster({ now: new Date('2030-01-15T04:30:00Z') });
  const running = await deployInTurn(cluster, [versionWithout('newSchedule'), versionWithout('oldSchedule')]);
  t.deepEqual((await valuesBelow(await cluster.client(), '{shop}/mailings/')).sort(), ['1', '1', '1', '2']);
  for (const stop of running) await stop();
});

test.serial('the invalidation example reads the new price after the delete', async (t) => {
  await using cluster = await testCluster();
  const prices: number[] = [];
  const log = (price: number): number => prices.push(price);
  await run(findExample('caching.md', 'getPrice'), await cluster.client(), { console: { log } });
  t.deepEqual(prices, [4, 5]);
});

test.serial('the outage example retries a failed invalidation until the old value is gone', async (t) => {
  const relay = new Relay();
  t.teardown(() => relay.close());
  const port = await reservePort();
  const advertise = await relay.listen(port);
  relay.targetPort = await reservePort();
  const listen = `127.0.0.1:${relay.targetPort}`;
  const node = await startNode({ listen, advertise, partitions: 4, data: 'none', logLevel: 'silent' });
  t.teardown(() => node.close());
  await node.ready();
  await using reader = await node.client({ renewal: 'main' });
  const readPrice = (inDatabase: string): Promise<string> =>
    reader.cached('prices/tea', { ttlMs: HOUR_MS }, async () => inDatabase);
  await readPrice('4');
  const kv = await connect(`keyval://${advertise}`, { renewal: 'main' });
  t.teardown(() => kv.close());
  let retry = (): void => t.fail('the example has started no timer');

  relay.close();
  await run(`${findExample('caching.md', 'failedKeys')}await serve(failedKeys, invalidate);`, kv, {
    setInterval(callback: () => void) {
      retry = callback;
      return { unref: () => undefined };
    },
    async serve(failedKeys: Set<string>, invalidate: (key: unknown) => Promise<void>) {
      t.deepEqual([...failedKeys], ['tea']);
      retry();
      await until(() => failedKeys.has('tea'), { goal: 'the retry has failed too' });
      await relay.listen(port);
      t.is(await readPrice('5'), '4', 'the old value outlasts the outage');
      await until(async () => {
        retry();
        return (await readPrice('5')) === '5';
      });
      await t.throwsAsync(invalidate('x'.repeat(70_000)), { code: 'KV_BAD_KEY' });
      t.is(failedKeys.size, 0);
    },
  });
});

for (const [marker, prefix, count] of [
  ['rounds/', '{shop}/rounds/', 2],
  ['stopTimeoutMs', '{shop}/shards/', 3],
] as const) {
  test.serial(`the distribution example writes a key below ${prefix} for each item`, async (t) => {
    await using cluster = await testCluster();
    const stop = await start(cluster, findExample('distributing-work.md', marker));
    await cluster.advance(5000);
    await stop();
    t.is((await valuesBelow(await cluster.client(), prefix)).length, count);
  });
}

test.serial('the distribution example that loads its items starts a tenant that is added later', async (t) => {
  await using cluster = await testCluster();
  const lines: string[] = [];
  const code = findExample('distributing-work.md', 'loadTenants');
  const stop = await start(cluster, code, (...words) => lines.push(words.join(' ')));
  await (await cluster.client()).put('{shop}/tenants', '["acme","globex","initech"]');
  await cluster.advance(15_000);
  await stop();
  t.deepEqual(lines.sort(), ['serving acme', 'serving globex', 'serving initech']);
});
