import { networkInterfaces } from 'node:os';
import test from 'ava';
import type { KeyvalError } from '../../src/errors.ts';
import { PROTOCOL_VERSION } from '../../src/protocol/limits.ts';
import {
  type CheckedNodeOptions,
  checkNodeOptions,
  defaultWorkerThreads,
  withProcessDefaults,
} from '../../src/server/check-options.ts';
import type { NodeOptions } from '../../src/server/node-options.ts';

function check(options: NodeOptions = {}): CheckedNodeOptions {
  return checkNodeOptions(options, '1.2.3');
}

/** Returns the code and message of the error for these options, or 'nothing' if they are valid. */
function refusal(options: Record<string, unknown>): string {
  try {
    check(options as NodeOptions);
    return 'nothing';
  } catch (error) {
    return `${(error as KeyvalError).code}: ${(error as KeyvalError).message}`;
  }
}

/** Peers that never match this machine, because `checkNodeOptions` does not resolve host names. */
const STRANGERS = ['one.example', 'two.example'];

test('without options, a node is a single-node cluster on loopback with the default settings', (t) => {
  t.deepEqual(check(), {
    settings: {
      cluster: 'keyval',
      address: '127.0.0.1:6234',
      members: ['127.0.0.1:6234'],
      joins: [],
      expect: 0,
      partitions: 32,
      replicas: 3,
      secret: null,
      memoryBytesMax: 0,
      connectionsMax: 10_000,
      minInSync: 2,
      own: { protocolVersion: PROTOCOL_VERSION, min: null, onLoss: null, replaceAfterMs: null },
      isNew: false,
      onLoss: 'empty',
      isDefaultStore: true,
      reads: 'lease',
      zone: '',
      isWitness: false,
      maxLeaseMs: 60_000,
      deadlockPeriodMs: 1000,
      deadlockAfterMs: 500,
      hotReads: 1000,
      hotCopyMs: 1000,
      version: '1.2.3',
    },
    store: { location: { kind: 'local', path: 'keyval-data/127.0.0.1-6234/keys.db' }, adopt: null },
    dnsServers: [],
    gossip: 'on',
    listen: { host: '127.0.0.1', port: 6234 },
    data: './keyval-data/127.0.0.1-6234',
    isDefaultData: true,
    http: { hosts: [], origins: [], prefixDelete: 'explicit', ui: true },
    redis: { crossSlot: 'reject', order: undefined, allowsFlush: false },
    tls: null,
    users: undefined,
    workerThreads: defaultWorkerThreads(),
    logLevel: 'info',
  });
});

test('explicit options override the defaults', (t) => {
  const given: NodeOptions = {
    cluster: 'a.B-c_9',
    partitions: 16,
    replicas: 1,
    secret: 'shared',
    maxMemoryBytes: 2 ** 40,
    maxConnections: 5,
    logLevel: 'silent',
    port: 0,
  };
  const { settings, listen, logLevel } = check(given);
  t.like(settings, { cluster: 'a.B-c_9', partitions: 16, replicas: 1, memoryBytesMax: 2 ** 40, connectionsMax: 5 });
  t.deepEqual(settings.secret, new Uint8Array(Buffer.from('shared')));
  t.deepEqual(listen, { host: '127.0.0.1', port: 0 });
  t.is(logLevel, 'silent');
  t.deepEqual(check({ secret: Uint8Array.of(1) }).settings.secret, Uint8Array.of(1));
});

test('peer addresses are normalized and sorted, so that every node has the same member list', (t) => {
  const peers = ['127.0.0.1', `${STRANGERS[0]}:6234`, 'B.example:7000', '[2001:DB8::1]'];
  const members = ['127.0.0.1:6234', '[2001:db8::1]:6234', 'b.example:7000', 'one.example:6234'];
  t.deepEqual(check({ peers }).settings.members, members);
  t.deepEqual(check({ peers: [...peers].reverse() }).settings.members, members);
});

