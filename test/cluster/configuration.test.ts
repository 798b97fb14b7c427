// Tests that nodes with conflicting options reject each other and report the difference.
import { setTimeout as sleep } from 'node:timers/promises';
import test from 'ava';
import { startNode } from '../../src/index.ts';
import { reservePort } from '../../tools/reserve-port.ts';
import { connect } from '../helpers/connect.ts';

const fleeting = { data: 'none', new: true, logLevel: 'silent' } as const;

async function reasonOf(
  options: Parameters<typeof startNode>[0],
  other: Parameters<typeof startNode>[0],
): Promise<string> {
  const one = await startNode({ ...fleeting, ...options });
  const two = await startNode({ ...fleeting, ...other });
  try {
    for (let tries = 0; tries < 1000; tries += 1) {
      const status = one.status() as { peers: { state: string; reason: string | null }[] };
      const refused = status.peers.find((peer) => peer.state === 'refused');
      if (refused !== undefined) return refused.reason ?? '';
      await sleep(10);
    }
    return 'never refused';
  } finally {
    await Promise.all([one.close(), two.close()]);
  }
}

function addresses(port: number, ...numbers: number[]): string[] {
  return numbers.map((number) => `127.0.0.1:${port + number - 1}`);
}

test('nodes with different --peers reject each other and name the differing addresses', async (t) => {
  const port = await reservePort();
  const reason = await reasonOf(
    { peers: addresses(port, 1, 2, 3), listen: `127.0.0.1:${port}` },
    { peers: addresses(port, 1, 2, 4), listen: `127.0.0.1:${port + 1}` },
  );
  t.regex(reason, /KV_CONFIG_MISMATCH/);
  t.true(reason.includes(`127.0.0.1:${port + 2}`), reason);
  t.true(reason.includes(`127.0.0.1:${port + 3}`), reason);
});

test('nodes with different --partitions and --replicas reject each other and name both values', async (t) => {
  const port = await reservePort();
  const reason = await reasonOf(
    { peers: addresses(port, 1, 2), listen: `127.0.0.1:${port}`, partitions: 64, replicas: 2 },
    { peers: addresses(port, 1, 2), listen: `127.0.0.1:${port + 1}`, partitions: 128, replicas: 1 },
  );
  t.true(reason.includes(`--partitions is 64 on 127.0.0.1:${port} and 128 on 127.0.0.1:${port + 1}`), reason);
  t.true(reason.includes(`--replicas is 2 on 127.0.0.1:${port} and 1 on 127.0.0.1:${port + 1}`), reason);
});

test('a node with explicit --partitions rejects a peer that uses the default, and names both values', async (t) => {
  const port = await reservePort();
  const reason = await reasonOf(
    { peers: addresses(port, 1, 2), listen: `127.0.0.1:${port}`, partitions: 256 },
    { peers: addresses(port, 1, 2), listen: `127.0.0.1:${port + 1}` },
  );
  t.true(reason.includes(`--partitions is 256 on 127.0.0.1:${port} and 32 on 127.0.0.1:${port + 1}`), reason);
});

test('a peer with a different cluster name is rejected with KV_WRONG_CLUSTER', async (t) => {
  const port = await reservePort();
  const reason = await reasonOf(
    { peers: addresses(port, 1, 2), listen: `127.0.0.1:${port}`, cluster: 'blue' },
    { peers: addresses(port, 1, 2), listen: `127.0.0.1:${port + 1}`, cluster: 'green' },
  );
  t.regex(reason, /KV_WRONG_CLUSTER/);
  t.regex(reason, /'green'/);
});

test('a peer with a different secret is rejected with KV_UNAUTHORIZED', async (t) => {
  const port = await reservePort();
  const one = await startNode({
    peers: addresses(port, 1, 2),
    listen: `127.0.0.1:${port}`,
    secret: 'a',
    ...fleeting,
  });
  const two = await startNode({
    peers: addresses(port, 1, 2),
    listen: `127.0.0.1:${port + 1}`,
    secret: 'b',
    ...fleeting,
  });
  t.teardown(() => Promise.all([one.close(), two.close()]));
  const reason = (): string => (one.status() as { peers: { reason: string | null }[] }).peers[0]?.reason ?? '';
  for (let tries = 0; tries < 1000 && !/KV_UNAUTHORIZED/.test(reason()); tries += 1) await sleep(10);
  t.regex(reason(), /KV_UNAUTHORIZED/);
});

test('a put that is sent before all peers have started completes once they have', async (t) => {
  const port = await reservePort();
  const peers = addresses(port, 1, 2);
  const one = await startNode({ peers, listen: peers[0] as string, ...fleeting });
  t.teardown(() => one.close());
  const kv = await connect(peers);
  t.teardown(() => kv.close());
  const put = kv.put('key', 'value', { timeoutMs: 20_000 });
  const two = await startNode({ peers, listen: peers[1] as string, ...fleeting });
  t.teardown(() => two.close());
  await put;
  t.is(await kv.get('key'), 'value');
});

test("a node's status names the mismatched option when a peer is configured differently", async (t) => {
  const peers = addresses(await reservePort(), 1, 2);
  const nodes = await Promise.all(
    peers.map((listen, index) => startNode({ ...fleeting, peers, listen, replicas: index + 1 })),
  );
  t.teardown(() => Promise.all(nodes.map((node) => node.close())) as never);
  const obstacle = (): string => nodes.map((node) => (node.status() as { obstacle: string }).obstacle)[0] ?? '';
  while (!obstacle().includes('refused')) await sleep(10);
  t.regex(obstacle(), /^waiting for .* was refused: .*--replicas is \d on 127/);
});
