// Tests a cluster that grows from one node, and one with two data nodes and a witness. Both stay available and never
// lose data silently.

import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import test, { type ExecutionContext } from 'ava';
import type { Client, MemberFacts } from '../../src/index.ts';
import type { ProcessCluster } from '../../tools/cluster/cluster.ts';
import { connect } from '../helpers/connect.ts';
import { clusterFor, untilLogged } from '../helpers/process-cluster.ts';

const PORT = 26_280;
const ARGS = ['--partitions', '8', '--max-lease', '1s'];

function clusterOf(
  t: ExecutionContext,
  port: number,
  hosts: readonly number[],
  directories: string,
  args = ARGS,
): ProcessCluster {
  const addresses = hosts.map((host) => `127.0.0.${host}:${port}`);
  return clusterFor(t, { addresses, folder: directories, hasState: true, args });
}

function folder(t: ExecutionContext): string {
  const directories = mkdtempSync(join(tmpdir(), 'keyval-growing-'));
  t.teardown(() => rmSync(directories, { recursive: true, force: true }));
  return directories;
}

/** Resolves when every partition has `count` in-sync replicas. */
async function copies(kv: Client, count: number): Promise<void> {
  for (;;) {
    const partitions = await kv.admin().partitions();
    if (partitions.every(({ inSync }) => inSync.length === count)) return;
    await sleep(50);
  }
}

/** Grows a cluster from one node to three, checks that no write fails, and then kills and restarts all nodes. */
async function growAndKill(t: ExecutionContext, args: string[]) {
  const directories = folder(t);
  const one = clusterOf(t, PORT, [1], directories, args);
  const three = clusterOf(t, PORT, [1, 2, 3], directories, args);
  await one.node(0).start();
  const kv = await three.connect({ timeoutMs: 20_000, leaseMs: 1000 });
  t.teardown(() => kv.close());
  await kv.put('answer', '42');
  const errors: unknown[] = [];
  let isGrowing = true;
  const steady = (async () => {
    for (let count = 0; isGrowing; count += 1) {
      await kv.put('counter', `${count}`, { timeoutMs: 5000 }).catch((error: unknown) => errors.push(error));
      await sleep(10);
    }
  })();
  await Promise.all([three.node(1).start(), three.node(2).start()]);
  await copies(kv, 3);
  isGrowing = false;
  await steady;
  t.deepEqual(errors, []);
  t.is((await kv.admin().partitions()).length, 8);

  await Promise.all([one.node(0).kill(), three.node(1).kill(), three.node(2).kill()]);
  one.node(0).launch();
  three.node(1).launch();
  three.node(2).launch();
  return { kv, three };
}

test.serial('R8, S39: a cluster grows from one node to three without failing or losing any write', async (t) => {
  const { kv } = await growAndKill(t, ARGS);
  t.is(await kv.get('answer', { timeoutMs: 40_000 }), '42');
});

test.serial(
  'R9: a cluster without a store that has grown from one node waits for an operator after a loss',
  async (t) => {
    const { kv, three } = await growAndKill(t, [...ARGS, '--store', 'none']);
    await untilLogged(three, 'partitions lost');
    const said = await kv.get('answer', { timeoutMs: 3000 }).then(
      (value) => `value ${value}`,
      ({ code }) => code,
    );
    t.is(said, 'KV_NO_QUORUM');
    await kv.admin({ timeoutMs: 20_000 }).changeSettings({ onLoss: 'empty' });
    t.is(await kv.get('answer', { timeoutMs: 40_000 }), null, 'the operator has accepted the loss');
  },
);

test.serial(
  'R8: a cluster of two data nodes and a vote-only node stays available with min 1 when either data node is killed',
  async (t) => {
    const cluster = clusterOf(t, PORT + 1, [1, 2, 3], folder(t), [...ARGS, '--min', '1']);
    await Promise.all([
      cluster.node(0).start(),
      cluster.node(1).start(),
      cluster.node(2).start({ args: ['--witness'] }),
    ]);
    const kv = await cluster.connect({ timeoutMs: 20_000, leaseMs: 1000 });
    t.teardown(() => kv.close());
    await kv.put('key', 'both');
    await cluster.node(1).kill();
    await kv.put('key', 'one');
    t.is(await kv.get('key'), 'one');
    await cluster.node(1).start();
    await copies(kv, 2);
    await cluster.node(0).kill();
    t.is(await kv.get('key'), 'one', 'the restarted node has caught up');
  },
);

test.serial('H10, H12: data survives changing the replica count and removing the cluster leader', async (t) => {
  const cluster = clusterOf(t, PORT + 2, [1, 2, 3], folder(t));
  await Promise.all([0, 1, 2].map((index) => cluster.node(index).start()));
  const kv = await cluster.connect({ timeoutMs: 20_000, leaseMs: 1000 });
  t.teardown(() => kv.close());
  await kv.put('key', 'kept');
  const admin = kv.admin({ timeoutMs: 20_000 });
  for (const replicas of [2, 3]) {
    await admin.changeSettings({ replicas });
    await copies(kv, replicas);
  }
  const { members } = await admin.members();
  const { address, slot } = (members.find(({ isCommander }) => isCommander) ?? members[0]) as MemberFacts;
  await using near = await connect([address], { leaseMs: 1000 });
  await near.admin({ timeoutMs: 20_000 }).removeMember(address);
  while ((await near.admin().members()).members.length > 2) await sleep(50);
  t.is(await near.get('key', { timeoutMs: 20_000 }), 'kept');
  await cluster.node(slot).kill();
  cluster.node(slot).launch();
  t.regex(`${(await untilLogged(cluster, 'this node cannot go on')).message}`, /an operator has removed this node/);
  await kv.put('key', 'written by two');
});