test('an address without a port gets the value of --port', (t) => {
  const { settings, listen } = check({ peers: ['127.0.0.1', `${STRANGERS[0]}:7`], port: 9000 });
  t.deepEqual(settings.members, ['127.0.0.1:9000', 'one.example:7']);
  t.is(settings.address, '127.0.0.1:9000');
  t.is(listen.port, 9000);
});

test('a node listens on the address in --peers that belongs to its machine', (t) => {
  t.like(check({ peers: ['127.0.0.1', ...STRANGERS] }), { listen: { host: '127.0.0.1', port: 6234 } });
  t.like(check({ peers: ['[::1]:7000', ...STRANGERS] }), {
    listen: { host: '::1', port: 7000 },
    settings: { address: '[::1]:7000' },
  });
  t.like(check({ peers: ['localhost', ...STRANGERS] }), { settings: { address: 'localhost:6234' } });
});

test("a node recognizes itself in --peers by the IP address of one of its machine's network interfaces", (t) => {
  const outward = Object.values(networkInterfaces()).flatMap((list) => list ?? []);
  const own = outward.find(({ internal, family }) => !internal && family === 'IPv4')?.address;
  if (own === undefined) return t.pass('this machine has no network card');
  const { listen, settings } = check({ peers: [own, ...STRANGERS], insecure: true });
  t.is(listen.host, own);
  t.is(settings.address, `${own}:6234`);
});

test('--listen or --advertise determines which entry of --peers is the node itself', (t) => {
  const peers = ['127.0.0.1', '127.0.0.2'];
  t.is(check({ peers, listen: '127.0.0.2' }).settings.address, '127.0.0.2:6234');
  const behind = check({ peers: STRANGERS, listen: '127.0.0.9:7000', advertise: 'two.example' });
  t.deepEqual(behind.listen, { host: '127.0.0.9', port: 7000 });
  t.is(behind.settings.address, 'two.example:6234');
});

test('a single node may advertise a different address from the one that it listens on', (t) => {
  const { settings, listen } = check({ advertise: 'db.example:7000' });
  t.deepEqual(settings.members, ['db.example:7000']);
  t.deepEqual(listen, { host: '127.0.0.1', port: 6234 });
});

test('if several peers are addresses of this machine, the error suggests a command line with --listen', (t) => {
  t.is(
    refusal({ peers: ['127.0.0.2', '127.0.0.1', 'one.example'] }),
    "KV_USAGE: several of --peers are addresses of this machine; specify this node's address, for example: " +
      '--peers 127.0.0.1:6234,127.0.0.2:6234,one.example:6234 --listen 127.0.0.1:6234',
  );
});

test('if no peer is an address of this machine, the error suggests a command line with --advertise', (t) => {
  t.is(
    refusal({ peers: STRANGERS }),
    "KV_USAGE: none of --peers one.example:6234,two.example:6234 is an address of this machine; specify this node's address, for example: " +
      '--listen ADDRESS --advertise one.example:6234',
  );
});

test('a --listen or --advertise address that is not among --peers is rejected', (t) => {
  const peers = ['127.0.0.1', '127.0.0.2'];
  t.regex(refusal({ peers, listen: '127.0.0.3' }), /^KV_USAGE: --listen 127\.0\.0\.3:6234 is not among --peers 127/);
  t.regex(
    refusal({ peers, listen: '127.0.0.1', advertise: 'a.example' }),
    /^KV_USAGE: --advertise a\.example:6234 is not among --peers 127.*list all nodes, including this one/,
  );
  t.regex(refusal({ peers, listen: '127.0.0.1:7000' }), /^KV_USAGE: --listen 127\.0\.0\.1:7000 is not among/);
});

test('listening on a non-loopback address requires a secret or --insecure', (t) => {
  for (const listen of ['0.0.0.0', '[::]:6234', 'one.example', 'host.example']) {
    const said = refusal({ listen });
    t.regex(said, /^KV_USAGE: listening on .* needs --secret-file FILE .* or --insecure/);
    t.is(refusal({ listen, secret: 'shared' }), 'nothing');
    t.is(refusal({ listen, insecure: true }), 'nothing');
  }
  for (const listen of ['127.0.0.1', '127.255.255.254', '::1', '[::1]:7000', 'localhost']) {
    t.is(refusal({ listen }), 'nothing');
  }
});

