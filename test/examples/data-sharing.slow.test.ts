/** Checks the results of the guide's examples that share data between processes, such as adapters, watches and pub/sub. */
import { rmSync } from 'node:fs';
import test, { type ExecutionContext } from 'ava';
import { type Client, type RunningNode, startNode } from '../../src/index.ts';
import { until } from '../../tools/until.ts';
import { connect } from '../helpers/connect.ts';
import { addAdapterLibraries, install, publishedFiles } from '../helpers/installed-package.ts';
import { codeBlocks } from '../helpers/manual.ts';
import { needs } from '../helpers/needs.ts';
import { ExampleRun } from './support/example-run.ts';
import { PythonRun } from './support/python-run.ts';
import { Relay } from './support/relay.ts';

let installation = '';
let node: RunningNode;
let kv: Client;

test.before('install the package and start a node', async () => {
  installation = install(await publishedFiles());
  addAdapterLibraries(installation);
  node = await startNode({ listen: '127.0.0.1:0', partitions: 4, logLevel: 'silent' });
  await node.ready();
  kv = await connect(`keyval://${node.address}`);
});

test.after.always('stop the node and remove the package', async () => {
  await kv.close();
  await node.close();
  rmSync(installation, { recursive: true });
});

/** Starts the example that contains `marker` on the guide page `name`. */
function start(t: ExecutionContext, name: string, marker: string): ExampleRun {
  const page = `docs/guide/${name}`;
  const block = codeBlocks(page).find(({ code }) => code.includes(marker));
  if (block === undefined) throw new Error(`${page} has no example that contains ${marker}`);
  const run = new ExampleRun({ page, ...block }, installation, node.address);
  t.teardown(() => run.kill('SIGKILL'));
  return run;
}

/** Asserts that the example exits successfully, and returns its output. */
async function finish(t: ExecutionContext, run: ExampleRun): Promise<string> {
  t.is(await run.ended, 0, run.output);
  return run.output;
}

function stop(t: ExecutionContext, run: ExampleRun): Promise<string> {
  run.kill('SIGTERM');
  return finish(t, run);
}

function untilPrinted(run: ExampleRun, text: string): Promise<void> {
  return until(() => run.output.includes(text), { goal: `the example prints "${text}"` });
}

/** Waits until an example's HTTP server has printed its port, and returns its URL. */
async function urlOf(run: ExampleRun): Promise<string> {
  await untilPrinted(run, 'port ');
  return `http://localhost:${/port (\d+)/.exec(run.output)?.[1]}`;
}

test.serial('the express-session example counts the visits of a session', async (t) => {
  const run = start(t, 'adapters.md', 'session.visits');
  const url = await urlOf(run);
  const first = await fetch(url);
  t.is(await first.text(), 'visit 1');
  const second = await fetch(url, { headers: { cookie: first.headers.get('set-cookie') ?? '' } });
  t.is(await second.text(), 'visit 2');
  t.regex(await stop(t, run), /^port \d+\n$/);
});

test.serial('the Fastify example counts the hits of a session', async (t) => {
  const run = start(t, 'adapters.md', 'session.hits');
  const url = await urlOf(run);
  const cookie = (await fetch(url)).headers.get('set-cookie') ?? '';
  t.is(await (await fetch(url, { headers: { cookie } })).text(), 'hit 2');
  t.regex(await stop(t, run), /^port \d+\n$/);
});

test.serial('the express-rate-limit example rejects the third request', async (t) => {
  const run = start(t, 'adapters.md', 'rateLimit(');
  const url = await urlOf(run);
  for (const status of [200, 200, 429]) t.is((await fetch(url)).status, status);
  t.regex(await stop(t, run), /^port \d+\n$/);
});

test.serial('the example of an adapter with a prefix writes into the namespace', async (t) => {
  await finish(t, start(t, 'adapters.md', '{shop}/cache/'));
  t.regex((await kv.get('{shop}/cache/:banner')) ?? '', /closed on Monday/);
});

test.serial('the watch example reports an existing job and its deletion', async (t) => {
  await kv.put('{shop}/job/1', 'queued');
  const run = start(t, 'watches.md', 'watch.close()');
  await untilPrinted(run, 'following');
  await kv.delete('{shop}/job/1');
  await untilPrinted(run, 'delete');
  t.is(await stop(t, run), 'put job/1\nfollowing 1 jobs\ndelete job/1\n');
});

test.serial('the subscriber example skips an invalid message and receives those of the publisher', async (t) => {
  const run = start(t, 'pubsub.md', '.subscribe(');
  await untilPrinted(run, 'subscribed');
  await kv.publish('{shop}/orders/7/events', 'not JSON');
  await finish(t, start(t, 'pubsub.md', '.publish('));
  await untilPrinted(run, 'paid');
  t.is(await stop(t, run), 'subscribed\norders/7/events placed\norders/7/events paid\n');
});

