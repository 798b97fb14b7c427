/** The rows for the native client's reads, writes, transactions and listings, over each of its transports. */
import type { Client, ConnectOptions, PolicyChange } from '../../../../src/client.ts';
import { runLoops } from '../../../load.ts';
import {
  CALLERS,
  type Command,
  exec,
  fill,
  freshName,
  KEYS,
  keyAt,
  repeat,
  SIZES,
  type Size,
  scatter,
  TTL_MS,
  textOf,
  times,
  VALUE,
  viaRedis,
} from '../loads.ts';
import { type Job, onEtcd, onKeyval, onRedis, type Row, row, type Side } from '../row.ts';
import type { Etcd, Keyval } from '../systems.ts';
import { GET, INCR, LISTED_KEYS, mget, reconnect, SET, SET_EX, scan, transfer } from './redis.ts';

function get(callers = CALLERS, prefix = ''): Job<Keyval> {
  return async ({ kv }) => {
    await fill((key) => kv.put(prefix + key, VALUE));
    return repeat(callers, (index) => kv.get(prefix + keyAt(index)));
  };
}

function put(callers = CALLERS, prefix = ''): Job<Keyval> {
  return ({ kv }) => repeat(callers, (index) => kv.put(prefix + keyAt(index), VALUE));
}

export const NATIVE_PUT: Side = onKeyval('native put', put());

function getBytes({ bytes, callers, keys }: Size): Job<Keyval> {
  return async ({ kv }) => {
    const [buffers, value] = [kv.namespace('', { codec: 'buffer' }), Buffer.from(textOf(bytes))];
    await fill((key) => buffers.put(key, value), keys);
    return repeat(callers, (index) => buffers.get(keyAt(index, keys)));
  };
}

function putBytes({ bytes, callers, keys }: Omit<Size, 'label'>): Job<Keyval> {
  return ({ kv }) => {
    const [buffers, value] = [kv.namespace('', { codec: 'buffer' }), Buffer.from(textOf(bytes))];
    return repeat(callers, (index) => buffers.put(keyAt(index, keys), value));
  };
}

const getMany: Job<Keyval> = async ({ kv }) => {
  await fill((key) => kv.put(key, VALUE));
  return repeat(6, (index) => kv.getMany(times(100, (offset) => keyAt(index + offset))));
};

function getHotKey(options: ConnectOptions): Job<Keyval> {
  return async ({ connect }) => {
    const kv = await connect(options);
    await kv.put('hot', VALUE);
    return repeat(CALLERS, () => kv.get('hot'));
  };
}

/** Returns the rows that compare a get and a put over other routes, and in one partition, with the default. */
function routeRows(name: string, jobOf: typeof get): Row[] {
  const native = onKeyval(`native ${name}`, jobOf());
  const through = (connect: (keyval: Keyval) => Promise<Client>): Job<Keyval> => {
    return async (keyval) => jobOf()({ ...keyval, kv: await connect(keyval) });
  };
  const webSocket = through(({ connect, endpoints }) =>
    connect(
      {},
      endpoints.map((endpoint) => `ws://${endpoint}`),
    ),
  );
  const relayed = through(async ({ kv, connect, endpoints }) => {
    const { primary } = await kv.locate(keyAt(0));
    return await connect(
      { directRouting: false },
      endpoints.filter((endpoint) => endpoint !== primary),
    );
  });
  return [
    row(`websocket ${name}`, webSocket, native),
    row(`tls ${name}`, jobOf(), native, { hasTls: true }),
    row(`relayed ${name}`, relayed, native),
    row(`native ${name}, one partition`, jobOf(CALLERS, '{one}/'), native),
  ];
}

const connectAndClose: Job<Keyval> = ({ connect }) =>
  repeat(4, async () => {
    await using kv = await connect();
    await kv.get('missing');
  });

