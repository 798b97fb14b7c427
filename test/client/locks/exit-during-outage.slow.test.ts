import { spawn } from 'node:child_process';
import { once } from 'node:events';
import test from 'ava';
import { readyNode } from '../../helpers/node.ts';
import { cleanEnvironment } from '../../helpers/processes.ts';

const PROGRAM = `
  import { once } from 'node:events';
  import { connect } from '${new URL('../../../src/index.ts', import.meta.url)}';
  const kv = await connect(process.argv[1], { leaseMs: 2000 });
  const registration = await kv.register('registered', '');
  const [lost, released] = [await kv.lock('lost'), await kv.lock('released')];
  console.log('ready');
  await once(process.stdin.resume(), 'end');
  void released.release().catch(() => undefined);
  if (lost.held) await once(lost.signal, 'abort');
  await registration.close();
`;

test('a process can exit during an outage although its lock releases are unacknowledged', async (t) => {
  const node = await readyNode(t);
  const child = spawn(process.execPath, ['--input-type=module', '--eval', PROGRAM, node.address], {
    stdio: ['pipe', 'pipe', 'inherit'],
    env: cleanEnvironment,
  });
  t.teardown(() => child.kill('SIGKILL'));
  const exit = once(child, 'exit');
  await Promise.race([once(child.stdout, 'data'), exit]);
  await node.close();
  child.stdin.end();
  t.deepEqual(await exit, [0, null]);
});
