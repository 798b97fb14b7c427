/**
 * Tests deadlock detection and `locks graph` with nodes and clients of the previous and the current
 * release. Uses ports 23170 to 23171.
 */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import test, { type ExecutionContext } from 'ava';
import type { Client, RunningNode } from '../../src/index.ts';
import { crowdKey, deadlockPair, formCrowd } from '../../tools/bench/wait-crowds.ts';
import { library, present, released } from '../../tools/upgrade/versions.ts';
import { keyval } from '../helpers/processes.ts';

const checkout = await released();
const [older, current] = [await library(checkout), await library(present)];
type Library = typeof current;
test.after.always(() => checkout[Symbol.asyncDispose]());

async function clientOf(t: ExecutionContext, { connect }: Library, nodes: readonly RunningNode[]): Promise<Client> {
  const client = await connect(
    nodes.map(({ address }) => address),
    { leaseMs: 60_000, timeoutMs: 60_000 },
  );
  t.teardown(() => client.close());
  return client;
}

function waitsAt(nodes: readonly RunningNode[]): number {
  return nodes.reduce((sum, node) => sum + (node.status() as { waiters: number }).waiters, 0);
}

function crowdOf(
  t: ExecutionContext,
  version: Library,
  nodes: readonly RunningNode[],
  waits: number,
): ReturnType<typeof formCrowd> {
  const untilWaiting = async (count: number): Promise<void> => {
    while (waitsAt(nodes) < count) await sleep(10);
  };
  return formCrowd({ connect: () => clientOf(t, version, nodes), untilWaiting }, 'queue', waits);
}

for (const [port, versions] of [
  [23_170, [older, current, current]],
  [23_171, [current, older, older]],
] as const) {
  const olderCount = versions.filter((version) => version === older).length;
  test.serial(
    `with ${olderCount} of 3 nodes on the released version, deadlocks of old and new clients are resolved`,
    async (t) => {
      const folder = mkdtempSync(join(tmpdir(), 'keyval-mixed-'));
      t.teardown(() => rmSync(folder, { recursive: true }));
      const peers = [1, 2, 3].map((host) => `127.0.0.${host}:${port}`);
      const nodes = await Promise.all(
        versions.map(({ startNode }, at) =>
          startNode({ listen: peers[at] as string, peers, data: join(folder, `${at}`), new: true, logLevel: 'silent' }),
        ),
      );
      t.teardown(async () => void (await Promise.all(nodes.map((node) => node.close()))));
      await Promise.all(nodes.map((node) => node.ready()));
      const crowd = await crowdOf(t, older, nodes, 300);
      for (const [at, version] of [older, current].entries()) {
        const client = await clientOf(t, version, nodes);
        const pairs = Array.from({ length: 32 }, (_, pair) =>
          deadlockPair(client, [crowdKey(`${at} pair ${pair}`), `${at} ${pair}`]),
        );
        for (const errors of await Promise.all(pairs))
          t.deepEqual(
            errors.map(({ code }) => code),
            ['KV_DEADLOCK'],
          );
      }
      t.deepEqual(crowd.errors, []);
    },
  );
}

test.serial("the CLI's 'locks graph' finds a deadlock cycle among 500 waiters of the released client", async (t) => {
  const node = await current.startNode({ port: 0, data: 'none', new: true, logLevel: 'silent', deadlockPeriodMs: 0 });
  t.teardown(() => node.close());
  await node.ready();
  const crowd = await crowdOf(t, older, [node], 500);
  void crowd.blocker.waitFor(crowd.lastKey);
  while (waitsAt([node]) <= 500) await sleep(10);
  const { code, stdout, stderr } = await keyval(t, node.address, ['locks', 'graph', '--output', 'json']);
  const { cycles, truncated } = JSON.parse(stdout);
  t.deepEqual([code, cycles.length, truncated, /graph is incomplete/.test(stderr)], [0, 1, false, false]);
  const listed = await (await clientOf(t, older, [node])).admin().waitedLocks();
  t.deepEqual(
    listed.locks.map(({ waiterCount }) => waiterCount).sort(),
    [1, 500],
    'the released client reads the listing',
  );
});