/** Puts changing values below a policy, which it removes afterwards so that it does not slow later rows. */
function putWithPolicy(policy: PolicyChange, removal: PolicyChange): Job<Keyval> {
  return async ({ kv, stack }) => {
    const prefix = `${freshName()}/`;
    await kv.admin().setPolicy(prefix, policy);
    stack.defer(async () => void (await kv.admin().setPolicy(prefix, removal, { force: true })));
    return repeat(CALLERS, (index) => kv.put(prefix + keyAt(index), `${VALUE}${index}`));
  };
}

const pairOf = (loop: number): [string, string] => [`{pair}a${loop}`, `{pair}b${loop}`];

const transferUnit: Job<Keyval> = ({ kv }) =>
  repeat(CALLERS, (_, loop) =>
    kv.transaction(async (tx) => {
      const [from, to] = pairOf(loop);
      const [debit, credit] = await tx.getMany([from, to]);
      tx.put(from, `${Number(debit) - 1}`);
      tx.put(to, `${Number(credit) + 1}`);
    }),
  );

const WATCHED_TRANSFER: Command = {
  async call(redis, _, loop) {
    const [from, to] = pairOf(loop);
    const [, [debit, credit]] = await Promise.all([redis.watch(from, to), redis.mget(from, to)]);
    await exec(
      redis
        .multi()
        .set(from, Number(debit) - 1)
        .set(to, Number(credit) + 1),
    );
  },
};

const etcdTransfer: Job<Etcd> = ({ client }) =>
  repeat(CALLERS, (_, loop) =>
    client.stm().transact(async (tx) => {
      const [from, to] = pairOf(loop);
      const [debit, credit] = await Promise.all([tx.get(from), tx.get(to)]);
      await tx.put(from).value(Number(debit) - 1);
      await tx.put(to).value(Number(credit) + 1);
    }),
  );

const incrementHotKey: Job<Keyval> = ({ kv }) =>
  repeat(16, () => kv.transaction(async (tx) => tx.put('{pair}hot', `${Number(await tx.get('{pair}hot')) + 1}`)));

const atomic: Job<Keyval> = ({ kv }) =>
  repeat(CALLERS, (index, loop) => kv.atomic(pairOf(loop).map((key) => ({ put: key, value: `${index}` }))));

const MSET: Command = { call: (redis, index, loop) => redis.mset(pairOf(loop).flatMap((key) => [key, index])) };

const orderedKey = (prefix: string, index: number): string => prefix + `${index}`.padStart(6, '0');
/** Returns a key that is followed by at least 1,000 others. */
const rangeStart = (prefix: string, index: number): string => orderedKey(prefix, scatter(index, LISTED_KEYS - 1000));

async function fillOrdered(prefix: string, store: (key: string) => Promise<unknown>): Promise<void> {
  await runLoops({ loops: 256, count: LISTED_KEYS }, (index) => store(orderedKey(prefix, index)));
}

async function consume(entries: AsyncIterable<unknown>, expected: number): Promise<void> {
  let count = 0;
  for await (const _ of entries) count += 1;
  if (count !== expected) throw new Error(`the listing has ${count} keys, expected ${expected}`);
}

function range(prefix: string, limit: number): Job<Keyval> {
  return async ({ kv }) => {
    await fillOrdered(prefix, (key) => kv.put(key, VALUE));
    return repeat(4, (index) => consume(kv.range({ prefix, from: rangeStart(prefix, index), limit }), limit));
  };
}

/** Redis has no ordered keys, so an application lists them from a sorted set. */
function indexedRange(limit: number): Command {
  return {
    callers: 4,
    prepare: (redis) => fillOrdered('r/', (key) => Promise.all([redis.set(key, VALUE), redis.zadd('index', 0, key)])),
    call: async (redis, index) =>
      redis.mget(await redis.zrangebylex('index', `[${rangeStart('r/', index)}`, '+', 'LIMIT', 0, limit)),
  };
}

