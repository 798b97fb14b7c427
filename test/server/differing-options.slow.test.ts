/** Real nodes compare their secrets, users and other options, and `keyval status` shows the differences (H25). */

import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import test, { type ExecutionContext } from 'ava';
import { statusText } from '../../src/cli/commands/status.ts';
import type { NodeOptions, RunningNode } from '../../src/index.ts';
import type { OptionMismatch } from '../../src/protocol/node-facts.ts';
import { until } from '../../tools/until.ts';
import { connect } from '../helpers/connect.ts';
import { readyNode } from '../helpers/node.ts';

const OLD = 'the old secret 7Hq2mXv9Lw3Kd6Ty';
const NEW = 'the new secret 4Zr8pLw3Kd6TyB1c';
const ANNA = { name: 'anna', certificate: 'anna', lock: ['jobs/'] };
const BERT = { name: 'bert', certificate: 'bert', read: [''] };

function usersFile(t: ExecutionContext, users: readonly object[]): string {
  const folder = mkdtempSync(join(tmpdir(), 'keyval-options-'));
  t.teardown(() => rmSync(folder, { recursive: true }));
  const path = join(folder, 'users.json');
  writeFileSync(path, JSON.stringify({ users }));
  return path;
}

async function startPair(
  t: ExecutionContext,
  one: NodeOptions,
  other: NodeOptions,
): Promise<[RunningNode, RunningNode]> {
  const first = await readyNode(t, { partitions: 1, ...one });
  return [
    first,
    await readyNode(t, { partitions: 1, join: [first.address], listen: '127.0.0.1', new: false, ...other }),
  ];
}

function differing(nodes: readonly RunningNode[]): string[] {
  return nodes.map((node) => ((node.status().mismatches ?? []) as OptionMismatch[]).map(({ option }) => option).join());
}

test('nodes with different --session-key-file contents report the mismatch without revealing the key', async (t) => {
  const common = { secret: NEW, users: usersFile(t, [ANNA]) };
  const nodes = await startPair(t, { ...common, sessionKey: OLD }, common);
  t.deepEqual(differing(nodes), ['--session-key-file', '--session-key-file']);
  await using client = await connect(
    nodes.map(({ address }) => address),
    { secret: NEW },
  );
  t.is(
    statusText(await client.status(), null, Number.POSITIVE_INFINITY).match(
      /^The option --session-key-file of \S+ differs from that of \S+: users lose/gm,
    )?.length,
    1,
  );
  const [mismatch = {}] = nodes[0].status().mismatches as object[];
  t.deepEqual(Object.keys(mismatch), ['option', 'peer', 'effect', 'fix']);
});

test('nodes report no configuration mismatch while they are at different steps of a secret rotation', async (t) => {
  for (const common of [{}, { users: usersFile(t, [ANNA]), sessionKey: OLD }]) {
    const rotated = { ...common, secret: NEW, acceptSecret: OLD };
    t.deepEqual(differing(await startPair(t, { ...common, secret: OLD, acceptSecret: NEW }, rotated)), ['', '']);
  }
});

test('nodes report a mismatch of their users files until both list the same users, in any order', async (t) => {
  const users = usersFile(t, [{ ...ANNA, lock: ['other/'] }, BERT]);
  const nodes = await startPair(t, { secret: NEW, users: usersFile(t, [ANNA, BERT]) }, { secret: NEW, users });
  t.deepEqual(differing(nodes), ['--users', '--users']);
  writeFileSync(users, JSON.stringify({ users: [BERT, ANNA] }));
  await until(() => differing(nodes).join('') === '');
});

test('a mismatch is reported if only one of two nodes has a users file', async (t) => {
  const nodes = await startPair(t, { secret: NEW, users: usersFile(t, [ANNA]) }, { secret: NEW });
  t.deepEqual(differing(nodes), ['--users', '--users']);
});

test('nodes stop reporting a mismatch of their --eviction options once a cluster-wide setting overrides them', async (t) => {
  const nodes = await startPair(t, {}, { reads: 'strict', eviction: 'ttl', zone: 'east', maxMemoryBytes: 2 ** 26 });
  t.deepEqual(differing(nodes), ['--reads,--eviction', '--reads,--eviction']);
  await using client = await connect(nodes[0].address);
  await client.admin().changeSettings({ eviction: 'none' });
  await until(() => differing(nodes).join() === '--reads,--reads');
});
