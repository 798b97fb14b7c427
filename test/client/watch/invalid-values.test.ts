/** Tests that a value which the codec rejects stops no mirror, watch, subscription or observer of an election. */
import type { Client } from '../../../src/index.ts';
import { GETK } from '../../../src/protocol/opcode.ts';
import { METRIC_KINDS } from '../../../src/protocol/operation-row.ts';
import { LOCAL_THROUGH, type StoredCluster, scenario } from '../../node/support/stored-cluster.ts';

function jsonClient(cluster: StoredCluster): { kv: Client<unknown>; warnings: string[] } {
  const kv = cluster.sim.addClient({ codec: 'json' as never, timeoutMs: 60_000 }).client;
  const warnings: string[] = [];
  kv.on('warning', ({ message }) => warnings.push(message));
  return { kv, warnings };
}

scenario(
  'a mirror (a local copy of keys) retains the last valid value when a key gets an invalid one',
  {},
  async (t, cluster) => {
    const { kv, warnings } = jsonClient(cluster);
    const operator = cluster.client;
    await operator.batch(
      Object.entries({ 'c/a': '1', 'c/b': 'bad', 'c/c': 'bad' }).map(([put, value]) => ({ put, value })),
    );
    await using mirror = await kv.mirror('c/');
    t.deepEqual([[...mirror], [...mirror.invalid.keys()]], [[['c/a', 1]], ['c/b', 'c/c']]);
    t.regex(warnings.join('\n'), /^a mirror ignores 2 invalid values, .*'c\/b'.*$/);

    const seen: unknown[] = [];
    mirror.on('change', (events) => seen.push(events.map(({ key, value }) => [key, value])));
    mirror.on('invalid', ({ code }, key) => seen.push(`${code} ${key}`));
    await operator.put('c/a', 'bad');
    await operator.delete('c/c');
    await mirror.sync();
    t.deepEqual([[...mirror], mirror.stale, seen.splice(0)], [[['c/a', 1]], false, ['KV_USAGE c/a']]);
    await operator.atomic([{ delete: 'c/a' }, { put: 'c/b', value: '2' }]);
    await mirror.sync();
    t.deepEqual([[...mirror], mirror.invalid.size, seen.length, warnings.length], [[['c/b', 2]], 0, 1, 1]);
  },
);

scenario(
  "a mirror retains a key's last valid value when it reloads after a cluster restart",
  { stores: [LOCAL_THROUGH] },
  async (t, cluster) => {
    const { kv, warnings } = jsonClient(cluster);
    await kv.put('c/a', 1);
    await using mirror = await kv.mirror('c/');
    await cluster.client.put('c/a', 'bad');
    await cluster.client.put('c/b', '2');
    await mirror.sync();
    await cluster.killAndStart();
    await mirror.sync();
    t.is(mirror.getEntry('c/b')?.cause, 'list');
    t.deepEqual([mirror.get('c/a'), [...mirror.invalid.keys()], warnings.length], [1, ['c/a'], 1]);
  },
);

scenario(
  'watch(), subscribe() and leaders() deliver an undecodable value as an event with an error',
  {},
  async (t, cluster) => {
    const { kv } = jsonClient(cluster);
    await cluster.client.register('a', 'bad');
    await kv.put('b', 1);
    for await (const update of kv.watch({ prefix: '' })) {
      if (update.type !== 'changes') continue;
      t.deepEqual(
        update.events.map((event) => event.error?.code ?? event.value),
        ['KV_USAGE', 1],
      );
      break;
    }
    for await (const leader of kv.leaders('a')) {
      t.is(leader?.error?.code, 'KV_USAGE');
      break;
    }
    const subscription = await kv.subscribe({ channel: 'news' });
    for (const text of ['bad', '2']) await cluster.client.publish('news', text);
    for await (const update of subscription) {
      if (update.type !== 'message' || update.error) continue;
      t.is(update.value, 2);
      break;
    }
  },
);

const LARGE = 'x'.repeat(65_537);

scenario(
  'a mirror (a local copy of keys) retains the last valid value if a large new value cannot be decoded',
  {},
  async (t, cluster) => {
    const { kv, warnings } = jsonClient(cluster);
    await kv.put('c/a', 1);
    await kv.put('c/valid', LARGE);
    await cluster.client.put('c/b', LARGE);
    await using mirror = await kv.mirror('c/');
    t.regex(warnings.join('\n'), /^a mirror ignores an invalid value: .*'c\/b'/);
    const seen: string[] = [];
    mirror.on('change', () => seen.push('change'));
    mirror.on('invalid', ({ code }, key) => seen.push(`${code} ${key}`));
    await cluster.client.put('c/a', LARGE);
    await mirror.sync();
    t.deepEqual(Object.fromEntries(mirror), { 'c/a': 1, 'c/valid': LARGE });
    t.deepEqual([[...mirror.invalid.keys()], seen], [['c/b', 'c/a'], ['KV_USAGE c/a']]);
  },
);