const scanAll: Job<Keyval> = async ({ kv }) => {
  await fillOrdered('r/', (key) => kv.put(key, VALUE));
  return repeat(1, () => consume(kv.scan({ prefix: 'r/' }), LISTED_KEYS), LISTED_KEYS);
};

const putAndDeletePrefix: Job<Keyval> = ({ kv }) =>
  repeat(1, () => fill((key) => kv.put(`gone/${key}`, VALUE)).then(() => kv.deletePrefix('gone/')), KEYS);

const etcdGet: Job<Etcd> = async ({ client }) => {
  await fill((key) => client.put(key).value(VALUE).exec());
  return repeat(CALLERS, (index) => client.get(keyAt(index)).string());
};

const etcdPut: Job<Etcd> = ({ client }) => repeat(CALLERS, (index) => client.put(keyAt(index)).value(VALUE).exec());

const putWithTtl: Job<Keyval> = ({ kv }) => repeat(CALLERS, (index) => kv.put(keyAt(index), VALUE, { ttlMs: TTL_MS }));
const increment: Job<Keyval> = ({ kv }) => repeat(CALLERS, (index) => kv.incr(`n:${index % KEYS}`));
const PLAIN_HOT_KEY = onKeyval('no caching', getHotKey({}));

export const keyRows: readonly Row[] = [
  ...SIZES.flatMap((size) => [
    row(`native get ${size.label}`, getBytes(size), onRedis(transfer('GET', size))),
    row(`native put ${size.label}`, putBytes(size), onRedis(transfer('SET', size))),
  ]),
  // Values above 64 KiB take another path.
  row(
    'native put 66 kB',
    putBytes({ bytes: 66_000, callers: 6, keys: 60 }),
    onKeyval('native put 65 kB', putBytes({ bytes: 65_000, callers: 6, keys: 61 })),
  ),
  row('native get, one caller', get(1), onRedis(viaRedis('one', GET))),
  row('native put, one caller', put(1), onRedis(viaRedis('one', SET))),
  row('native get, beside etcd', get(), onEtcd(etcdGet)),
  row('native put, beside etcd', put(), onEtcd(etcdPut)),
  row('native put with a TTL', putWithTtl, onRedis(viaRedis('pipe', SET_EX))),
  row('native incr', increment, onRedis(viaRedis('pipe', INCR))),
  row('native getMany 100', getMany, onRedis(viaRedis('pipe', { ...mget(100), callers: 6 }))),
  row('hot key, cached reads', getHotKey({ reads: 'cached' }), PLAIN_HOT_KEY),
  row('hot key, near cache', getHotKey({ nearCache: { keys: KEYS, maxAgeMs: 500 } }), PLAIN_HOT_KEY),
  ...routeRows('get', get),
  ...routeRows('put', put),
  row('connect, get and close', connectAndClose, onRedis(reconnect)),
  row('put with a quota', putWithPolicy({ quotaBytes: 2 ** 26 }, { quotaBytes: 'off' }), NATIVE_PUT),
  row('put with a history of 10', putWithPolicy({ history: 10 }, { history: 'off' }), NATIVE_PUT),
  row('transaction of two keys', transferUnit, onRedis(viaRedis('pool', WATCHED_TRANSFER))),
  row('transaction of two keys, beside etcd', transferUnit, onEtcd(etcdTransfer)),
  row('transaction on one hot key', incrementHotKey, NATIVE_PUT),
  row('atomic of two puts', atomic, onRedis(viaRedis('pipe', MSET))),
  ...[10, 1000].flatMap((limit) => [
    row(`range ${limit}`, range('r/', limit), onRedis(viaRedis('pipe', indexedRange(limit)))),
    row(`range ${limit}, one partition`, range('{r}/', limit), onRedis(viaRedis('pipe', indexedRange(limit)))),
  ]),
  row('scan, per key', scanAll, onRedis(scan(1000, true))),
  row('put and deletePrefix, per key', putAndDeletePrefix, NATIVE_PUT),
];
