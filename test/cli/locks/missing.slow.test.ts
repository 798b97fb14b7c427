/** Tests that `keyval locks` reports an unreachable node on stderr in every output format. */
import test, { type ExecutionContext } from 'ava';
import { connect } from '../../helpers/connect.ts';
import { LocalCluster } from '../../helpers/local-cluster.ts';
import { type Ended, keyval } from '../../helpers/processes.ts';

const PORT = 21_420;
const FORMS = [
  ['ls'],
  ['ls', '--output', 'json'],
  ['ls', '--output', 'ndjson'],
  ['graph'],
  ['graph', '--dot'],
  ['graph', '--output', 'ndjson'],
] as const;

/**
 * Runs `keyval locks`, and retries if the list is incomplete. On a busy machine, a partition may
 * briefly have no primary.
 */
async function listed(t: ExecutionContext, addresses: readonly string[], form: readonly string[]): Promise<Ended> {
  const ended = await keyval(t, addresses.join(','), ['locks', ...form]);
  return ended.stderr.includes('had no reachable primary') ? listed(t, addresses, form) : ended;
}

test('`keyval locks` exits with 1 if a node is down, and says whether any locks may be missing from its output', async (t) => {
  const cluster = await LocalCluster.on(PORT, { partitions: 4 });
  t.teardown(() => cluster.close());
  await using client = await connect(cluster.addresses.slice(0, 2));
  await using held = await client.lock('kept');
  t.true(held.held);
  const [, , down = ''] = cluster.addresses;
  await cluster.nodes[2]?.close();
  while ((await client.admin().locks()).silentPartitions > 0);
  const said = new RegExp(
    `^keyval: ${down} does not reply: KV_\\w+: .*\\nkeyval: the list is still complete, because every partition replied\\n$`,
  );
  for (const form of FORMS) {
    const { code, stdout, stderr } = await listed(t, cluster.addresses, form);
    t.is(code, 1, form.join(' '));
    t.regex(stderr, said, form.join(' '));
    t.notRegex(stdout.replace(/"errors": \[.*?\]/s, ''), /does not reply|complete/, form.join(' '));
    if (form[0] === 'ls') t.regex(stdout, /kept/);
  }

  await cluster.nodes[1]?.close();
  await using last = await connect(cluster.addresses.slice(0, 1));
  while ((await last.admin().locks()).silentPartitions === 0);
  const { code, stderr } = await keyval(t, cluster.addresses.join(','), ['locks', 'ls', '--output', 'ndjson']);
  t.is(code, 1);
  t.regex(stderr, /\nkeyval: the list is incomplete: \d partitions? had no reachable primary\n$/);
});
