/** An unset $KEYVAL_FENCE must never turn a fenced write into an unfenced one. */
import test from 'ava';
import { FileNode } from '../../helpers/node.ts';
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