test('an invalid address is rejected with the name of its option and the expected syntax', (t) => {
  for (const bad of ['', '1.2.3', '256.0.0.1', 'a:70000', 'a b', '[::1', '1:2:3', 'a,b', 'http://a', 'a:']) {
    const form = `'${bad}' is not a valid address; expected host, host:port or [v6]:port`;
    t.is(refusal({ peers: ['127.0.0.1', bad] }), `KV_USAGE: --peers: ${form}`);
    t.is(refusal({ listen: bad }), `KV_USAGE: --listen: ${form}`);
    t.is(refusal({ advertise: bad }), `KV_USAGE: --advertise: ${form}`);
  }
});

test('--peers is rejected if it has a duplicate, port 0 or more than 100 entries', (t) => {
  t.is(refusal({ peers: ['a', 'b', 'A:6234'] }), 'KV_USAGE: --peers lists a:6234 twice');
  t.is(
    refusal({ peers: ['127.0.0.1', 'a:0'] }),
    'KV_USAGE: --peers: a:0 needs a fixed port, because other nodes cannot connect to port 0',
  );
  const many = Array.from({ length: 101 }, (_, index) => `host${index}`);
  t.is(refusal({ peers: many }), 'KV_USAGE: --peers lists 101 nodes, but the maximum is 100');
});

test('an invalid number is rejected with the name of its option and the allowed range', (t) => {
  const cases: [string, string, readonly unknown[]][] = [
    ['port', '--port must be an integer from 0 to 65535', [-1, 65_536, 1.5, '6234', Number.NaN]],
    ['replicas', '--replicas must be an integer from 1 to 7', [0, 8, 2.5, '3']],
    [
      'maxMemoryBytes',
      `--max-memory must be an integer from 0 to ${Number.MAX_SAFE_INTEGER}`,
      [-1, 0.5, 2 ** 60, '1g'],
    ],
    ['maxConnections', '--max-connections must be an integer from 1 to 1000000', [0, -1, 1_000_001, '9']],
    ['partitions', '--partitions must be a power of two from 1 to 16,384', [0, 3, 100, 32_768, -2, 1.5, '256']],
  ];
  for (const [option, rule, values] of cases) {
    for (const value of values) t.is(refusal({ [option]: value }), `KV_USAGE: ${rule}, got ${value}`);
  }
  for (const partitions of [1, 2, 16_384]) t.is(check({ partitions }).settings.partitions, partitions);
});

test('the default number of partitions grows with the number of initial members', (t) => {
  const cases = [
    [1, 32],
    [3, 32],
    [4, 32],
    [5, 64],
    [8, 64],
    [9, 128],
    [100, 1024],
  ] as const;
  for (const [nodes, partitions] of cases) {
    const peers = Array.from({ length: nodes }, (_, node) => `127.0.0.${node + 1}`);
    const alone = nodes === 1 ? {} : { peers, listen: '127.0.0.1' };
    t.is(check(alone).settings.partitions, partitions, `${nodes} nodes`);
  }
  t.is(check({ peers: ['127.0.0.1', '127.0.0.2'], listen: '127.0.0.1', partitions: 256 }).settings.partitions, 256);
});

test('a cluster name that is empty, too long or has invalid characters is rejected', (t) => {
  for (const cluster of ['', 'a b', 'ü', 'x'.repeat(65), 'a\n', 'a/b']) {
    t.regex(
      refusal({ cluster }),
      /^KV_USAGE: --cluster must be 1 to 64 letters, digits, dots, dashes or underscores, got '/,
    );
  }
  t.is(check({ cluster: 'x'.repeat(64) }).settings.cluster.length, 64);
});

test('an empty secret is rejected', (t) => {
  t.regex(refusal({ secret: '' }), /^KV_USAGE: .*secret.*empty/);
  t.regex(refusal({ secret: new Uint8Array(0) }), /^KV_USAGE: .*secret.*empty/);
});

