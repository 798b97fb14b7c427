/** How a node finds its own entry in `--peers` when the entries are host names. */
import test from 'ava';
import { type Machine, withOwnPeer } from '../../../src/io/net/own-peer.ts';

const names: Readonly<Record<string, readonly string[]>> = {
  db1: ['127.0.1.1'],
  'db2.example': ['10.0.0.2'],
  db3: ['10.0.0.3'],
  alias: ['10.0.0.2'],
  one: ['127.0.0.1'],
  two: ['127.0.0.2'],
};

function machine(name: string, ...addresses: readonly string[]): Machine {
  return { name, addresses: ['127.0.0.1', ...addresses], addressesOf: async (host) => names[host] ?? [] };
}

const peers = ['db1', 'db2.example', 'db3:7000'];

test('a node finds its own entry in --peers by the host name of its machine', async (t) => {
  t.deepEqual(await withOwnPeer({ peers }, machine('db2', '10.0.0.2')), {
    peers,
    advertise: 'db2.example:6234',
    listen: '10.0.0.2:6234',
  });
  t.like(await withOwnPeer({ peers, port: 9000 }, machine('DB3.example', '10.0.0.3')), {
    advertise: 'db3:7000',
    listen: '10.0.0.3:7000',
  });
});

test('a node listens on all addresses if its own host name in --peers resolves only to loopback or does not resolve', async (t) => {
  t.like(await withOwnPeer({ peers, port: 9000 }, machine('db1', '10.0.0.1')), {
    advertise: 'db1:9000',
    listen: '0.0.0.0:9000',
  });
  t.like(await withOwnPeer({ peers: ['pod-0.kv', 'pod-1.kv'] }, machine('pod-1', '::1', 'fd00::1')), {
    advertise: 'pod-1.kv:6234',
    listen: '[::]:6234',
  });
});

test('a node finds its own entry in --peers by resolving the entries and comparing them with its addresses', async (t) => {
  t.like(await withOwnPeer({ peers: ['alias', 'db3'] }, machine('x7f3', '10.0.0.2')), {
    advertise: 'alias:6234',
    listen: '10.0.0.2:6234',
  });
});

test('a node with --listen ADDRESS identifies itself as the --peers entry that resolves to ADDRESS, or by host name if ADDRESS is 0.0.0.0', async (t) => {
  t.like(await withOwnPeer({ peers, listen: '0.0.0.0' }, machine('db2', '10.0.0.2')), {
    advertise: 'db2.example:6234',
    listen: '0.0.0.0:6234',
  });
  t.like(await withOwnPeer({ peers: ['one', 'two'], listen: '127.0.0.2' }, machine('one')), {
    advertise: 'two:6234',
    listen: '127.0.0.2:6234',
  });
});

test('if several peer names refer to this machine, the error suggests --advertise', async (t) => {
  await t.throwsAsync(withOwnPeer({ peers: ['one', 'two'] }, machine('x7f3')), {
    code: 'KV_USAGE',
    message:
      'several entries of --peers refer to this machine (one:6234 and two:6234); specify which one is this node, for example --advertise one:6234',
  });
});

test('a node makes no DNS lookups to find its own entry in --peers if its options already identify that entry or are invalid', async (t) => {
  const silent: Machine = { ...machine('db2', '10.0.0.2'), addressesOf: () => Promise.reject(new Error('asked')) };
  for (const options of [
    {},
    { peers: [] },
    { peers, advertise: 'db3:7000' },
    { peers, listen: 'db1' },
    { peers: ['10.0.0.2', 'db1'] },
    { peers: ['localhost', 'db2'] },
    { peers: ['10.0.0.1', '10.0.0.3'] },
    { peers: ['a b', 'db2'] },
    { peers: 5 as never },
    { peers: [5 as never] },
  ])
    t.is(await withOwnPeer(options, silent), options);
  const strangers = { peers: ['db2.example', 'db3'] };
  t.is(await withOwnPeer(strangers, machine('x7f3', '10.0.0.9')), strangers);
});
