/** Locks over HTTP, on one node and across the nodes of a cluster. Uses the ports 26906 and 26907. */
import { setTimeout as delay } from 'node:timers/promises';
import test, { type ExecutionContext } from 'ava';
import type { NodeOptions } from '../../src/index.ts';
import { until } from '../../tools/until.ts';
import { type Ask, httpOf, RawHttp } from '../helpers/http.ts';
import { readyNode, startedNode } from '../helpers/node.ts';

const BUSY = { status: 409, json: { code: 'KV_LOCK_BUSY' } };
const NOT_HELD = { status: 409, json: { code: 'KV_NOT_HELD' } };

async function lone(t: ExecutionContext) {
  const node = await readyNode(t);
  const client = await node.client();
  t.teardown(() => client.close());
  const admin = client.admin();
  const inLine = (count: number): Promise<void> =>
    until(async () => (await admin.lock('job')).lock?.waiters.length === count);
  return { node, client, admin, inLine, ask: httpOf(node.address) };
}

async function three(t: ExecutionContext, port: number, options: NodeOptions = {}) {
  const peers = [1, 2, 3].map((host) => `127.0.0.${host}:${port}`);
  const nodes = await Promise.all(peers.map((listen) => startedNode(t, { peers, listen, partitions: 4, ...options })));
  await Promise.all(nodes.map((node) => node.ready()));
  return { nodes, asks: peers.map((address) => httpOf(address)) as [Ask, Ask, Ask] };
}

test.serial(
  'a held lock excludes other callers, and its fencing token is valid until the lock is released',
  async (t) => {
    const { ask, client } = await lone(t);
    const { token, session } = (await ask('POST /lock/job?lease=1m')).json;
    const fence = { 'fencing-token': token };
    t.like(await ask('POST /lock/job?wait=20'), BUSY);
    t.is(await client.tryLock('job'), null);
    t.like(await ask('PUT /lock/job', '', { 'lock-session': session }), { json: { token, leaseMs: 60_000 } });
    t.like(await ask('PUT /kv/job', 'mine', fence), { status: 200 });
    t.like(await ask('POST /kv/{job}out', 'mine', { ...fence, 'fencing-key': 'job' }), { status: 201 });
    t.like(await ask(`DELETE /lock/job?session=${session}`), { status: 200 });
    for (const method of ['PUT', 'DELETE']) {
      t.like(await ask(`${method} /lock/job?session=${session}`), NOT_HELD);
      t.like(await ask(`${method} /kv/job`, '', fence), { status: 412, json: { code: 'KV_FENCED' } });
    }
    t.true(BigInt((await ask('POST /lock/job')).json.token) > BigInt(token));
  },
);

test.serial('L3: a lock expires when its holder stops renewing the lease', async (t) => {
  const { ask, inLine } = await lone(t);
  const { session } = (await ask('POST /lock/job?lease=3s')).json;
  const next = ask('POST /lock/job?lease=3s&wait=50s');
  await inLine(1);
  for (let renewal = 0; renewal < 20; renewal += 1) {
    await delay(200);
    t.like(await ask(`PUT /lock/job?session=${session}`), { status: 200 });
  }
  t.like(await next, { status: 200 });
  t.like(await ask(`PUT /lock/job?session=${session}`), NOT_HELD);
});

test.serial(
  'L5: a waiting lock request is dequeued if its caller disconnects, and gets 503 if the node shuts down',
  async (t) => {
    const { ask, node, inLine } = await lone(t);
    await ask('POST /lock/job?lease=1m');
    const { socket } = new RawHttp(node.address, 'POST /lock/job?wait=1h&lease=1m HTTP/1.1\r\nHost: localhost\r\n\r\n');
    await inLine(1);
    socket.destroy();
    await inLine(0);
    const waiting = ask('POST /lock/job?wait=1h');
    await inLine(1);
    await node.close();
    t.like(await waiting, { status: 503, json: { code: 'KV_STOPPING' } });
  },
);

test.serial('L14: renewing a forcibly released lock fails with KV_NOT_HELD', async (t) => {
  const { ask, admin } = await lone(t);
  const { session } = (await ask('POST /lock/job?lease=1m')).json;
  await admin.breakLock('job');
  t.like(await ask(`PUT /lock/job?session=${session}`), NOT_HELD);
});

test.serial('releasing a lock with a wrong session ID fails and leaves the lock held', async (t) => {
  const { ask } = await lone(t);
  const { session } = (await ask('POST /lock/job?lease=1m')).json;
  for (let at = 0; at < session.length; at += 3) {
    const changed = [...session].with(at, session[at] === '0' ? '1' : '0').join('');
    t.like(await ask(`DELETE /lock/job?session=${changed}`), NOT_HELD);
  }
  t.like(await ask(`DELETE /lock/{job}2?session=${session}`), NOT_HELD);
  for (const line of ['DELETE /lock/job', 'POST /lock/job?lease=5', 'POST /lock/job?wait=-1'])
    t.like(await ask(line), { status: 400 });
  t.like(await ask('POST /lock/job', 'lease=1m'), { status: 400 });
  t.like(await ask('POST /lock/job'), BUSY);
});

test.serial('HTTP callers can hold more than 1,000 locks at a time through one node', async (t) => {
  const { ask } = await lone(t);
  const { session } = (await ask('POST /lock/job?lease=1m')).json;
  for (let index = 0; index < 1010; index += 1) t.is((await ask(`POST /lock/${index}`)).status, 200);
  t.like(await ask(`DELETE /lock/job?session=${session}`), { status: 200 });
});

for (const first of [0, 1, 2]) {
  test.serial(
    `a lock acquired through node ${first + 1} can be renewed and released through other nodes after that node stops`,
    async (t) => {
      const { nodes, asks } = await three(t, 26_906);
      const [one, two, other] = [...asks, ...asks].slice(first) as typeof asks;
      const { session, token } = (await one('POST /lock/job?lease=1m&wait=30s')).json;
      const next = two('POST /lock/job?wait=50s');
      t.like(await other('POST /lock/job?wait=50'), BUSY);
      await nodes[first]?.close();
      t.like(await two(`PUT /lock/job?session=${session}`), { json: { token } });
      t.like(await other(`DELETE /lock/job?session=${session}`), { status: 200 });
      t.like(await next, { status: 200 });
    },
  );
}

test.serial(
  'R13: any node can serve any key, but a ?local read works only on a node with a replica of the key',
  async (t) => {
    const { asks } = await three(t, 26_907, { replicas: 2 });
    await asks[0]('PUT /kv/k', 'v');
    const everywhere = (line: string) => Promise.all(asks.map((ask) => ask(line)));
    for (const { text } of await everywhere('GET /kv/k')) t.is(text, 'v');
    await until(async () => (await everywhere('GET /kv/k?local')).filter(({ text }) => text === 'v').length === 2);
    for (const ask of asks) {
      const { status, headers, json } = await ask('GET /kv/k?local');
      if (status === 200) t.regex(`${headers['x-age-ms']}`, /^(\d+|unknown)$/);
      else t.regex(json.message, /has no replica/);
      t.deepEqual((await ask('GET /kv/?local')).json, status === 200 ? ['k'] : []);
    }
  },
);

test.serial("a request from a lock's callback in the node's own process does not enter that lock", async (t) => {
  const { ask, client } = await lone(t);
  t.like(await client.lock('job', () => ask('POST /lock/job?wait=20')), BUSY);
  t.like(await client.lock('job', () => ask('POST /lock/job?wait=20')), BUSY);
});
