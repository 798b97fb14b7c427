/** An EventSource keeps reconnecting while a node cannot serve its watch, directly and behind examples/nginx.conf. */

import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { connect } from 'node:net';
import { join } from 'node:path';
import test, { type ExecutionContext } from 'ava';
import type { RunningNode } from '../../src/index.ts';
import { reservePort } from '../../tools/reserve-port.ts';
import { until } from '../../tools/until.ts';
import { httpOf } from '../helpers/http.ts';
import { needs } from '../helpers/needs.ts';
import { startNginx } from '../helpers/nginx.ts';
import { readyNode, startedNode } from '../helpers/node.ts';
import { folderFor } from '../helpers/notes.ts';

const ACCEPT = { accept: 'text/event-stream' };
/** Prints the data of each event. Reading the standard input keeps the process alive between connections. */
const READER = `
  const source = new EventSource(process.argv[1]);
  for (const name of ['reset', 'changes', 'error']) source.addEventListener(name, ({ data }) => console.log(data));
  process.stdin.resume().on('end', () => process.exit());`;

/** A child that another test thread is starting shares the listening socket until it has executed its program. */
async function closeAndFreePort(node: RunningNode): Promise<void> {
  await node.close();
  const isRefused = (error: unknown): boolean => (error as NodeJS.ErrnoException).code === 'ECONNREFUSED';
  await until(async () => {
    const socket = connect(Number(node.address.split(':')[1]), '127.0.0.1');
    return once(socket, 'connect')
      .then(() => false, isRefused)
      .finally(() => socket.destroy());
  });
}

/** Starts a node that waits for a cluster which does not exist. */
async function waitingNode(t: ExecutionContext, port: number, secret?: string): Promise<RunningNode> {
  const peers = [port, await reservePort(), await reservePort()].map((one) => `127.0.0.1:${one}`);
  const listen = `127.0.0.1:${port}`;
  return startedNode(t, { port, listen, peers, httpOrigins: ['https://app.example'], ...(secret && { secret }) });
}

test('a node that has not joined a cluster sends an EventSource an error event, not 503, so that it retries', async (t) => {
  const { address } = await waitingNode(t, await reservePort());
  const ask = httpOf(address);
  for (const path of ['/kv/a/?watch', '/kv?key=a&watch=true', '/channel/a', '/channel?prefix=a']) {
    const { status, headers, text } = await ask(`GET ${path}`, '', { ...ACCEPT, origin: 'https://app.example' });
    t.like({ status, ...headers }, { status: 200, 'content-type': 'text/event-stream' });
    t.is(headers['access-control-allow-origin'], 'https://app.example');
    t.regex(text, /^retry: 1000\nevent: error\ndata: \{"code":"KV_NO_QUORUM".*\}\n\n$/);
    t.like(await ask(`GET ${path}`), { status: 503, json: { code: 'KV_NO_QUORUM' } });
  }
  for (const line of ['GET /kv/a', 'GET /kv/a?watch=false', 'HEAD /kv/a?watch'])
    t.is((await ask(line, '', ACCEPT)).status, 503, line);
});

test('an EventSource gets a 4xx status, not a retryable error event, if its request is invalid or unauthorized', async (t) => {
  const { address } = await waitingNode(t, await reservePort(), 'swordfish');
  const ask = httpOf(address, { auth: ':swordfish' });
  t.is((await httpOf(address)('GET /kv/a?watch', '', ACCEPT)).status, 401);
  t.is((await ask('GET /kv/a?watch', '', { ...ACCEPT, origin: 'https://other.example' })).status, 403);
  t.is((await ask('GET /kv/a?watch&limit=1', '', ACCEPT)).status, 400);
});

needs('nginx')('an EventSource resumes its watch after the node restarts from its durable store', async (t) => {
  const [port, folder] = [await reservePort(), folderFor(t)];
  const options = { port, partitions: 4, new: false, data: join(folder, 'state'), store: `sqlite:${folder}/keys.db` };
  const first = await readyNode(t, options);
  const ask = httpOf(first.address, { agent: false });
  const proxy = await startNginx(t, { upstreams: [first.address] });
  const outputs = ['', ''];
  for (const [index, address] of [first.address, proxy.address].entries()) {
    const args = ['--experimental-eventsource', '-e', READER, `http://${address}/kv/app/?watch`];
    const reader = spawn(process.execPath, args, { stdio: ['pipe', 'pipe', 'ignore'] });
    t.teardown(() => void reader.kill('SIGKILL'));
    reader.stdout.on('data', (chunk) => (outputs[index] += chunk));
  }
  const allReceive = (text: string): Promise<void> => until(() => outputs.every((output) => output.includes(text)));
  await ask('PUT /kv/app/flag', 'before');
  await allReceive('"before"');

  await closeAndFreePort(first);
  await until(() => outputs[1]?.includes('KV_UNREACHABLE') === true);
  const waiting = await waitingNode(t, port);
  await allReceive('KV_NO_QUORUM');
  await closeAndFreePort(waiting);
  await readyNode(t, options);
  await ask('PUT /kv/app/flag', 'after');
  await t.notThrowsAsync(allReceive('"after"'));
});
