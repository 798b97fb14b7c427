/** Compares an outage of a test cluster with the death of a real node. */
import { once } from 'node:events';
import test from 'ava';
import { type Client, type ConnectOptions, connect, type KeyvalError } from '../../../src/index.ts';
import { testCluster } from '../../../src/testing/index.ts';
import { reservePort } from '../../../tools/reserve-port.ts';
import { clusterFor } from '../../helpers/process-cluster.ts';

/** Returns the error code of each call during the outage that `start` causes, or 'ok'. */
async function codesOf(
  open: (options: ConnectOptions<string>) => Promise<Client>,
  start: () => Promise<void>,
): Promise<Record<string, string>> {
  await using kv = await open({});
  await using fast = await open({ failFast: true });
  kv.on('warning', () => undefined);
  const codeOf = (call: Promise<unknown>): Promise<string> =>
    call.then(
      () => 'ok',
      (error: KeyvalError) => error.code,
    );
  const [storing, confirming] = [await kv.lock('storing'), await kv.lock('confirming')];
  await using mirror = await kv.mirror('m/');
  await fast.lock('busy');
  await kv.put('busy', '');
  const queued = codeOf(kv.lock('busy'));
  await kv.put('busy', ''); // This write follows the lock request.
  await Promise.all([once(kv, 'disconnected'), once(fast, 'disconnected'), start()]);
  const calls = {
    get: kv.get('a'),
    put: kv.put('b', ''),
    failFast: fast.get('a'),
    lock: kv.lock('c'),
    store: storing.release({ value: '' }),
    confirm: confirming.release({ confirm: true }),
    transaction: kv.transaction((tx) => tx.get('d')),
    scan: Array.fromAsync(kv.scan({ prefix: 'e' })),
    ping: kv.ping(),
    limiter: kv.rateLimiter('f', { limit: 1, windowMs: 1000 }).consume('ada'),
    cached: kv.cached('g', { ttlMs: 1000 }, () => ''),
    mirror: kv.mirror('h'),
    sync: mirror.sync(),
    subscribe: kv.subscribe({ channel: 'i' }),
    connect: open({}),
    startOffline: open({ startOffline: true }).then((offline) => offline.close()),
  };
  const codes = await Promise.all(Object.entries(calls).map(async ([name, call]) => [name, await codeOf(call)]));
  return { ...Object.fromEntries(codes), queued: await queued };
}

test('calls fail with the same codes in an outage of a test cluster as after a real node is killed', async (t) => {
  const address = `127.0.0.1:${await reservePort()}`;
  const real = clusterFor(t, { addresses: [address] });
  await real.start();
  const expected = await codesOf(
    (options) => connect(address, options),
    () => real.kill(),
  );
  t.like(expected, { get: 'KV_UNREACHABLE', store: 'KV_AMBIGUOUS', cached: 'ok' });
  await using cluster = await testCluster({ callbackWaitMs: 0 });
  const codes = await codesOf(
    (options) => cluster.client(options),
    () => cluster.startOutage(),
  );
  t.deepEqual(codes, expected);
});
