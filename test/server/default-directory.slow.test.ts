/** An embedded node with default options, which uses the working directory of its process. */
import { execFileSync } from 'node:child_process';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import test from 'ava';
import { freeAddresses } from '../../tools/cluster/addresses.ts';
import { folderOf } from '../io/store/support/stores.ts';

const INDEX = new URL('../../src/index.ts', import.meta.url).href;
const [listen] = await freeAddresses(1, 24_870);

/** Starts a node in a new process, runs `body` with its client `kv`, and kills the process. Returns its output. */
function embed(cwd: string, body: string): string {
  const program = `
    const { startNode } = await import('${INDEX}');
    try {
      const node = await startNode({ listen: '${listen}', logLevel: 'silent' });
      await node.ready();
      const kv = await node.client();
      ${body}
    } catch (error) {
      console.log(error.code, error.message);
    }
    process.exit();`;
  return execFileSync(process.execPath, ['--input-type=module', '-e', program], { cwd, encoding: 'utf8' });
}

test.serial('an embedded node retains its keys across a crash, in a directory that git ignores', (t) => {
  const folder = folderOf(t);
  t.is(embed(folder, "await kv.put('a', 'kept');"), '');
  t.is(embed(folder, "console.log(await kv.get('a'));"), 'kept\n');
  t.is(readFileSync(join(folder, 'keyval-data', '.gitignore'), 'utf8'), '*\n');
});

test.serial('if the default directory cannot be created, the error names the ways out', (t) => {
  const folder = folderOf(t);
  writeFileSync(join(folder, 'keyval-data'), '');
  t.regex(embed(folder, ''), /^KV_STATE .* with --data; .*data: 'none'/);
});
