/** Mistakes in the options of a fenced write. An unset $KEYVAL_FENCE must never turn it into an unfenced one. */
import test from 'ava';
import { FileNode, readyNode } from '../../helpers/node.ts';
import { keyval } from '../../helpers/processes.ts';

const shared = new FileNode();

for (const [command = '', ...operands] of [
  ['put', '2'],
  ['del'],
  ['incr'],
  ['expire', '1ms'],
  ['cas', 'REVISION', '2'],
]) {
  test.serial(`keyval ${command} with an empty fencing token (--fence) exits with 2 and changes nothing`, async (t) => {
    const client = await shared.client();
    const revision = await client.put(command, '1');
    const args = [command, command, ...operands.map((operand) => operand.replace('REVISION', `${revision}`))];
    const { code, stderr } = await keyval(t, (await shared.node()).address, [...args, '--fence', '']);
    t.is(code, 2);
    t.regex(stderr, /KV_USAGE: --fence must be a fencing token in decimal digits, got an empty value/);
    t.like(await client.getEntry(command), { value: '1', revision, ttlMs: null });
  });
}

test.serial('the error of a fenced write names --base64-lock-key only if --lock-key looks like base64', async (t) => {
  const { address } = await shared.node();
  const key = Buffer.from('{bin}\xff', 'latin1');
  const [text, { token }] = [key.toString('base64'), await (await shared.client()).lock(key)];
  const untagged = Buffer.from([0xff, 0, 1]).toString('base64');
  for (const [args, namesFlag] of [
    [['put', '{bin}n', '1', '--lock-key', text], true],
    [['atomic', '--operations', '[{"incr":"{bin}n"}]', '--lock-key', text], true],
    [['del', '--base64-key', untagged, '--lock-key', untagged], true],
    [['put', '{bin}n', '1', '--lock-key', 'jobs'], false],
    [['put', 'other', '1', '--lock-key', text, '--base64-lock-key'], false],
  ] as const) {
    const { stderr } = await keyval(t, address, [...args, '--fence', `${token}`]);
    t.regex(stderr, /^keyval: KV_FENCE/);
    t.is(stderr.includes('add --base64-lock-key'), namesFlag, stderr);
  }
});

test.serial('a forgotten --base64-lock-key is also named if the cluster has only one partition', async (t) => {
  const { address } = await readyNode(t, { partitions: 1 });
  const { code, stderr } = await keyval(t, address, ['put', 'k', '1', '--fence', '1', '--lock-key', '/w==']);
  t.is(code, 6);
  t.regex(stderr, /^keyval: KV_FENCED: .*add --base64-lock-key\n$/);
});