test('two spellings of the same IPv6 address in --peers are rejected as duplicates', (t) => {
  t.regex(refusal({ peers: ['::1', '0:0:0:0:0:0:0:1', STRANGERS[0]] }), /^KV_USAGE: --peers lists .* twice/);
});

test('a node that listens on 0.0.0.0 and cannot find itself in --peers fails with an error that suggests --advertise', (t) => {
  const said = refusal({ peers: STRANGERS, listen: '0.0.0.0', insecure: true });
  t.regex(said, /--advertise one\.example:6234/);
});

test('the default number of worker threads is the CPU count minus one, at most 4, and 0 with up to two CPUs', (t) => {
  t.deepEqual([1, 2, 3, 4, 5, 64].map(defaultWorkerThreads), [0, 0, 2, 3, 4, 4]);
});

const pair = { peers: ['127.0.0.1', '127.0.0.2'], listen: '127.0.0.1' } as const;

test('a node with --peers has a state directory by default', (t) => {
  t.like(check(pair), { data: './keyval-data/127.0.0.1-6234', settings: { isNew: false, onLoss: 'stop' } });
  t.like(check({ ...pair, data: '/var/lib/keyval', new: true, onLoss: 'empty' }), {
    data: '/var/lib/keyval',
    settings: { isNew: true, onLoss: 'empty' },
  });
  const joins = check({ ...pair, data: 'none' });
  t.is(joins.data, null);
  t.false(joins.settings.isNew);
});

test('the default state directory is named after the address, with unsafe characters replaced', (t) => {
  const directoryOf = (listen: string): unknown => withProcessDefaults({ listen }).data;
  t.is(directoryOf('127.0.0.1'), './keyval-data/127.0.0.1-6234');
  t.is(directoryOf('[::1]:7000'), './keyval-data/__1-7000');
  t.is(directoryOf('localhost:7'), './keyval-data/localhost-7');
});

test('startNode rejects unknown options and values of the wrong type', (t) => {
  t.is(refusal({ prot: 6234 }), "KV_USAGE: startNode: unknown option 'prot'; did you mean port?");
  t.is(refusal(null as never), 'KV_USAGE: startNode: options must be an object, got null');
  for (const [name, value, rule] of [
    ['peers', '127.0.0.1', "a list of strings, got '127.0.0.1'"],
    ['listen', 5, 'a string, got 5'],
    ['cluster', 5, 'a string, got 5'],
    ['data', null, 'a string, got null'],
    ['secret', 5, 'a string or a Uint8Array, got 5'],
    ['insecure', 'no', "true or false, got 'no'"],
    ['new', 'no', "true or false, got 'no'"],
    ['witness', 0, 'true or false, got 0'],
  ] as const)
    t.is(refusal({ [name]: value }), `KV_USAGE: startNode: ${name} must be ${rule}`);
  t.is(
    refusal({ logLevel: 'loud' }),
    "KV_USAGE: --log-level must be one of silent, fatal, error, warn, info, debug, got 'loud'",
  );
});

test('keyval-node uses a state directory by default even without peers, unless it is started with --port 0', (t) => {
  t.is(withProcessDefaults({}).data, './keyval-data/127.0.0.1-6234');
  t.is(withProcessDefaults(pair).data, './keyval-data/127.0.0.1-6234');
  t.is(check(withProcessDefaults({ port: 0 })).data, null);
  t.not(check(withProcessDefaults({ new: true })).store, null);
  t.is(withProcessDefaults({ data: 'here' }).data, 'here');
  t.false(check(withProcessDefaults({})).settings.isNew);
  t.true(check(withProcessDefaults({ port: 0 })).settings.isNew);
});

