/** Worker threads must start even if the process has Node.js options that would crash a thread that inherits them. */
import { spawn } from 'node:child_process';
import { text } from 'node:stream/consumers';
import test from 'ava';

const source = new URL('../../../src/', import.meta.url).href;

/** A program that prints the outcome of starting each kind of thread, and then exits. */
const program = `
  import { createServer } from 'node:net';
  import { setTimeout } from 'node:timers/promises';
  const { WORKER_BYTES_MIN } = await import('${source}bulk/tasks.ts');
  const { startNode, connect } = await import('${source}index.ts');
  const { LivenessThread } = await import('${source}io/threads/liveness-thread.ts');
  const { ThreadPool } = await import('${source}io/threads/worker-pool.ts');

  const pool = new ThreadPool({ threadsMax: 1, onFailure: console.log });
  await pool.run('sha256', new Uint8Array(WORKER_BYTES_MIN.sha256));
  console.log('pool', pool.stats.threads);
  await pool.close();

  const called = await new Promise((resolve) => {
    const server = createServer(() => resolve('called')).listen(0, '127.0.0.1', () => {
      const hello = { role: 3, flags: 0, cluster: 'k', name: 'n', owner: null, peer: null };
      const thread = new LivenessThread({ host: '127.0.0.1', secret: null, onFailure: resolve });
      thread.peers(['127.0.0.1:' + server.address().port], hello);
    });
  });
  console.log('liveness', called);

  const node = await startNode({ port: 0, logLevel: 'silent' });
  const client = await connect(node.address);
  let warning = null;
  client.on('warning', (error) => { warning = error.message; });
  await client.lock('k');
  while (warning === null && node.status().connections < 2) await setTimeout(20);
  console.log('renewal', warning ?? 'connected');
  process.exit();
`;

for (const [how, args, options] of [
  ['on its command line', ['--input-type=module'], ''],
  ['in NODE_OPTIONS', [], '--input-type=module'],
] as const) {
  test(`keyval's worker threads start in a process that has --input-type ${how}`, async (t) => {
    const child = spawn(process.execPath, [...args, '--eval', program], {
      stdio: ['ignore', 'pipe', 'inherit'],
      env: { ...process.env, NODE_OPTIONS: options },
    });
    t.is(await text(child.stdout), 'pool 1\nliveness called\nrenewal connected\n');
  });
}
