/** Uses the parts of keyval that load code on demand, start threads or work with other packages. */
import { promisify } from 'node:util';
import Keyv from 'keyv';
import { connect, KeyvalError, RunningNode, startNode } from 'keyval';
import { KeyvalRateLimitStore } from 'keyval/express-rate-limit';
import { KeyvalSessionStore } from 'keyval/express-session';
import { KeyvalStore } from 'keyval/keyv';
import { simulate, testCluster } from 'keyval/testing';
import driver from 'keyval/unstorage';
import Vine from 'keyval/vine';
import { createStorage } from 'unstorage';

jest.setTimeout(100_000);

test.each(['keyvals', 'wss'])('the renewal thread connects to a %s URL', async (name) => {
  await using kv = await connect(`${name}://${process.env.TLS_ADDRESS}`, {
    name,
    tls: { caFile: process.env.CA_FILE },
  });
  const warnings: Error[] = [];
  kv.on('warning', (error) => warnings.push(error));
  await using lock = await kv.lock(name);
  const countConnections = async (): Promise<number> =>
    (await kv.connections()).flatMap((node) => node.connections).filter((each) => each.name === name).length;
  while (warnings.length === 0 && (await countConnections()) < 2) await new Promise((wake) => setTimeout(wake, 20));
  expect([lock.held, warnings]).toEqual([true, []]);
});

test('startNode runs a node with its store thread and its dashboard', async () => {
  await using node = await startNode({ port: 0, data: 'none', logLevel: 'silent', store: `sqlite:${process.pid}.db` });
  expect(node).toBeInstanceOf(RunningNode);
  await node.ready();
  await using kv = await node.client();
  await kv.put('k', 'v', { timeoutMs: 50_000 });
  expect(await kv.get('k')).toBe('v');
  expect(await (await fetch(`http://${node.address}/ui/app.js`)).text()).toContain('preact');
});

test('values and errors are instances of the classes in the sandbox', async () => {
  await using cluster = await testCluster();
  const kv = await cluster.client({ codec: 'json' });
  await kv.put(Buffer.from('k'), { list: [1] });
  expect(await kv.get(new TextEncoder().encode('k'))).toStrictEqual({ list: [1] });
  await expect(kv.incr('k')).rejects.toThrow(KeyvalError);
  expect(
    Vine()
      .set('k', { list: [1] })
      .get('k'),
  ).toStrictEqual({ list: [1] });
});

test('simulate runs a program', async () => {
  const result = await simulate({
    seed: 1,
    seconds: 1,
    faults: [],
    run: async (cluster) => void (await (await cluster.client()).put('k', 'v')),
  });
  expect(result.ok).toBe(true);
});

test('the adapters store their data', async () => {
  await using cluster = await testCluster();
  const client = await cluster.client();
  const keyv = new Keyv(new KeyvalStore(client));
  await keyv.set('k', 1);
  expect(await keyv.get('k')).toBe(1);
  const storage = createStorage({ driver: driver({ client }) });
  await storage.setItem('k', 2);
  expect(await storage.getItem('k')).toBe(2);
  const sessions = new KeyvalSessionStore(client);
  await promisify(sessions.set).call(sessions, 'k', { cookie: {}, user: 'ada' });
  expect(await promisify(sessions.get).call(sessions, 'k')).toMatchObject({ user: 'ada' });
  const limits = new KeyvalRateLimitStore(client);
  limits.init({ windowMs: 1000 });
  expect(await limits.increment('k')).toMatchObject({ totalHits: 1 });
});
