/** The listen address and the advertised address that a node derives from its options. */
import test from 'ava';
import { type JoinSource, parseJoinSource } from '../../src/base/join-source.ts';
import { type PlaceOptions, resolveAddresses } from '../../src/node/own-address.ts';

const LOCAL = ['127.0.0.1', '::1'];
const CONTAINER = [...LOCAL, '172.18.0.5', 'fe80::42:acff:fe12:5'];

function place(options: Partial<PlaceOptions>, machine: readonly string[], join = 'dns:kv'): string {
  const joins = [parseJoinSource(join) as JoinSource];
  const { listen, address } = resolveAddresses({ members: [], joins, port: 6234, ...options }, machine);
  return `${listen.host} ${listen.port} as ${address}`;
}

test('a node advertises the only routable address of its machine', (t) => {
  t.is(place({}, CONTAINER), '172.18.0.5 6234 as 172.18.0.5:6234');
  t.is(place({}, [...LOCAL, 'fd00::5', 'fe80::1']), 'fd00::5 6234 as [fd00::5]:6234');
  t.is(place({ listen: '0.0.0.0:7000' }, CONTAINER), '0.0.0.0 7000 as 172.18.0.5:7000');
});

test('a node advertises a loopback address if it listens on loopback or joins a cluster through loopback', (t) => {
  t.is(place({}, CONTAINER, '127.0.0.2'), '127.0.0.1 6234 as 127.0.0.1:6234');
  t.is(place({ listen: '127.0.0.3' }, CONTAINER), '127.0.0.3 6234 as 127.0.0.3:6234');
});

test('a node listens on all interfaces if it advertises a host name, but only on that IP if it advertises an IP', (t) => {
  t.is(place({ advertise: 'kv-1.example' }, [...LOCAL, '10.0.0.1']), ':: 6234 as kv-1.example:6234');
  t.is(place({ advertise: 'kv-1.example:7000' }, ['127.0.0.1', '10.0.0.1']), '0.0.0.0 7000 as kv-1.example:7000');
  t.is(place({ advertise: '10.0.0.1' }, ['127.0.0.1', '10.0.0.1', '10.0.0.2']), '10.0.0.1 6234 as 10.0.0.1:6234');
});

test('a node without --advertise fails to start if its machine has several routable addresses, or none', (t) => {
  t.throws(() => place({}, [...LOCAL, '10.0.0.1', '172.17.0.1']), {
    message:
      "this machine has several addresses, 10.0.0.1 and 172.17.0.1; specify this node's address, for example: --advertise 10.0.0.1",
  });
  t.throws(() => place({}, [...LOCAL, '169.254.1.1']), {
    message: /^this machine has no address that other nodes can reach/,
  });
  t.throws(() => place({ listen: '0.0.0.0:0' }, CONTAINER), { message: /--advertise HOST:PORT$/ });
});

test('a node advertises its specific listen address, or loopback, instead of a wildcard such as 0.0.0.0', (t) => {
  const advertised = (options: Partial<PlaceOptions>, machine = CONTAINER): string =>
    resolveAddresses({ members: [], joins: [], port: 6234, ...options }, machine).address;
  t.is(advertised({ listen: '0.0.0.0' }), '127.0.0.1:6234');
  t.is(advertised({ listen: '[::]:7000' }), '[::1]:7000');
  t.is(advertised({ listen: '0:0:0:0:0:0:0:0' }), '[::1]:6234');
  t.is(advertised({ listen: '::' }, ['127.0.0.1', '172.18.0.5']), '127.0.0.1:6234');
  t.is(advertised({ listen: '0.0.0.0', advertise: '::' }), '127.0.0.1:6234');
  t.is(advertised({ listen: '0.0.0.0', advertise: '0.0.0.0:7000' }), '127.0.0.1:7000');
  t.is(advertised({ listen: '172.18.0.5', advertise: '0.0.0.0' }), '172.18.0.5:6234');
  t.is(place({ advertise: '0.0.0.0' }, [...LOCAL, '10.0.0.1', '10.0.0.2']), ':: 6234 as 127.0.0.1:6234');
});

test('every node replaces 0.0.0.0 in --peers with the same loopback address', (t) => {
  const members = ['0.0.0.0:7001', '0.0.0.0:7002', '127.0.0.1:7000'];
  for (const own of members) {
    const found = resolveAddresses({ members, joins: [], port: 6234, listen: own, advertise: own }, CONTAINER);
    t.deepEqual(found.members, ['127.0.0.1:7000', '127.0.0.1:7001', '127.0.0.1:7002']);
  }
});

test('a node that is not listed in --peers fails to start without --join', (t) => {
  const options = { members: ['kv-0:6234', 'kv-1:6234'], port: 6234, listen: '0.0.0.0' };
  const joins = [parseJoinSource('dns:kv') as JoinSource];
  t.deepEqual(resolveAddresses({ ...options, joins, advertise: 'kv-1' }, CONTAINER).members, options.members);
  t.deepEqual(resolveAddresses({ ...options, joins, advertise: 'kv-2' }, CONTAINER).members, []);
  t.throws(() => resolveAddresses({ ...options, joins: [], advertise: 'kv-2' }, CONTAINER), {
    message: /^--advertise kv-2:6234 is not among --peers .*add --join/,
  });
});
