/** H36 and H37 with real processes: what an operator sees of a hold and of a clone. */
import { cpSync, existsSync, rmSync, statSync } from 'node:fs';
import { join } from 'node:path';
import test, { type ExecutionContext } from 'ava';
import { nodeEntry } from '../../tools/cluster/checkout.ts';
import type { ProcessCluster } from '../../tools/cluster/cluster.ts';
import type { ClusterNode, NodeSettings } from '../../tools/cluster/cluster-node.ts';
import { TestStore } from '../../tools/cluster/store.ts';
import { reservePort } from '../../tools/reserve-port.ts';
import { released } from '../../tools/upgrade/versions.ts';
import { needs } from '../helpers/needs.ts';
import { readyNode } from '../helpers/node.ts';
import { folderFor } from '../helpers/notes.ts';
import { clusterFor } from '../helpers/process-cluster.ts';
import { keyval, startKeyvalNode } from '../helpers/processes.ts';

async function prepare(t: ExecutionContext, nodes: number, settings: NodeSettings): Promise<ProcessCluster> {
  t.timeout(240_000);
  const port = await reservePort();
  const addresses = Array.from({ length: nodes }, (_, index) => `127.0.0.1:${port + index}`);
  return clusterFor(t, { addresses, hasState: true, ...settings });
}

/** Starts a copy of a running node at another port, and waits until it has exited as a clone. */
async function runClone(t: ExecutionContext, original: ClusterNode, settings: NodeSettings = {}): Promise<ClusterNode> {
  const clone = (await prepare(t, 1, settings)).node(0);
  cpSync(original.directory, clone.directory, { recursive: true, filter: (path) => !statSync(path).isSocket() });
  clone.launch();
  t.regex(await clone.untilExit(), /code 1$/);
  t.regex(clone.logTail(), new RegExp(`KV_STATE.* is a clone: its identity was serving at ${original.address} `));
  t.true(existsSync(join(clone.directory, 'clone')));
  return clone;
}

test('keyval status reports the clone of a member', async (t) => {
  const cluster = await prepare(t, 3, {});
  await cluster.start();
  const clone = await runClone(t, cluster.node(0));
  const { code, stdout } = await keyval(t, cluster.endpoints.join(), ['status']);
  t.is(code, 0);
  t.regex(
    stdout,
    new RegExp(`${clone.address} was started with a copy of the state directory of\\s+${cluster.node(0).address}`),
  );
});

needs('git-history')('a clone recognizes an original that runs the newest release', async (t) => {
  await using version = await released();
  const cluster = await prepare(t, 3, { entry: nodeEntry(version.root) });
  await cluster.start();
  await runClone(t, cluster.node(0));
});

needs('postgres')('a clone takes over a PostgreSQL store only after the operator has deleted its mark', async (t) => {
  await using store = await TestStore.prepare({ store: 'postgres', mode: 'through' });
  const settings = { ownArgs: store.argsOf };
  const cluster = await prepare(t, 1, settings);
  await cluster.start();
  await keyval(t, cluster.node(0).address, ['put', 'order', 'paid']);
  const clone = await runClone(t, cluster.node(0), settings);
  await cluster.stop();
  await t.throwsAsync(clone.start(), { message: /is a clone: .* delete \S+\/clone and start this node again/ });
  rmSync(join(clone.directory, 'clone'));
  await clone.start();
  t.regex((await keyval(t, clone.address, ['get', 'order'])).stdout, /^paid/);
  await clone.stop();
});

test('a hold that is not a number is explained with the version of a release', async (t) => {
  const { code, stderr } = await startKeyvalNode(t, ['--hold-version', '0.4.0', '--check-config']).ended;
  t.is(code, 2);
  t.regex(stderr, /such as 9 for release 0\.5\.0\), got '0\.4\.0'/);
});

test('backup, restore and cluster status note an endpoint that leads to another cluster than the majority', async (t) => {
  const [one, other] = await Promise.all([readyNode(t), readyNode(t)]);
  const endpoints = [one.address, one.address.replace('127.0.0.1', 'localhost'), other.address].join();
  const file = join(folderFor(t), 'all.kvb');
  for (const args of [
    ['backup', file],
    ['restore', file],
    ['cluster', 'status'],
  ]) {
    const { code, stderr } = await keyval(t, endpoints, args);
    t.is(code, 0);
    t.regex(stderr, /the endpoints lead to 2 separate clusters/);
  }
});

test('the status and the settings name the hold', async (t) => {
  const { address } = await readyNode(t, { holdVersion: 9 });
  const status = await keyval(t, address, ['status']);
  t.is(status.code, 0);
  t.true(status.stdout.includes(`The cluster version is 9, and --hold-version 9 on ${address} keeps it`));
  t.notRegex(status.stdout, /upgrade is in progress/);
  t.regex((await keyval(t, address, ['cluster', 'settings'])).stdout, new RegExp(`protocol +9 +held by ${address}`));
});
