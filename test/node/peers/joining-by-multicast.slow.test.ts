/** `--join multicast` on loopback, with real datagrams, including invalid ones. */

import { createSocket } from 'node:dgram';
import { once } from 'node:events';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import test, { type ExecutionContext } from 'ava';
import { type NodeOptions, type RunningNode, startNode } from '../../../src/index.ts';
import { systemCrypto } from '../../../src/io/process/random.ts';
import { decodeDatagram, encodeDatagram, QUESTION_BYTES } from '../../../src/protocol/multicast-codec.ts';
import { until } from '../../../tools/until.ts';

async function started(t: ExecutionContext, options: NodeOptions): Promise<RunningNode> {
  const node = await startNode({ logLevel: 'silent', data: 'none', ...options });
  t.teardown(() => node.close());
  return node;
}

function membersOf(node: RunningNode): string[] {
  return [...(node.status().members as string[])].sort();
}

test('nodes with --expect and a shared secret bootstrap by multicast, and a later node joins them', async (t) => {
  const folder = mkdtempSync(join(tmpdir(), 'keyval-'));
  t.teardown(() => rmSync(folder, { recursive: true }));
  const options = { join: ['multicast:239.255.62.41:26941'], secret: 'a secret of some length' };
  const hosts = ['127.0.0.1', '127.0.0.2'];
  const founders = await Promise.all(
    hosts.map((host) => started(t, { ...options, expect: 2, data: join(folder, host), listen: `${host}:26941` })),
  );
  const other = await started(t, { ...options, listen: '127.0.0.3:26941' });
  const stranger = await started(t, { ...options, secret: 'quite another secret', listen: '127.0.0.4:26941' });
  const all = [...hosts, '127.0.0.3'].map((host) => `${host}:26941`);
  for (const node of [...founders, other])
    await until(() => membersOf(node).join() === all.join(), { goal: 'three are members', timeoutMs: 40_000 });
  await until(() => String(stranger.status().obstacle).includes('no member of'), {
    goal: 'the stranger says why',
    timeoutMs: 40_000,
  });
  t.regex(
    String(stranger.status().obstacle),
    /no member of cluster 'keyval' with this node's secret replied; the other members also need --join multicast$/,
  );
});

test('a node joins by multicast during a secret rotation, while the cluster still prefers the old secret', async (t) => {
  const join = ['multicast:239.255.62.49:26949'];
  const first = {
    join,
    secret: 'old',
    acceptSecret: 'new',
    new: true,
    peers: ['127.0.0.1:26949'],
    listen: '127.0.0.1:26949',
  };
  await (await started(t, first)).ready();
  const second = await started(t, { join, secret: 'new', acceptSecret: 'old', listen: '127.0.0.2:26949' });
  await until(() => membersOf(second).length === 2, { goal: 'both are members', timeoutMs: 40_000 });
  t.deepEqual(membersOf(second), ['127.0.0.1:26949', '127.0.0.2:26949']);
});

test('H16: multicast discovery ignores invalid or unauthenticated queries, and replies at most 10 times/s', async (t) => {
  const secret = new TextEncoder().encode('a secret of some length');
  const port = 26942;
  const node = await started(t, { join: [`multicast:239.255.62.42:${port}`], secret, listen: `127.0.0.1:${port}` });
  const socket = createSocket('udp4');
  t.teardown(() => socket.close());
  socket.bind(0, '127.0.0.1');
  await once(socket, 'listening');
  socket.setMulticastInterface('127.0.0.1');
  const answers: Uint8Array[] = [];
  socket.on('message', (bytes) => answers.push(bytes));
  const send = (bytes: Uint8Array): void => socket.send(bytes, port, '239.255.62.42');
  const ask = (cluster: string, key: Uint8Array | null): Uint8Array =>
    encodeDatagram({ nonce: new Uint8Array(16).fill(7), cluster, address: null }, key, systemCrypto);

  const good = ask('keyval', secret);
  await until(
    () => {
      if (answers.length === 0) send(good);
      return answers.length > 0;
    },
    { goal: 'it answers', timeoutMs: 40_000, intervalMs: 50 },
  );
  const [answer] = answers as [Uint8Array];
  t.like(decodeDatagram(answer, secret, systemCrypto), { cluster: 'keyval', address: `127.0.0.1:${port}` });
  t.true(answer.length < QUESTION_BYTES);

  const pause = (): Promise<void> => new Promise((resolve) => setTimeout(resolve, 1200));
  await pause();
  answers.length = 0;
  const flipped = good.slice();
  flipped[30] = (flipped[30] ?? 0) ^ 1;
  const strange = [
    new Uint8Array(0),
    new Uint8Array(1400).fill(0x4b),
    good.subarray(0, 100),
    good.subarray(0, 511),
    flipped,
    ask('keyval', null),
    ask('keyval', new TextEncoder().encode('quite another secret')),
    ask('other', secret),
    answer,
  ];
  for (const bytes of strange) send(bytes);
  await pause();
  t.is(answers.length, 0);
  const sinceMs = Date.now();
  for (let sent = 0; sent < 200; sent += 1) send(good);
  await until(() => answers.length > 0, { goal: 'it answers again', timeoutMs: 40_000 });
  await pause();
  const secondsBegun = Math.ceil((Date.now() - sinceMs) / 1000) + 1;
  t.true(answers.length >= 1 && answers.length <= 10 * secondsBegun, `${answers.length} answers`);
  t.is(node.status().address, `127.0.0.1:${port}`);
});