scenario(
  'a mirror (a local copy of keys) reports a large value that fails its schema, but not if the value was overwritten before it could be validated',
  {},
  async (t, cluster) => {
    let whileChecking = async (): Promise<unknown> => undefined;
    const validate = async (value: unknown): Promise<{ value: unknown } | { issues: { message: string }[] }> => {
      await whileChecking();
      return value === LARGE ? { issues: [{ message: 'too long' }] } : { value };
    };
    const kv = cluster.client;
    await kv.put('c/a', 'first');
    const schema = { '~standard': { version: 1, vendor: 'test', validate } } as const;
    await using mirror = await kv.namespace('c/', { schema }).mirror();
    const seen: unknown[] = [];
    mirror.on('change', (events) => seen.push(...events.map(({ value }) => value)));
    mirror.on('invalid', (_, key) => seen.push(`invalid ${key}`));
    // The slow check of the first key lets the second one change twice.
    whileChecking = () => cluster.sleep(1000);
    await kv.put('c/b', LARGE);
    await kv.put('c/a', LARGE);
    await kv.put('c/a', 'second');
    await mirror.sync();
    t.deepEqual([[...mirror], seen], [[['a', 'second']], ['invalid b', 'second']]);
    t.regex(mirror.invalid.get('b')?.message ?? '', /does not match the schema/);
  },
);

scenario(
  'if the cluster restarts while a mirror (a local copy of keys) is validating large values against its schema, the mirror still validates them all',
  { stores: [LOCAL_THROUGH] },
  async (t, cluster) => {
    const { kv } = jsonClient(cluster);
    let outage: Promise<unknown> | null = null;
    const validate = (value: unknown): { value: unknown } => {
      outage ??= cluster.killAndStart();
      return { value };
    };
    await kv.put('c/a', LARGE);
    await cluster.client.put('c/b', LARGE);
    const schema = { '~standard': { version: 1, vendor: 'test', validate } } as const;
    await using mirror = await kv.namespace('c/', { schema }).mirror();
    await outage;
    t.deepEqual([[...mirror], [...mirror.invalid.keys()]], [[['a', LARGE]], ['b']]);
  },
);

for (const prefix of ['', 'c/'])
  scenario(`a watch of '${prefix}' reports a large value as KV_TOO_LARGE, and continues`, {}, async (t, { client }) => {
    const kv = prefix === '' ? client : client.namespace(prefix);
    await kv.put('listed', LARGE);
    const seen: unknown[] = [];
    for await (const update of kv.watch({ prefix: '' })) {
      if (update.type === 'synced') for (const value of [LARGE, LARGE.slice(1)]) await kv.put('written', value);
      for (const event of update.type === 'changes' ? update.events : []) {
        seen.push([event.key, event.size, event.error?.code ?? event.value?.length]);
        if (event.error) t.throws(() => event.value, { is: event.error, message: /read it with get/ });
      }
      if (seen.length === 3) break;
    }
    t.deepEqual(seen, [
      ['listed', 65_537, 'KV_TOO_LARGE'],
      ['written', 65_537, 'KV_TOO_LARGE'],
      ['written', 65_536, 65_536],
    ]);
  });

scenario('a message of the maximum size is delivered, but a larger one cannot be published', {}, async (t, cluster) => {
  const subscription = await jsonClient(cluster).kv.subscribe({ channel: 'news' });
  await t.throwsAsync(cluster.client.publish('news', LARGE.repeat(16)), { code: 'KV_TOO_LARGE' });
  await cluster.client.publish('news', LARGE.slice(1));
  for await (const update of subscription) {
    t.like(update, { error: { code: 'KV_USAGE' } });
    break;
  }
});

scenario('a mirror that downloads a newer large value never returns to an earlier value', {}, async (t, cluster) => {
  const kv = cluster.client;
  const validate = (value: unknown): Promise<{ value: unknown }> => cluster.sleep(1000).then(() => ({ value }));
  await using plain = await kv.mirror('c/');
  await using slow = await kv.namespace('c/', { schema: { '~standard': { version: 1, validate } } }).mirror();
  const seen: unknown[] = [];
  slow.on('change', (events) => seen.push(...events.map(({ size }) => size)));
  for (const value of ['1', LARGE, '22']) await kv.put('c/a', value);
  const revision = await kv.put('c/a', `${LARGE}!`);
  await Promise.all([plain.sync(), slow.sync()]);
  for (const entry of [plain.getEntry('c/a'), slow.getEntry('a')]) t.like(entry, { value: `${LARGE}!`, revision });
  await kv.delete('c/a');
  await slow.sync();
  t.deepEqual(seen, [1, LARGE.length + 1, null]);
});

