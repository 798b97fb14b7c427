/** `startNode` and its state directory: locking it, releasing it, and the errors if it cannot be used. */
import { existsSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import test, { type ExecutionContext } from 'ava';
import { KeyvalError, startNode } from '../../src/index.ts';
import { startedNode } from '../helpers/node.ts';
import { startKeyvalNode } from '../helpers/processes.ts';

function folder(t: ExecutionContext): string {
  const path = mkdtempSync(join(tmpdir(), 'keyval-'));
  t.teardown(() => rmSync(path, { recursive: true }));
  return path;
}

test('a node creates its state directory, locks it while running and releases it when closed', async (t) => {
  const data = join(folder(t), 'deep', 'state');
  const first = await startedNode(t, { data });
  t.true(existsSync(data));
  const refused = await t.throwsAsync(startNode({ port: 0, data, logLevel: 'silent' }), { instanceOf: KeyvalError });
  t.like(refused, {
    code: 'KV_USAGE',
    message: `--data: ${data} is held by this process (${process.pid}); stop it, or use another directory for this node`,
  });
  await first.close();
  await startedNode(t, { data });
  t.pass();
});

test('a new node starts successfully if the node that has locked its state directory is killed at the same time', async (t) => {
  const data = folder(t);
  const former = startKeyvalNode(t, ['--port', '0', '--data', data]);
  await former.logged('started');
  const next = startedNode(t, { data });
  former.child.kill('SIGKILL');
  await t.notThrowsAsync(next);
});

test('if the state directory cannot be used, startNode names the path and the fix, and releases its port', async (t) => {
  const file = join(folder(t), 'file');
  writeFileSync(file, '');
  const listen = '127.0.0.1:26910';
  await t.throwsAsync(startNode({ listen, data: file, logLevel: 'silent' }), {
    instanceOf: KeyvalError,
    code: 'KV_STATE',
    message: `the state directory ${file} cannot be used: the path refers to a file; specify a directory with --data`,
  });
  await startedNode(t, { listen });
  t.pass();
});

test('a single embedded node creates no state directory', async (t) => {
  const node = await startedNode(t, { listen: '127.0.0.1:26911' });
  await node.ready();
  t.false(existsSync('./keyval-data/127.0.0.1-26911'));
});

test('node.client() fails with KV_ABORTED if its signal is already aborted', async (t) => {
  const node = await startedNode(t, {});
  await t.throwsAsync(node.client({ signal: AbortSignal.abort() }), { code: 'KV_ABORTED' });
});

test('keyval-node logs the path of its state directory, or a warning if it has none', async (t) => {
  const data = folder(t);
  const keeps = startKeyvalNode(t, ['--port', '0', '--data', data]);
  const joins = startKeyvalNode(t, [
    ...['--peers', '127.0.0.1:26912,127.0.0.2:26912', '--listen', '127.0.0.1:26912'],
    ...['--data', 'none'],
  ]);
  t.is((await keeps.logged('state directory')).path, data);
  await keeps.logged('the directory is empty: this node is a new one, whatever was kept here before');
  t.is((await keeps.logged('cluster founded')).locksAfterMs, 0);
  const warning = await joins.logged(
    'without a state directory this node joins a cluster, but neither founds one nor votes',
  );
  t.is(warning.level, 'warn');
});
