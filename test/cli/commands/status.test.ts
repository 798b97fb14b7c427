/** Tests the layout of `keyval status` for long addresses and narrow terminals. */
import test from 'ava';
import { statusText } from '../../../src/cli/commands/status.ts';
import type { NodeStatus } from '../../../src/client/admin/cluster-status.ts';
import { KeyvalError } from '../../../src/errors.ts';
import { readyNode } from '../../helpers/node.ts';

const ADDRESSES = [
  '10.0.0.1',
  'keyval-0.keyval.production.svc.cluster.local',
  '[2001:db8:85a3:1234:5678:8a2e:370:7334%enp0s31f6]',
  `${'rack-17.'.repeat(9)}example.com`,
  `${'rack-17.'.repeat(30)}example.com`,
];

test('the status output fits a narrow terminal without losing any number, address or message', async (t) => {
  await using client = await (await readyNode(t)).client({ timeoutMs: 60_000 });
  const real = await client.status();
  const figures = { heldKeys: 123_456_789, keys: 98_765_432, locks: 54_321, waiters: 4321, connections: 19_876 };
  const wordsOf = (text: string): string[] => text.split(/\s+/);
  for (const address of ADDRESSES) {
    const error = new KeyvalError('KV_UNREACHABLE', `cannot connect to ${address}:2; check that the node is running`);
    const nodes = [
      { ...real.nodes[0], ...figures, endpoint: `${address}:1` },
      { endpoint: `${address}:2`, state: 'down', error },
    ] as NodeStatus[];
    const unlimited = statusText({ ...real, nodes }, null, Number.POSITIVE_INFINITY);
    for (const width of [100, 80, 40]) {
      const text = statusText({ ...real, nodes }, null, width);
      t.notRegex(text, new RegExp(`.{${width + 1}}`));
      // A word may be split only if it is longer than a line.
      const isShown = (word: string): boolean =>
        word.length > width - 2 ? wordsOf(text).join('').includes(word) : wordsOf(text).includes(word);
      t.deepEqual(
        wordsOf(unlimited).filter((word) => !isShown(word)),
        [],
        text,
      );
    }
  }
});

test('the status output shows a backup and a witness without a count that looks like a failure', async (t) => {
  await using client = await (await readyNode(t)).client({ timeoutMs: 60_000 });
  const real = await client.status();
  const nodeOf = (address: string, backup: number): NodeStatus => {
    const partitions = { total: 32, primary: 0, serving: 0, backup };
    return { ...real.nodes[0], endpoint: address, address, partitions } as NodeStatus;
  };
  const nodes = [...real.nodes, nodeOf('b:1', 32), nodeOf('w:1', 0)];
  const text = statusText({ ...real, nodes }, null, Number.POSITIVE_INFINITY, null, null, ['w:1']);
  t.regex(text, /^b:1 +up +\d.*iB +0 +32 /m);
  t.regex(text, /^w:1 +up \(witness\) /m);
  t.notRegex(text, /serving/);
});

test('the status output names the only cluster behind the endpoints if its table shows other nodes', async (t) => {
  await using client = await (await readyNode(t)).client({ timeoutMs: 60_000 });
  const found = await client.status();
  const textWith = (member: string): string =>
    statusText(found, null, 100, null, {
      clusters: [{ id: 'c2', members: [member], endpoints: ['db2:6234'] }],
      unidentified: [{ endpoint: 'db3:6234', error: null }],
    });
  t.regex(textWith('10.0.0.2:6234'), /^the table omits a cluster: c2 at db2:6234$/m);
  const shown = textWith(found.nodes[0]?.endpoint as string);
  t.notRegex(shown, /c2 at/);
  t.regex(shown, /^the endpoint db3:6234 belongs to no cluster yet$/m);
});