test.serial('the discovery example finds the address of the registered example, which serves requests', async (t) => {
  await untilPrinted(start(t, 'ephemeral-keys.md', '.register('), 'registered');
  const [, address] = (await finish(t, start(t, 'ephemeral-keys.md', '.mirror('))).split("'");
  t.is(await (await fetch(`http://${address}`)).text(), 'hello');
});

test.serial('the example of migrating from Redis counts an attempt and consumes the login code', async (t) => {
  t.is(await finish(t, start(t, 'migrating.md', 'getAndDelete')), '1n\n4711\n');
  t.is(await kv.get('login-code/ada'), null);
});

test.serial('the example of a cached read prints the value', async (t) => {
  await kv.put('banner', 'open');
  t.is(await finish(t, start(t, 'hot-keys.md', "reads: 'cached'")), 'open\n');
});

const MIXED = 'mixed-applications.md';
const mixed = needs('redis-py').serial;

/** Starts the Python example of the page on mixed applications that contains `marker`, after the page's first one. */
function startPython(t: ExecutionContext, marker: string, firstNode = node.address): PythonRun {
  const [setUp, ...others] = codeBlocks(`docs/guide/${MIXED}`).filter(({ language }) => language === 'python');
  const block = others.find(({ code }) => code.includes(marker));
  if (block === undefined) throw new Error(`${MIXED} has no Python example that contains ${marker}`);
  return new PythonRun(
    t,
    '',
    `${setUp?.code}${block.code}`.replace('127.0.0.1:6234', firstNode).replaceAll(/127\.0\.0\.\d:6234/g, node.address),
  );
}

const SILENT = { code: 0, stdout: '', stderr: '' };

mixed('the Node.js and Python examples wait for the same lock, and add to the same total', async (t) => {
  await kv.delete('{shop}/total');
  const lock = await kv.lock('{shop}/orders');
  const [service, worker] = [start(t, MIXED, 'shop.lock('), startPython(t, 'cluster.lock(')];
  await until(async () => (await kv.admin().lock('{shop}/orders')).lock?.waiters.length === 2);
  await lock.release();
  await finish(t, service);
  t.deepEqual(await worker.ended, SILENT);
  t.is(await kv.get('{shop}/total'), '2');
});

mixed('the Node.js and Python examples settle their costs in the same budget, and are then denied', async (t) => {
  t.is(await finish(t, start(t, MIXED, 'rateLimiter(')), '');
  t.deepEqual(await startPython(t, 'KV.LIMIT').ended, SILENT);
  t.like(await kv.rateLimiter('{shop}/tokens', { limit: 1000, windowMs: 60_000 }).peek('ada'), { remaining: 300 });
  t.regex(await finish(t, start(t, MIXED, 'rateLimiter(')), /^try again in \d+ ms\n$/);
  t.regex((await startPython(t, 'KV.LIMIT').ended).stdout, /^try again in \d+ ms\n$/);
});

mixed('the Python example reads the setting of the Node.js example, and a mirror receives its own', async (t) => {
  const config = await kv.namespace('{shop}/', { codec: 'json' }).mirror('cfg/');
  t.teardown(() => config.close());
  t.deepEqual(await startPython(t, 'cfg/checkout').ended, { ...SILENT, stdout: 'no currency is set\n' });
  await finish(t, start(t, MIXED, 'cfg/checkout'));
  t.deepEqual(await startPython(t, 'cfg/checkout').ended, { ...SILENT, stdout: 'EUR\n' });
  await config.sync();
  t.deepEqual(config.get('cfg/packing'), { retries: 3 });
});

mixed('the Python example receives the message of the Node.js example, and Node.js receives its reply', async (t) => {
  const replies = await kv.namespace('{shop}/', { codec: 'json' }).subscribe({ channel: 'packed' });
  t.teardown(() => replies.close());
  await startPython(t, 'pubsub(').untilPrinted(/subscribed/);
  await finish(t, start(t, MIXED, 'shop.publish('));
  for await (const update of replies) {
    if (update.type !== 'message') continue;
    t.deepEqual(update.value, { order: 7 });
    break;
  }
});

mixed('the Python subscriber stays on a quiet channel, but leaves a node that has stopped replying', async (t) => {
  const relay = new Relay();
  t.teardown(() => relay.close());
  relay.targetPort = Number(node.address.split(':')[1]);
  const worker = startPython(t, 'pubsub(', await relay.listen());
  await worker.untilPrinted(/subscribed/);
  void relay.before(/PING/, 2, () => new Promise(() => {}));
  await worker.untilPrinted(/^subscribed\nmessages may be missing: the node does not reply\nsubscribed\n$/);
  t.is(relay.count(/SUBSCRIBE/), 1);
  t.is(relay.count(/pong/), 1);
});
