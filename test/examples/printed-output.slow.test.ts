/** Checks that the programs of the pages on keys and namespaces print what their comments say. */
import { rmSync } from 'node:fs';
import test from 'ava';
import { addAdapterLibraries, install, publishedFiles } from '../helpers/installed-package.ts';
import { codeBlocks } from '../helpers/manual.ts';
import { readyNode } from '../helpers/node.ts';
import { ExampleRun } from './support/example-run.ts';

let installation = '';

test.before('install the package', async () => {
  installation = install(await publishedFiles());
  addAdapterLibraries(installation);
});

test.after.always('remove the package', () => rmSync(installation, { recursive: true }));

for (const page of ['docs/guide/client.md', 'docs/guide/namespaces.md']) {
  test.serial(`the programs in ${page} print what their comments say`, async (t) => {
    const node = await readyNode(t);
    for (const block of codeBlocks(page)) {
      const comments = block.code.match(/(?<=console\.log\(.*; \/\/ ).*\n/g) ?? [];
      const run = new ExampleRun({ page, ...block }, installation, node.address);
      t.teardown(() => run.kill('SIGKILL'));
      t.is(await run.ended, 0, run.output);
      t.is(run.output, comments.join('').replaceAll(', then ', '\n'));
    }
  });
}
