import { execFile } from 'node:child_process';
import { symlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import test from 'ava';
import { root } from '../../../tools/cluster/checkout.ts';
import { folderFor } from '../../helpers/notes.ts';

test('a test file that leaves a server open fails, and the report names the file and the server', async (t) => {
  const cwd = folderFor(t);
  symlinkSync(join(root, 'node_modules'), join(cwd, 'node_modules'));
  const ava = { cache: false, timeout: '2m', require: [[join(root, 'tools/test/exit-watch.ts'), 10]] };
  writeFileSync(join(cwd, 'package.json'), JSON.stringify({ type: 'module', ava }));
  const body = "(t) => t.truthy(process.getBuiltinModule('net').createServer().listen(0, '127.0.0.1'))";
  writeFileSync(join(cwd, 'leak.test.js'), `import test from 'ava'; test('listens', ${body});`);
  const run = promisify(execFile)(process.execPath, ['node_modules/ava/entrypoints/cli.js'], { cwd });
  const { stdout } = (await t.throwsAsync(run, { code: 1 })) as Error & { stdout: string };
  t.regex(stdout, /Uncaught exception in leak\.test\.js.*did not exit within 10 ms.*TCPServerWrap/s);
});
