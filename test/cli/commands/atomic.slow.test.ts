/** Tests `keyval atomic`. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import test from 'ava';
import { connect } from '../../helpers/connect.ts';
import { readyNode } from '../../helpers/node.ts';
import { folderFor } from '../../helpers/notes.ts';
import { keyval } from '../../helpers/processes.ts';

test.serial(
  '`keyval atomic` runs a transaction from a file, stdin or an option, and says which operation conflicted',
  async (t) => {
    const { address } = await readyNode(t);
    await using kv = await connect(address);
    const file = join(folderFor(t), 'order.json');
    const text = '[\r\n{"incr":"{a}n","by":2},\r\n{"check":"{a}é","exists":false},{"put":"{a}é","value":"x\\ty"}]\r\n';
    writeFileSync(file, `\ufeff${text}`, 'utf16le');
    const { stdout } = await keyval(t, address, ['atomic', file]);
    const revision = `${(await kv.getEntry('{a}é'))?.revision}`;
    t.is(stdout, `revision\t${revision}\nsum\t2\n`);

    const conflict = await keyval(t, address, ['atomic', '--output', 'json'], { input: `\ufeff${text}` });
    t.deepEqual([conflict.code, JSON.parse(conflict.stdout)], [4, { ok: false, index: 1, revision }]);
    t.regex(conflict.stderr, /^keyval: KV_CONFLICT: operation 1: /);

    const gets = ['atomic', '--operations', '[{"get":"{a}é"},{"get":"{a}?"},{"get":"{a}n"}]'];
    t.regex((await keyval(t, address, gets)).stdout, /\nvalue\t\{a\}é\tx\\ty\nmissing\t\{a\}\?\nvalue\t\{a\}n\t2\n$/);
    const json = await keyval(t, address, [...gets, '--output', 'ndjson']);
    t.like(JSON.parse(json.stdout), { ok: true, sum: null, values: ['x\ty', null, '2'] });
  },
);

test.serial(
  'a transaction with --fence TOKEN commits only while the lock is still held with that fencing token',
  async (t) => {
    const { address } = await readyNode(t);
    await using kv = await connect(address, { leaseMs: 60_000 });
    const lock = await kv.lock('{a}');
    const args = ['atomic', '--operations', '[{"incr":"{a}n"}]', '--fence', `${lock.token}`, '--lock-key', '{a}'];
    t.is((await keyval(t, address, args)).code, 0);
    await lock.release({ confirm: true });
    t.is((await keyval(t, address, args)).code, 6);
    t.is(await kv.get('{a}n'), '1');
  },
);

test.serial('`keyval atomic` rejects an invalid transaction before contacting a node', async (t) => {
  const cases: [string[], string | Buffer, RegExp][] = [
    [['-'], '[{"get":"a"},\n]', /line 2, column 1/],
    [[], Buffer.from([0xff, 0xfe, 0x5b]), /is not valid UTF-16LE; save it as UTF-8/],
    [[join(folderFor(t), 'absent')], '', /absent does not exist/],
    [['[{"get":"a"}]'], '', /pass JSON with --operations/],
    [['--fence', '1'], '[{"get":"a"}]', /requires --lock-key/],
    [['--fence', '1', '--base64-lock-key'], '[{"get":"a"}]', /--base64-lock-key requires --lock-key/],
    [['--fence', '1', '--lock-key', '{a}', '--base64-lock-key'], '[{"get":"a"}]', /--lock-key is not valid base64/],
  ];
  for (const [args, input, message] of cases) {
    const { code, stderr } = await keyval(t, '', ['atomic', ...args], { input });
    t.is(code, 2);
    t.regex(stderr, message);
  }
});