for (const keys of [1, 4]) {
  scenario(
    `a mirror opens and syncs during continuous writes of large values to ${keys} of its keys`,
    {},
    async (t, cluster) => {
      const kv = cluster.client;
      let [round, isWriting] = [0, true];
      const write = async (): Promise<void> => {
        for (; isWriting; round += 1) {
          await kv.put('c/round', `${round}`);
          await kv.put(`c/${round % keys}`, `${round}${LARGE}`);
        }
      };
      const writing = write();
      const validate = (value: unknown): Promise<{ value: unknown }> => cluster.sleep(20).then(() => ({ value }));
      const reader = cluster.sim
        .addClient()
        .client.namespace('c/', { schema: { '~standard': { version: 1, validate } } });
      await using mirror = await reader.mirror();
      const numberAt = (key: string): number => Number.parseInt(String(mirror.get(key) ?? -1), 10);
      const gaps = new Set([0, 1]);
      if (keys === 1) mirror.on('change', () => gaps.add(numberAt('round') - numberAt('0')));
      for (let syncs = 0; syncs < 5; syncs += 1) {
        const written = round - 1;
        await mirror.sync();
        t.true(numberAt(`${written % keys}`) >= written);
      }
      isWriting = false;
      await writing;
      t.deepEqual([...gaps], [0, 1]);
    },
  );
}

scenario('a download of a large value does not make the client probe the primaries', {}, async (t, cluster) => {
  await cluster.client.put('c/a', LARGE);
  await cluster.client.close();
  await using mirror = await cluster.sim.addClient().client.mirror('c/');
  const probes = (): unknown => cluster.primary.node?.requestStats.requests[METRIC_KINDS.indexOf('session')];
  const before = probes();
  await cluster.sleep(2000);
  t.deepEqual([mirror.get('c/a') === LARGE, probes()], [true, before]);
});

for (const fault of ['the client is cut off', 'the primary loses its quorum'])
  scenario(`a mirror is stale long before its download times out if ${fault}`, {}, async (t, cluster) => {
    const { client, process } = cluster.sim.addClient({ timeoutMs: 60_000 });
    await using mirror = await client.mirror('c/');
    const { dispatcher } = client;
    const submit = dispatcher.submit.bind(dispatcher);
    const download = Promise.withResolvers<() => void>();
    dispatcher.submit = (read) => (read.opcode === GETK ? download.resolve(() => submit(read)) : submit(read));
    await cluster.client.put('c/a', LARGE);
    const startDownload = await download.promise;
    dispatcher.submit = submit;
    const nodes = cluster.seats.map(({ host }) => host);
    const setNetwork = (action: 'cut' | 'heal'): void => {
      for (const from of fault === 'the client is cut off' ? [process.host] : nodes)
        for (const to of nodes) if (from !== to) cluster.sim.network[action](from, to);
    };
    setNetwork('cut');
    await cluster.sleep(1000);
    startDownload();
    await cluster.sleep(4000);
    t.true(mirror.stale);
    setNetwork('heal');
    await mirror.sync();
    t.true(mirror.get('c/a') === LARGE && !mirror.stale);
  });

for (const [kind, keysOf] of Object.entries({
  'the same keys': () => ['a', 'b'],
  'short-lived keys': (round: number) => [`a${round}`, `b${round}`],
}))
  scenario(
    `a mirror that cannot keep up with large transactions on ${kind} advances, and is stale while it mixes them`,
    {},
    async (t, cluster) => {
      const writer = cluster.client.namespace('c/');
      const { client } = cluster.sim.addClient({ timeoutMs: 60_000 });
      let [round, isBusy] = [0, true];
      const write = async (): Promise<void> => {
        const [old, keys] = [keysOf(round), keysOf(round + 1)];
        await writer.atomic([
          ...old.filter((key) => !keys.includes(key)).map((key) => ({ delete: key })),
          ...keys.map((put) => ({ put, value: `${round + 1}${LARGE}` })),
          { put: 'round', value: `${round + 1}` },
        ]);
        round += 1;
      };
      await write();
      // A transaction overtakes each download of a current key.
      const submit = client.dispatcher.submit.bind(client.dispatcher);
      client.dispatcher.submit = (read) => {
        const isCurrent = read.opcode === GETK && keysOf(round).includes(`${Buffer.from(read.key)}`.slice(2));
        if (isBusy && isCurrent) void write().then(() => submit(read));
        else submit(read);
      };
      const validate = async (value: unknown) => ({ value: Number.parseInt(String(value), 10) });
      await using mirror = await client.namespace('c/', { schema: { '~standard': { version: 1, validate } } }).mirror();
      let isReportedStale = mirror.stale;
      const check = (): void => {
        const isIntact = mirror.size === 3 && new Set(mirror.values()).size === 1;
        t.true(isIntact || (mirror.stale && isReportedStale));
      };
      const onStatus = (): void => {
        isReportedStale = mirror.stale;
        check();
      };
      mirror.on('change', check).on('stale', onStatus).on('synced', onStatus);
      t.true(mirror.stale);
      for (const step of ['busy', 'calm', 'restart', 'failover', 'calm']) {
        isBusy = step !== 'calm';
        if (step === 'restart') await write();
        if (step === 'failover') cluster.kill([cluster.primary]);
        if (step === 'calm') await cluster.sleep(1000);
        const written = round;
        await mirror.sync();
        check();
        t.true(Number(mirror.get('round')) >= written, step);
        if (step !== 'failover') t.deepEqual([mirror.stale, isReportedStale], [isBusy, isBusy], step);
      }
    },
  );
