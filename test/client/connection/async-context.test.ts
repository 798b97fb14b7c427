import { AsyncLocalStorage } from 'node:async_hooks';
import { copyFileSync, mkdtempSync, rmSync } from 'node:fs';
import { createRequire } from 'node:module';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';
import test from 'ava';
import type { Codec } from '../../../src/index.ts';
import { until } from '../../../tools/until.ts';
import { connect } from '../../helpers/connect.ts';
import { FileNode } from '../../helpers/node.ts';

const file = new FileNode();
const tenant = new AsyncLocalStorage<unknown>();
/** Decodes every value as the current tenant. */
const codec: Codec<unknown> = { encode: (text) => Buffer.from(`${text}`), decode: () => tenant.getStore() };

test('a codec decodes in the async context of its call', async (t) => {
  const { address } = await file.node();
  const kv = await tenant.run('opener', () => connect(address, { codec }));
  t.teardown(() => kv.close());
  await kv.put('small', '');
  await kv.put('large', 'x'.repeat(100_000));
  const reads: Record<string, () => Promise<unknown>> = {
    get: () => kv.get('small'),
    large: () => kv.get('large'),
    cached: () => kv.get('small', { reads: 'cached' }),
    getMany: async () => (await kv.getMany(['small']))[0],
    scan: async () => (await Array.fromAsync(kv.scan({ prefix: 'small' })))[0]?.value,
    transaction: () => kv.transaction((tx) => tx.get('small')),
    lock: async () => (await kv.lock('small')).value,
    mirror: async () => {
      const mirror = await kv.mirror('later');
      await tenant.run('writer', () => kv.put('later', ''));
      await mirror.sync();
      return mirror.get('later');
    },
  };
  t.deepEqual(
    await Promise.all(Object.entries(reads).map(([name, read]) => tenant.run(name, read))),
    Object.keys(reads),
  );
});

test('a client does not retain the context of the request that opened it and took its first lock', async (t) => {
  setFlagsFromString('--expose-gc');
  const collect = runInNewContext('gc');
  const { address } = await file.node();
  const { kv, request } = await tenant.run({}, async () => {
    const opened = await connect(address, { failFast: true, releaseOnExit: true });
    await (await opened.lock('job')).release();
    return { kv: opened, request: new WeakRef(tenant.getStore() as object) };
  });
  t.teardown(() => kv.close());
  await until(() => {
    collect();
    return request.deref() === undefined;
  });
  t.pass();
});

test('a lock callback that schedules the next one does not retain the locks of its predecessors', async (t) => {
  setFlagsFromString('--expose-gc');
  const collect = runInNewContext('gc');
  const kv = await file.client();
  const grants: WeakRef<object>[] = [];
  const step = (): Promise<void> =>
    kv.lock('loop', async ({ grant }) => {
      if (grants.push(new WeakRef(grant)) < 10) setImmediate(step);
      else
        await until(() => {
          collect();
          return grants[0]?.deref() === undefined;
        }).then(resolve, reject);
    });
  const { promise, resolve, reject } = Promise.withResolvers<void>();
  await step();
  await t.notThrowsAsync(promise);
});

test('runWithoutContext has no context even if keyval was loaded during a request', (t) => {
  const directory = mkdtempSync(join(tmpdir(), 'keyval-'));
  t.teardown(() => rmSync(directory, { recursive: true }));
  const copy = join(directory, 'copy.mts');
  copyFileSync(new URL('../../../src/client/connection/async-context.ts', import.meta.url), copy);
  const { runWithoutContext } = tenant.run('loader', () => createRequire(import.meta.url)(copy));
  runWithoutContext(() => tenant.enterWith('listener'));
  t.is(
    tenant.run('caller', runWithoutContext, () => tenant.getStore()),
    undefined,
  );
});
