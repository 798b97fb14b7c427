/** Tests `keyval lock` inside another `keyval lock`. */
import test, { type ExecutionContext } from 'ava';
import { grantTag } from '../../../src/cli/lock/nesting.ts';
import { programEntry } from '../../../tools/cluster/checkout.ts';
import { connect } from '../../helpers/connect.ts';
import { FileNode, readyNode } from '../../helpers/node.ts';
import { keyval, type Run, startKeyval } from '../../helpers/processes.ts';

const server = new FileNode();
const NOTE = /runs inside another keyval lock that holds the same lock/;

/** Runs `echo ran` under one `keyval lock` for each element of `levels`, the first of which is the outermost. */
async function nest(t: ExecutionContext, ...levels: string[]): Promise<Run> {
  const program = [process.execPath, programEntry('keyval')];
  const words = levels.flatMap((level) => [...program, 'lock', ...level.split(' '), '--']).slice(program.length);
  return startKeyval(t, (await server.node()).address, [...words, 'echo', 'ran']);
}

test.serial('a wait for the lock of an enclosing command prints a note and continues, at any depth', async (t) => {
  const run = await nest(t, 'deploy', 'between', 'deploy');
  await run.until(() => NOTE.exec(run.stderr)?.[0]);
  const { lock } = await (await server.client()).admin().lock('deploy');
  t.like(lock, { holderCount: 1, waiterCount: 1 });
  run.child.kill('SIGTERM');
  t.is((await run.ended).stdout, '');
});

test.serial('a nested call that finds the lock busy explains it, however the key is spelled', async (t) => {
  for (const levels of [
    ['one', `${btoa('one')} --base64-key --wait 0`],
    ['gpu --limit 1', 'gpu --limit 1 --wait 0'],
  ]) {
    const { code, stderr } = await (await nest(t, ...levels)).ended;
    t.is(code, 6);
    t.regex(stderr, NOTE);
  }
});

test.serial('nested shared locks run without a note', async (t) => {
  t.like(await (await nest(t, 'doc --mode read', 'doc --mode read')).ended, { code: 0, stdout: 'ran\n', stderr: '' });
});

test.serial('a process that has outlived its parent gets no note when another client holds the lock', async (t) => {
  const { address } = await server.node();
  const { stdout } = await keyval(t, address, ['lock', 'late', '--', 'printenv', 'KEYVAL_LOCK_JOB']);
  await using _other = await (await server.client()).lock('late');
  const env = { KEYVAL_LOCK_JOB: stdout.trim() };
  const { stderr } = await keyval(t, address, ['lock', 'late', '--wait', '0', '--', 'true'], { env });
  t.regex(stderr, /^keyval: KV_LOCK_BUSY: [^\n]*\n$/);
});

test.serial('the same token has different tags for different keys and clusters', async (t) => {
  await using here = await connect((await server.node()).address, { codec: 'buffer' });
  await using there = await connect((await readyNode(t)).address, { codec: 'buffer' });
  t.is(new Set([grantTag(here, 'a', 1n), grantTag(here, 'b', 1n), grantTag(there, 'a', 1n)]).size, 3);
});
