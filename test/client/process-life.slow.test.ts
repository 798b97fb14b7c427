/** Pending calls, held locks and listeners keep a process alive. Idle connections do not. */
import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { text } from 'node:stream/consumers';
import { setTimeout as pause } from 'node:timers/promises';
import test, { type ExecutionContext } from 'ava';
import { FileNode } from '../helpers/node.ts';

const server = new FileNode();
const client = new URL('../../src/client/index.ts', import.meta.url);

/** Starts a program that never closes its client `kv`. One of its endpoints is unreachable. */
async function started(t: ExecutionContext, program: string): Promise<ChildProcess> {
  const { address } = await server.node();
  const code = `import { connect } from '${client}';
    const kv = await connect(['${address}', '127.0.0.1:1']);
    ${program}`;
  const child = spawn(process.execPath, ['--input-type=module', '-e', code], { stdio: ['ignore', 'pipe', 'inherit'] });
  t.teardown(() => child.kill('SIGKILL'));
  return child;
}

test('a process exits once its calls have completed, even if the client is not closed', async (t) => {
  const child = await started(
    t,
    `const listener = () => {};
    kv.on('status', listener).off('status', listener);
    void kv.put('not awaited', 'stored all the same');
    await kv.lock('briefly', () => kv.put('done', 'yes'));
    const lock = await kv.lock('other lease', { leaseMs: 60_000 });
    await lock.release();`,
  );
  t.deepEqual(await once(child, 'exit'), [0, null]);
  t.is(await (await server.client()).get('not awaited'), 'stored all the same');
});

test('a process stays alive while it waits for a lock', async (t) => {
  const other = await server.client();
  const lock = await other.lock('taken');
  const child = await started(
    t,
    `console.log('waits');
    void kv.lock('taken').then((lock) => { console.log('has it'); return lock.release(); });`,
  );
  const output = text(child.stdout as NodeJS.ReadableStream);
  await once(child.stdout as NodeJS.ReadableStream, 'data');
  await pause(1000);
  await lock.release();
  t.is(await output, 'waits\nhas it\n');
});

for (const [title, program] of [
  ['it holds a lock', `await kv.lock('kept');`],
  ['it has a status listener', `kv.on('status', () => {});`],
] as const) {
  test(`a process stays alive while ${title}`, async (t) => {
    const child = await started(t, `${program} console.log('ready');`);
    await once(child.stdout as NodeJS.ReadableStream, 'data');
    await pause(1500);
    t.is(child.exitCode, null);
  });
}
