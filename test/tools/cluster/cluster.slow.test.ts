/** Tests the launcher of node processes with a fake node that misbehaves as each test requires. */

import { existsSync, mkdirSync } from 'node:fs';
import { fileURLToPath } from 'node:url';
import test, { type ExecutionContext } from 'ava';
import { machineMemoryBytes } from '../../../src/io/process/machine-memory.ts';
import { defaultMemoryLimit } from '../../../src/node/memory-limits.ts';
import { freeAddresses } from '../../../tools/cluster/addresses.ts';
import type { ProcessCluster } from '../../../tools/cluster/cluster.ts';
import type { NodeSettings } from '../../../tools/cluster/cluster-node.ts';
import { clusterFor } from '../../helpers/process-cluster.ts';
import { freePortFor } from '../start/ports.ts';

const entry = fileURLToPath(new URL('./fake-node.ts', import.meta.url));
const NODES = 3;

/** Prepares three fake nodes, of which the second has the given behaviour. */
async function prepare(t: ExecutionContext, behaviour?: string, settings: NodeSettings = {}): Promise<ProcessCluster> {
  const addresses = await freeAddresses(NODES, await freePortFor(NODES));
  process.env.FAKE_NODE = `${addresses[1]}=${behaviour}`;
  return clusterFor(t, { entry, addresses, ...settings });
}

test.serial('the launcher starts every node with the same peer list and an equal share of the memory', async (t) => {
  const cluster = await prepare(t);
  await cluster.start();
  const { endpoints } = cluster;
  const maxMemory = `${defaultMemoryLimit(machineMemoryBytes(), NODES)}`;
  const common = { msg: 'starting', peers: endpoints.join(), data: 'none', maxMemory, isNew: true };
  t.deepEqual(
    cluster.logged('starting'),
    endpoints.map((listen) => ({ ...common, listen })),
  );
  await cluster[Symbol.asyncDispose]();
  t.deepEqual(await freeAddresses(NODES, Number(endpoints[0]?.split(':')[1])), endpoints);
  t.false(existsSync(cluster.folder));
});

test.serial(
  "when the cluster launcher restarts a node, it preserves the node's data directory unless the `forget` option is set",
  async (t) => {
    const node = (await prepare(t, undefined, { hasState: true, isNew: false })).node(0);
    mkdirSync(node.directory);
    await node.start();
    await node.kill();
    t.true(existsSync(node.directory));
    await node.start({ forget: true });
    t.false(existsSync(node.directory));
    t.like(
      node.logLines().map((line) => JSON.parse(line)),
      [{ data: node.directory, isNew: false }],
    );
    t.deepEqual([node.logLines().length, node.logLines('all').length], [1, 2]);
  },
);

test.serial(
  "cluster.whileServing(promise) rejects if a node dies, and names the node's address and the signal",
  async (t) => {
    const cluster = await prepare(t);
    await cluster.start();
    process.kill(cluster.node(2).pid, 'SIGKILL');
    const { message } = await t.throwsAsync(cluster.whileServing(new Promise(() => undefined)));
    t.true(message.startsWith(`node ${cluster.node(2).address} exited: SIGKILL\n`), message);
    t.deepEqual(await cluster.node(2).process.ended, { code: null, signal: 'SIGKILL', failure: null });
    t.is(cluster.up.length, 2);
  },
);

test.serial('start() rejects with the reason that a node reports for its failed startup', async (t) => {
  const cluster = await prepare(t, 'refuses');
  const { message } = await t.throwsAsync(cluster.start());
  t.true(message.startsWith(`node ${cluster.node(1).address} exited: no such peer\n`), message);
  t.deepEqual(await cluster.node(1).process.ended, {
    code: 2,
    signal: null,
    failure: { code: 'KV_USAGE', message: 'no such peer' },
  });
});

test.serial('stop() kills a node that ignores SIGTERM', async (t) => {
  const cluster = await prepare(t, 'deaf');
  await cluster.start();
  await cluster.stop(50);
  t.deepEqual(await cluster.node(1).process.ended, { code: null, signal: 'SIGKILL', failure: null });
});

test.serial(
  "the launcher still reports a KV_INTERNAL error in a node's log after that node has restarted",
  async (t) => {
    const cluster = await prepare(t);
    const node = cluster.node(0);
    await node.start({ args: ['--data', 'KV_INTERNAL'] }); // The fake node logs its options.
    await node.kill();
    await node.start();
    await cluster.lose(node);
    t.is(cluster.complaints.length, 1);
    t.regex(cluster.complaints.join(), /^log of 127.*KV_INTERNAL/);
  },
);

test.serial(
  "with the `watchesMemory` option, the cluster launcher records a node's peak memory even if the node crashes",
  async (t) => {
    // The launcher measures only the real node program.
    const cluster = clusterFor(t, { addresses: await freeAddresses(1, await freePortFor(1)), watchesMemory: true });
    await cluster.start();
    const node = cluster.node(0);
    process.kill(node.pid, 'SIGKILL'); // `node.kill()` would read the peak first.
    await node.process.ended;
    t.is(cluster.peakBytes > 0, process.platform === 'linux');
  },
);
