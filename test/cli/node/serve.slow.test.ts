/** The lifecycle of a `keyval-node` process: graceful shutdown, forced exit and uncaught errors. */
import test, { type ExecutionContext } from 'ava';
import { KeyvalError } from '../../../src/index.ts';
import { connect } from '../../helpers/connect.ts';
import { fleeting, keyval, type Run, type RunOptions, servingNode, startKeyvalNode } from '../../helpers/processes.ts';

for (const signal of ['SIGTERM', 'SIGINT'] as const) {
  test(`${signal} stops a node that has connected clients, with exit code 0`, async (t) => {
    const { run, address } = await servingNode(t);
    const client = await connect([address]);
    await client.put('k', 'v');
    run.child.kill(signal);
    const { code, stderr } = await run.ended;
    t.deepEqual([code, stderr], [0, '']);
    t.is((await run.logged('stopping')).reason, signal);
    t.deepEqual(run.log.at(-1)?.msg, 'stopped');
    await client.close();
  });
}

test('SIGTERM stops a node that is still waiting for its peers, with exit code 0', async (t) => {
  const peers = '127.0.0.1:21401,127.0.0.2:21401';
  const node = startKeyvalNode(t, ['--peers', peers, '--listen', '127.0.0.1:21401', ...fleeting]);
  await node.logged('waiting');
  node.child.kill('SIGTERM');
  t.is((await node.ended).code, 0);
});

interface Pair {
  readonly primary: Run;
  readonly backup: Run;
  /** The address of the primary of the only partition. */
  readonly address: string;
}

/** Starts two nodes that replicate one partition. */
async function pair(t: ExecutionContext, port: number): Promise<Pair> {
  const addresses = [`127.0.0.1:${port}`, `127.0.0.2:${port}`];
  const runs = addresses.map((own) =>
    startKeyvalNode(t, ['--peers', addresses.join(','), '--listen', own, '--partitions', '1', ...fleeting]),
  );
  await Promise.all(runs.map((run) => run.logged('serving')));
  const client = await connect(addresses);
  const { nodes } = await client.status();
  await client.close();
  const at = nodes.findIndex((node) => node.state === 'up' && node.partitions.primary === 1);
  const address = nodes[at]?.endpoint as string;
  const primary = runs[addresses.indexOf(address)] as Run;
  return { primary, backup: runs.find((run) => run !== primary) as Run, address };
}

/** Starts a put that the primary has received but cannot acknowledge, because its backup is paused. */
async function putUnderWay({ backup, address }: Pair): Promise<{ done: Promise<unknown>; close: () => Promise<void> }> {
  const client = await connect([address]);
  await client.put('k', 'before');
  backup.child.kill('SIGSTOP');
  const done = client.put('k', 'after').catch((error: unknown) => error);
  await client.ping(address); // The reply to the ping proves that the primary has received the put.
  return { done, close: () => client.close() };
}

test('after SIGTERM, a node completes and acknowledges a write that is in flight', async (t) => {
  const nodes = await pair(t, 21402);
  const put = await putUnderWay(nodes);
  nodes.primary.child.kill('SIGTERM');
  await nodes.primary.logged('stopping');
  nodes.backup.child.kill('SIGCONT');
  t.is(typeof (await put.done), 'bigint');
  t.is((await nodes.primary.ended).code, 0);
  await put.close();
});

for (const [second, code] of [
  ['SIGTERM', 143],
  ['SIGINT', 130],
] as const) {
  test(`${second} during a graceful shutdown ends the node with exit code ${code}`, async (t) => {
    const nodes = await pair(t, second === 'SIGTERM' ? 21403 : 21404);
    const put = await putUnderWay(nodes);
    nodes.primary.child.kill('SIGTERM');
    await nodes.primary.logged('stopping');
    // The signals of the first second belong to the same stop.
    const repeating = setInterval(() => nodes.primary.child.kill(second), 50);
    t.teardown(() => clearInterval(repeating));
    t.is((await nodes.primary.ended).code, code);
    await put.close();
    const outcome = await put.done;
    t.true(outcome instanceof KeyvalError && outcome.code === 'KV_AMBIGUOUS', String(outcome));
  });
}

/** Returns options that preload a handler into the node, which runs `statement` on SIGUSR2. */
function withBug(statement: string): RunOptions {
  const code = `process.on('SIGUSR2', () => { ${statement} });`;
  return { ipc: true, nodeArgs: ['--import', `data:text/javascript,${encodeURIComponent(code)}`] };
}

for (const [origin, statement] of [
  ['uncaughtException', "throw new TypeError('a bug')"],
  ['unhandledRejection', "Promise.reject(new TypeError('a bug'))"],
] as const) {
  test(`after an ${origin}, the node logs one JSON line and exits with code 70`, async (t) => {
    const node = startKeyvalNode(t, ['--port', '0', '--log-level', 'error'], withBug(statement));
    await node.until(() => node.messages[0]);
    node.child.kill('SIGUSR2');
    const { code, stdout, stderr } = await node.ended;
    t.is(code, 70);
    t.is(stdout.trimEnd().split('\n').length, 1);
    t.like(JSON.parse(stdout), { level: 'fatal', code: 'KV_INTERNAL', origin, error: 'a bug' });
    t.is(stderr, '');
    t.like(node.messages, [{ type: 'ready' }], 'it had started');
  });
}

test('a node stops when its parent process disconnects only if KEYVAL_EXIT_WITH_PARENT=1 is set', async (t) => {
  const asked = startKeyvalNode(t, ['--port', '0'], { ipc: true, env: { KEYVAL_EXIT_WITH_PARENT: '1' } });
  const independent = startKeyvalNode(t, ['--port', '0'], { ipc: true });
  const [first, second] = await Promise.all([asked.logged('serving'), independent.logged('serving')]);
  await Promise.all([asked, independent].map((run) => run.until(() => run.messages[0])));
  t.deepEqual(asked.messages, [{ type: 'ready', address: first.address }]);
  for (const run of [asked, independent]) run.child.disconnect();
  t.is((await asked.ended).code, 0);
  t.is((await asked.logged('stopping')).reason, 'the launcher is gone');
  t.is((await keyval(t, `${second.address}`, ['ping'])).code, 0);
});

test('a node continues to serve after the reader of its log has closed the pipe', async (t) => {
  const { run, address } = await servingNode(t);
  run.child.stdout?.destroy();
  const client = await connect([address]);
  await client.put('k', 'v');
  await client.close();
  run.child.kill('SIGTERM');
  const { code, stderr } = await run.ended;
  t.deepEqual([code, stderr], [0, '']);
});
