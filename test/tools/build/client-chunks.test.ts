/** The files that the entry points of the build in .dist/ load. `npm test` builds it first. */
import { execFile } from 'node:child_process';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import test from 'ava';

const root = fileURLToPath(new URL('../../..', import.meta.url));
const CLIENT = '.dist/chunks/client.js';

/** Returns the files that importing `specifier` loads, relative to the checkout. It does not run them. */
async function filesOf(specifier: string): Promise<string[]> {
  // The import of a missing name fails after all files have been loaded, and before any has been evaluated.
  const program = `const urls = [];
    process.getBuiltinModule('module').registerHooks({ load: (url, context, next) => (urls.push(url), next(url, context)) });
    const source = 'import { missing } from ' + JSON.stringify(import.meta.resolve(process.argv[1]));
    await assert.rejects(import('data:text/javascript,' + encodeURIComponent(source)), /export named 'missing'/);
    const files = urls.filter((one) => one.startsWith('file:')).map((one) => path.relative('.', url.fileURLToPath(one)));
    console.log(JSON.stringify(files));`;
  const args = ['--input-type=module', '--eval', program, specifier];
  return JSON.parse((await promisify(execFile)(process.execPath, args, { cwd: root })).stdout);
}

test("importing 'keyval' loads eight files, of which one is the client's chunk", async (t) => {
  const files = await filesOf('keyval');
  t.is(files.length, 8, files.join(' '));
  t.true(files.includes(CLIENT));
});

for (const script of [
  'vine.js',
  'cli/keyval.js',
  'cli/keyval-node.js',
  'cli/lock/end-job.js',
  'io/store/worker.js',
  'io/threads/worker.js',
  'io/threads/liveness-worker.js',
]) {
  test(`${script} starts without loading the client's chunk`, async (t) => {
    const files = await filesOf(`./.dist/${script}`);
    t.true(files.includes(`.dist/${script}`));
    t.false(files.includes(CLIENT));
  });
}