test('--min (the number of in-sync replicas that a write needs) never exceeds --replicas: a higher value is rejected, the default is lowered', (t) => {
  t.is(check({ replicas: 1 }).settings.minInSync, 1, 'nobody asked for two');
  t.is(check({ replicas: 5, min: 5 }).settings.minInSync, 5);
  t.is(
    refusal({ replicas: 2, min: 3 }),
    'KV_USAGE: --min 3 exceeds --replicas 2, so no write could succeed; lower --min or raise --replicas',
  );
  t.is(refusal({ min: 0 }), 'KV_USAGE: --min must be an integer from 1 to 7, got 0');
});

test('invalid values of --on-loss, --reads, --data and --zone are rejected', (t) => {
  t.is(refusal({ onLoss: 'panic' }), "KV_USAGE: --on-loss must be one of stop, empty, load, got 'panic'");
  t.is(refusal({ reads: 'dirty' }), "KV_USAGE: --reads must be one of strict, lease, got 'dirty'");
  t.is(refusal({ data: '' }), "KV_USAGE: --data must be a directory path or none, got ''");
  for (const zone of ['', 'a b', 'ü', 'x'.repeat(65)])
    t.regex(refusal({ zone }), /^KV_USAGE: --zone must be 1 to 64 letters/);
  t.like(check({ reads: 'strict', zone: 'eu-1' }).settings, { reads: 'strict', zone: 'eu-1' });
});

test('--max-lease must be from one second to one minute', (t) => {
  for (const maxLeaseMs of [1000, 60_000]) t.is(check({ maxLeaseMs }).settings.maxLeaseMs, maxLeaseMs);
  for (const maxLeaseMs of [0, 60, 999, 60_001, 1000.5, Number.NaN])
    t.is(refusal({ maxLeaseMs }), `KV_USAGE: --max-lease must be from 1s to 60s, got ${maxLeaseMs}ms`);
});

test('options that would keep a node from ever serving are rejected with an error that suggests a fix', (t) => {
  t.regex(
    refusal({ data: 'none', new: false }),
    /^KV_USAGE: --data none needs --new or --peers, .* no cluster to bootstrap/,
  );
  t.regex(refusal({ witness: true }), /^KV_USAGE: --witness needs other nodes to hold the keys; .*--peers/);
  t.regex(
    refusal({ ...pair, witness: true, data: 'none' }),
    /^KV_USAGE: --witness cannot be combined with --data none, .*specify a state directory/,
  );
  t.true(check({ ...pair, witness: true }).settings.isWitness);
  t.is(refusal({ ...pair, witness: true, data: 'none', new: true }), 'nothing');
});

test('a node with --join but no --peers gets a default state directory and starts with no known members', (t) => {
  const checked = check({ join: ['127.0.0.1:7000'], listen: '127.0.0.2' });
  t.like(checked, { data: './keyval-data/127.0.0.2-6234', settings: { members: [], isNew: false, onLoss: 'stop' } });
  t.is(
    refusal({ join: ['dns:'] }),
    "KV_USAGE: --join: 'dns:' is not host, host:port, [v6]:port, dns:NAME, srv:NAME or multicast[:GROUP:PORT]",
  );
  t.regex(refusal({ join: ['127.0.0.1'], new: true }), /^KV_USAGE: --new cannot be used with only --join, /);
  t.regex(
    refusal({ join: ['127.0.0.1'], dnsServers: ['ns.example'] }),
    /^KV_USAGE: --dns-servers: 'ns\.example' is not an IP address/,
  );
});

test('--expect (the initial cluster size) requires --join and a state directory, and excludes --peers', (t) => {
  const join = ['127.0.0.1:7000'];
  t.like(check({ join, expect: 9 }), { settings: { expect: 9, members: [], partitions: 128 } });
  t.is(refusal({ join, expect: 1 }), 'KV_USAGE: --expect must be an integer from 2 to 100, got 1');
  t.regex(refusal({ expect: 3 }), /^KV_USAGE: --expect needs --join /);
  t.regex(refusal({ join, expect: 3, peers: ['127.0.0.1'] }), /^KV_USAGE: --expect cannot be combined with --peers, /);
  t.regex(refusal({ join, expect: 3, data: 'none' }), /^KV_USAGE: --expect cannot be combined with --data none, /);
});
