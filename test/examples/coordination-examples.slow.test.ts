/** Runs examples/live-configuration.ts and examples/service-discovery.ts as processes, each test with its own node. */

import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { createServer } from 'node:net';
import { setTimeout as sleep } from 'node:timers/promises';
import { fileURLToPath } from 'node:url';
import test, { type ExecutionContext } from 'ava';
import { type Client, type RunningNode, startNode } from '../../src/index.ts';
import { buildIfChanged } from '../../tools/build/build.ts';
import { reservePort } from '../../tools/reserve-port.ts';
import { until } from '../../tools/until.ts';

const ROOT = fileURLToPath(new URL('../..', import.meta.url));
const CONFIGURATION = 'examples/live-configuration.ts';
const DISCOVERY = 'examples/service-discovery.ts';
const ADA = 'services/greeter/ada';

test.before('build the package', async (t) => {
  t.is((await buildIfChanged(ROOT)).exitCode, 0);
});

interface Run {
  /** Standard output and standard error. */
  output: string;
  /** Resolves with the exit code, or null after a fatal signal. */
  readonly ended: Promise<number | null>;
  /** Resolves when the output matches. Rejects if the process ends first. */
  prints(pattern: RegExp): Promise<void>;
  kill(signal: NodeJS.Signals): void;
}

async function start(t: ExecutionContext, port: number): Promise<{ node: RunningNode; kv: Client }> {
  const node = await startNode({ listen: `127.0.0.1:${port}`, partitions: 4, data: 'none', logLevel: 'silent' });
  t.teardown(() => node.close());
  await node.ready();
  const kv = await node.client({ renewal: 'main' });
  t.teardown(() => kv.close());
  return { node, kv };
}

function run(t: ExecutionContext, port: number, ...args: string[]): Run {
  const env = { ...process.env, KEYVAL_ENDPOINTS: `127.0.0.1:${port}` };
  const child = spawn(process.execPath, args, { cwd: ROOT, env, stdio: ['ignore', 'pipe', 'pipe'] });
  t.teardown(() => void child.kill('SIGKILL'));
  let hasEnded = false;
  const result: Run = {
    output: '',
    ended: once(child, 'close').then(([code]) => {
      hasEnded = true;
      return code;
    }),
    async prints(pattern) {
      await until(() => hasEnded || pattern.test(result.output));
      if (!pattern.test(result.output)) throw new Error(`it ended without printing ${pattern}:\n${result.output}`);
    },
    kill: (signal) => void child.kill(signal),
  };
  for (const stream of [child.stdout, child.stderr]) {
    stream.on('data', (chunk) => {
      result.output += chunk;
    });
  }
  return result;
}

test('live configuration example: related settings change together, and invalid ones are never applied', async (t) => {
  const port = await reservePort();
  const { kv } = await start(t, port);
  const follower = run(t, port, CONFIGURATION, 'follow');
  await follower.prints(/using 1 to 10/);
  t.is(await run(t, port, CONFIGURATION, 'set', 'min=20', 'max=50').ended, 0);
  await follower.prints(/using 20 to 50/);
  t.deepEqual(follower.output.match(/^using .*/gm), ['using 1 to 10 connections', 'using 20 to 50 connections']);

  t.is(await run(t, port, CONFIGURATION, 'set', 'max=5').ended, 1);
  t.is(await kv.get('{shop}/pool/max'), '50');
  await kv.put('{shop}/pool/max', 'many');
  await follower.prints(/keeping the previous settings/);
  t.is(await run(t, port, CONFIGURATION, 'follow').ended, 1);
});

test('service discovery example: the client calls every running instance, but no stopped or crashed one', async (t) => {
  const port = await reservePort();
  const { kv } = await start(t, port);
  const [ada, bob] = [run(t, port, DISCOVERY, 'serve', 'ada'), run(t, port, DISCOVERY, 'serve', 'bob')];
  const caller = run(t, port, DISCOVERY, 'call');
  await caller.prints(/hello from ada/);
  await caller.prints(/hello from bob/);

  ada.kill('SIGTERM');
  t.is(await ada.ended, 0, ada.output);
  t.is(await kv.get(ADA), null);
  bob.kill('SIGKILL');
  await until(async () => (await kv.get('services/greeter/bob')) === null);
  await caller.prints(/(?:no instance is available\n){2}$/);
  caller.kill('SIGINT');
  t.is(await caller.ended, 0, caller.output);
});

test('service discovery example: an instance exits if its service key is locked by another client', async (t) => {
  const port = await reservePort();
  const { kv } = await start(t, port);
  await kv.lock(ADA);
  const ada = run(t, port, DISCOVERY, 'serve', 'ada');
  t.is(await ada.ended, 1);
  t.regex(ada.output, /KV_LOCK_BUSY/);
  t.notRegex(ada.output, /^registered/m);
  t.is(await kv.get(ADA), null);
});

test('service discovery example: an instance exits if it loses its registration and cannot restore it', async (t) => {
  const port = await reservePort();
  const { kv } = await start(t, port);
  const untilQueued = (): Promise<unknown> => until(async () => (await kv.admin().lock(ADA)).lock?.waiterCount === 1);
  const first = await kv.lock(ADA);
  const ada = run(t, port, DISCOVERY, 'serve', 'ada');
  await untilQueued();
  t.is(await kv.get(ADA), null);
  await first.release();
  await ada.prints(/^registered http/m);

  const next = kv.lock(ADA);
  await untilQueued();
  await kv.admin().breakLock(ADA);
  await (await next).release({ value: 'persistent' });
  t.is(await ada.ended, 1);
  t.regex(ada.output, /not registered.*KV_CONFLICT/s);
  t.is(await kv.get(ADA), 'persistent');
});

test('the configuration and discovery examples recover after the node restarts without its data', async (t) => {
  const port = await reservePort();
  const { node, kv } = await start(t, port);
  await kv.put('{shop}/pool/max', '30');
  await kv.close();
  const [follower, ada] = [run(t, port, CONFIGURATION, 'follow'), run(t, port, DISCOVERY, 'serve', 'ada')];
  await Promise.all([follower.prints(/using 1 to 30/), ada.prints(/^registered http/m)]);
  await node.close();
  await Promise.all([follower.prints(/may be outdated/), ada.prints(/not registered/)]);

  const restarted = await start(t, port);
  await Promise.all([follower.prints(/using 1 to 10/), follower.prints(/up to date/), ada.prints(/registered again/)]);
  t.regex((await restarted.kv.get(ADA)) ?? '', /^http:/);
});

test('the configuration and discovery examples wait for a node that is down when they start', async (t) => {
  const port = await reservePort();
  // This listener rejects every connection, and shows when the first program has started.
  let attempts = 0;
  const closed = createServer((socket) => {
    attempts += 1;
    socket.destroy();
  }).listen(port, '127.0.0.1');
  t.teardown(() => void closed.close());
  const bob = run(t, port, DISCOVERY, 'serve', 'bob');
  await until(() => attempts > 0);
  bob.kill('SIGTERM');
  t.is(await bob.ended, 0, bob.output);

  const follower = run(t, port, CONFIGURATION, 'follow');
  const [ada, caller] = [run(t, port, DISCOVERY, 'serve', 'ada'), run(t, port, DISCOVERY, 'call')];
  // The outage is longer than the default timeouts and than the registration's waitMs.
  await sleep(10_000);
  closed.close();
  await start(t, port);
  await Promise.all([follower.prints(/using 1 to 10/), ada.prints(/^registered/m), caller.prints(/hello from ada/)]);
});
