/** The configuration of a node: the precedence of its sources, and the error message for each invalid value. */
import { dirname, join, resolve } from 'node:path';
import test, { type ExecutionContext } from 'ava';
import { printedConfiguration } from '../../../src/cli/config/configuration.ts';
import type { Setting } from '../../../src/cli/config/kinds.ts';
import { type NodeConfiguration, nodeConfiguration } from '../../../src/cli/node/node-configuration.ts';
import { nodeOptionTable } from '../../../src/cli/node/node-option-table.ts';
import type { NodeOptions } from '../../../src/index.ts';
import { configFile } from '../../helpers/config-file.ts';

type Environment = Readonly<Record<string, string>>;

function configured(
  flags: Readonly<Record<string, unknown>>,
  environment: Environment = {},
): Promise<NodeConfiguration> {
  return nodeConfiguration({ _: [], ...flags }, environment, { tryAddress: false });
}

/** Returns the value and the source of one option. */
function of({ found }: NodeConfiguration, name: string): readonly unknown[] {
  const one = found.find(({ option }) => option.name === name);
  return [one?.value, one?.source.from];
}

/** For each option, a flag, a variable and a value in a file, each paired with its parsed value. */
const samples: Readonly<Record<string, readonly (readonly [unknown, Setting])[]>> = {
  peers: [
    ['127.0.0.1,127.0.0.1:1', ['127.0.0.1', '127.0.0.1:1']],
    ['127.0.0.1,127.0.0.1:2', ['127.0.0.1', '127.0.0.1:2']],
    [
      ['127.0.0.1', '127.0.0.1:3'],
      ['127.0.0.1', '127.0.0.1:3'],
    ],
  ],
  join: [
    ['dns:kv,127.0.0.1', ['dns:kv', '127.0.0.1']],
    ['srv:_kv._tcp.example', ['srv:_kv._tcp.example']],
    [['dns:kv:7000'], ['dns:kv:7000']],
  ],
  expect: [['2', 2], ['3', 3], same(4)],
  'dns-servers': [
    ['127.0.0.1:8600', ['127.0.0.1:8600']],
    ['::1', ['::1']],
    [
      ['10.0.0.1', '10.0.0.2'],
      ['10.0.0.1', '10.0.0.2'],
    ],
  ],
  listen: [same('127.0.0.1:1'), same('127.0.0.1:2'), same('127.0.0.1:3')],
  advertise: [same('a.example'), same('b.example'), same('c.example')],
  port: [['7001', 7001], ['7002', 7002], same(7003)],
  replicas: [['1', 1], ['2', 2], same(4)],
  min: [['1', 1], ['2', 2], same(3)],
  partitions: [['1', 1], ['2', 2], same(4)],
  data: [
    ['./none', resolve('none')],
    ['none', 'none'],
    [resolve('state'), resolve('state')],
  ],
  store: [['sqlite:a.db', `sqlite:${resolve('a.db')}`], same('postgres://u@127.0.0.1/d'), same('sqlite:/b.db')],
  'store-mode': [same('through'), same('behind'), same('through')],
  'store-merge': [same('size'), same('2m'), same('immediate')],
  'store-adopt': [same('0a'), same('0b~1-4f'), same('12')],
  new: [same(true), ['0', false], same(true)],
  'on-loss': [same('stop'), same('empty'), same('stop')],
  'hold-version': [['6', 6], ['7', 7], same(8)],
  'replace-after': [
    ['2m', 120_000],
    ['30s', 30_000],
    ['1500', 1500],
  ],
  eviction: [same('lru'), same('none'), same('ttl')],
  reads: [same('strict'), same('lease'), same('strict')],
  zone: [same('a'), same('b.1'), same('c_2')],
  witness: [same(true), ['false', false], same(true)],
  'max-lease': [
    ['30s', 30_000],
    ['0.5m', 30_000],
    ['1500', 1500],
  ],
  'deadlock-period': [
    ['2s', 2000],
    ['0', 0],
    ['1500', 1500],
  ],
  'deadlock-after': [
    ['1s', 1000],
    ['0', 0],
    ['250', 250],
  ],
  'hot-reads': [
    ['50', 50],
    ['0', 0],
    [20_000, 20_000],
  ],
  'hot-copy': [
    ['2s', 2000],
    ['0', 0],
    ['250', 250],
  ],
  'max-memory': [
    ['1M', 2 ** 20],
    ['2M', 2 ** 21],
    ['1.5G', 1.5 * 2 ** 30],
  ],
  'max-connections': [['1', 1], ['2', 2], same(3)],
  'worker-threads': [['0', 0], ['2', 2], same(3)],
  'http-hosts': [['a,b', ['a', 'b']], ['c', ['c']], same(['d'])],
  'http-origins': [['http://a,http://b', ['http://a', 'http://b']], ['http://c', ['http://c']], same(['http://d'])],
  'http-prefix-delete': [same('explicit'), same('path'), same('explicit')],
  'redis-cross-slot': [same('split'), same('reject'), same('split')],
  'redis-order': [same('strict'), same('slot'), same('strict')],
  'redis-flush': [same(true), ['false', false], same(true)],
  ui: [same('off'), same('on'), same('off')],
  gossip: [same('off'), same('on'), same('tcp')],
  cluster: [same('a'), same('b'), same('c')],
  'tls-cert': [['a.pem', resolve('a.pem')], same('/b.pem'), same('/c.pem')],
  'tls-key': [['a.pem', resolve('a.pem')], same('/b.pem'), same('/c.pem')],
  'tls-ca': [['a.pem', resolve('a.pem')], same('/b.pem'), same('/c.pem')],
  tls: [same('allow'), same('require'), same('allow')],
  'secret-file': existingFiles(),
  'accept-secret-file': existingFiles(),
  'session-key-file': existingFiles(),
  users: [['a.json', resolve('a.json')], same('/b.json'), same('/c.json')],
  insecure: [same(true), ['false', false], same(true)],
  'log-level': [same('fatal'), same('error'), same('warn')],
  'audit-prefix': [['a/,b/', ['a/', 'b/']], ['c/', ['c/']], same(['d/'])],
};

function existingFiles(): readonly (readonly [string, Setting])[] {
  return ['package.json', 'tsconfig.json', resolve('README.md')].map((path) => [path, resolve(path)]);
}

function same(value: Setting): readonly [Setting, Setting] {
  return [value, value];
}

for (const { name, environment: variable, defaultValue } of nodeOptionTable) {
  test(`--${name} is taken from the flag, else the environment, else the configuration file, else the default`, async (t) => {
    const [[flag, ofFlag], [text, ofText], [member, ofMember]] = samples[name] as [
      readonly [unknown, Setting],
      readonly [string, Setting],
      readonly [unknown, Setting],
    ];
    const config = configFile(t, { [name]: member });
    const environment = { [variable]: `${text}` };
    t.deepEqual(of(await configured({ [name]: flag, config }, environment), name), [ofFlag, 'flag']);
    t.deepEqual(of(await configured({ config }, environment), name), [ofText, 'environment']);
    t.deepEqual(of(await configured({ config }), name), [ofMember, 'file']);
    const [value, source] = of(await configured({ config: configFile(t, {}) }), name);
    t.is(source, 'default');
    if (defaultValue !== null) t.deepEqual(value, defaultValue);
  });
}

test('startNode receives the options from flags, environment variables and the configuration file', async (t) => {
  const config = configFile(
    t,
    {
      peers: '127.0.0.1',
      data: 'none',
      'max-lease': '30s',
      'max-memory': '16M',
      'worker-threads': 0,
      'secret-file': 'secret',
      'log-level': 'warn',
    },
    { secret: 'swordfish\n' },
  );
  const environment = { KEYVAL_INSECURE: '1', KEYVAL_NEW: 'true', KEYVAL_ON_LOSS: 'empty', KEYVAL_ZONE: 'a' };
  const { options, problems } = await configured({ config, replicas: '2', min: '1', reads: 'strict' }, environment);
  t.deepEqual(problems, []);
  t.deepEqual(options, {
    peers: ['127.0.0.1'],
    replicas: 2,
    min: 1,
    data: 'none',
    new: true,
    onLoss: 'empty',
    reads: 'strict',
    zone: 'a',
    maxLeaseMs: 30_000,
    maxMemoryBytes: 2 ** 24,
    workerThreads: 0,
    insecure: true,
    logLevel: 'warn',
    secret: new Uint8Array(Buffer.from('swordfish')),
  } satisfies NodeOptions);
});

test('KEYVAL_CONFIG selects the configuration file, and --config overrides it', async (t) => {
  const [first, second] = [configFile(t, { cluster: 'first' }), configFile(t, { cluster: 'second' })];
  t.deepEqual(of(await configured({}, { KEYVAL_CONFIG: first }), 'cluster'), ['first', 'file']);
  t.deepEqual(of(await configured({ config: second }, { KEYVAL_CONFIG: first }), 'cluster'), ['second', 'file']);
});

test('a path in the configuration file is relative to the folder of that file', async (t) => {
  const config = configFile(t, { 'secret-file': './keys/../secret' }, { secret: 's' });
  const configuration = await configured({ config });
  t.deepEqual(configuration.problems, []);
  t.is(of(configuration, 'secret-file')[0], join(dirname(config), 'secret'));
  const folder = configFile(t, { data: 'state' });
  t.is(of(await configured({ config: folder }), 'data')[0], join(dirname(folder), 'state'));
  t.is(of(await configured({ config: configFile(t, { data: 'none' }) }), 'data')[0], 'none');
});

test('an empty environment variable is treated as unset', async (t) => {
  const empty = Object.fromEntries(nodeOptionTable.map(({ environment }) => [environment, '']));
  const configuration = await configured({}, { ...empty, KEYVAL_CONFIG: '' });
  t.deepEqual(configuration.problems, []);
  t.deepEqual(configuration.options, {});
});

/** Returns the variables that Kubernetes sets in every container for a service with one named port. */
function serviceVariables(service: string, port: string): Environment {
  const prefix = service.toUpperCase().replaceAll('-', '_');
  const address = 'tcp://10.96.0.7:6234';
  return {
    [`${prefix}_SERVICE_HOST`]: '10.96.0.7',
    [`${prefix}_SERVICE_PORT`]: '6234',
    [`${prefix}_SERVICE_PORT_${port.toUpperCase()}`]: '6234',
    [`${prefix}_PORT`]: address,
    [`${prefix}_PORT_6234_TCP`]: address,
    [`${prefix}_PORT_6234_TCP_PROTO`]: 'tcp',
    [`${prefix}_PORT_6234_TCP_PORT`]: '6234',
    [`${prefix}_PORT_6234_TCP_ADDR`]: '10.96.0.7',
  };
}

test('the variables that Kubernetes sets for services are not read as configuration', async (t) => {
  const services = ['keyval', 'keyval-node', 'keyval-peers', 'keyval-listen', 'keyval-config', 'keyval-max'];
  const environment = Object.assign(
    {},
    ...services.map((service) => serviceVariables(service, 'peers')),
  ) as Environment;
  const configuration = await configured({}, environment);
  t.deepEqual(configuration.problems, []);
  t.deepEqual(configuration.options, {});
});

test("keyval's environment variables cannot collide with those that Kubernetes sets for services", (t) => {
  for (const { environment } of nodeOptionTable)
    t.notRegex(environment, /_SERVICE_HOST$|_SERVICE_PORT(_|$)|_PORT$|_PORT_\d+_/, environment);
});

test('the output of --print-config is a configuration file that yields the same values', async (t) => {
  const secret = configFile(t, {}, { secret: 'swordfish' }).replace('node.json', 'secret');
  const cases: readonly (readonly [Record<string, unknown>, Environment])[] = [
    [{}, {}],
    [{ peers: '127.0.0.1,a.example', port: '7000', 'secret-file': secret }, { KEYVAL_REPLICAS: '2' }],
    [{ listen: '0.0.0.0', advertise: 'a.example:1', insecure: true, 'max-memory': '1.5G' }, {}],
    [
      { peers: '127.0.0.1', data: 'state', min: '1', witness: false },
      { KEYVAL_ON_LOSS: 'empty', KEYVAL_NEW: '1' },
    ],
    [{ 'log-level': 'debug' }, { KEYVAL_PARTITIONS: '16', KEYVAL_CLUSTER: 'blue', KEYVAL_WORKER_THREADS: '0' }],
  ];
  for (const [flags, environment] of cases) {
    const first = await configured(flags, environment);
    t.deepEqual(first.problems, []);
    const printed = printedConfiguration(first.found);
    const again = await configured({ config: configFile(t, printed) });
    t.deepEqual(again.problems, []);
    t.deepEqual(
      again.found.map(({ option, value }) => [option.name, value]),
      first.found.map(({ option, value }) => [option.name, value]),
    );
  }
});

test('--print-config shows the source of each value and does not reveal the secret', async (t) => {
  const config = configFile(t, { cluster: 'blue', 'secret-file': 'secret' }, { secret: 'swordfish' });
  const printed = printedConfiguration((await configured({ config, port: '0' }, { KEYVAL_REPLICAS: '2' })).found);
  const document = JSON.parse(printed) as Record<string, unknown>;
  t.like(document, { cluster: 'blue', port: 0, replicas: 2, listen: '127.0.0.1:0', partitions: 32 });
  t.like(document.$from, {
    cluster: `file ${config}`,
    'secret-file': `file ${config}`,
    port: 'flag --port',
    replicas: 'environment KEYVAL_REPLICAS',
    partitions: 'default',
    listen: 'default',
  });
  t.deepEqual(Object.keys(document), [...nodeOptionTable.map(({ name }) => name), '$from']);
  t.false(printed.includes('swordfish'));
});

/** Returns the errors for a configuration file with this content, with its path replaced by FILE. */
async function problemsOf(t: ExecutionContext, content: unknown): Promise<string[]> {
  const config = configFile(t, content);
  const { problems } = await configured({ config });
  return problems.map((problem) => problem.replaceAll(dirname(config), '').replaceAll('/node.json', 'FILE'));
}

const mistakes: readonly (readonly [unknown, string])[] = [
  [{ peers: 5 }, 'FILE:1:10: peers must be an array or a comma-separated string, got 5'],
  [
    { peers: ['a', '1.2.3'] },
    'FILE:1:15: peers[1]: "1.2.3" is not a valid address; expected host, host:port or [v6]:port',
  ],
  [{ peers: 'a,1.2.3' }, 'FILE:1:10: peers[1]: "1.2.3" is not a valid address; expected host, host:port or [v6]:port'],
  [{ peers: [null] }, 'FILE:1:11: peers[0]: null is not a valid address; expected host, host:port or [v6]:port'],
  [{ listen: 6234 }, 'FILE:1:11: listen: 6234 is not a valid address; expected host, host:port or [v6]:port'],
  [{ port: '6234' }, 'FILE:1:9: port must be an integer from 0 to 65535, got "6234"'],
  [{ port: 65_536 }, 'FILE:1:9: port must be an integer from 0 to 65535, got 65536'],
  [{ replicas: 2.5 }, 'FILE:1:13: replicas must be an integer from 1 to 7, got 2.5'],
  [{ replicas: null }, 'FILE:1:13: replicas must be an integer from 1 to 7, got null'],
  [{ partitions: 100 }, 'FILE:1:15: partitions must be a power of two from 1 to 16384, got 100'],
  [{ 'max-memory': '4X' }, 'FILE:1:15: max-memory must be a size in bytes (such as 512K, 64M or 1.5G), got "4X"'],
  [{ 'max-memory': '1M' }, 'FILE: max-memory must be at least 16M, or 0 for no limit, got 1048576'],
  [{ 'max-memory': -1 }, 'FILE:1:15: max-memory must be a size in bytes (such as 512K, 64M or 1.5G), got -1'],
  [{ cluster: 'a b' }, 'FILE:1:12: cluster must be 1 to 64 letters, digits, dots, dashes or underscores, got "a b"'],
  [{ insecure: 'yes' }, 'FILE:1:13: insecure must be true or false, got "yes"'],
  [{ 'log-level': 'loud' }, 'FILE:1:14: log-level must be one of silent, fatal, error, warn, info, debug, got "loud"'],
  [{ 'secret-file': '' }, 'FILE:1:16: secret-file must be a file path, got ""'],
  [{ repliacs: 3 }, 'FILE:1:13: unknown option "repliacs"; did you mean "replicas"?'],
  [{ maxMemory: 3 }, 'FILE:1:14: unknown option "maxMemory"; did you mean "max-memory"?'],
  [{ log_level: 'info' }, 'FILE:1:14: unknown option "log_level"; did you mean "log-level"?'],
  [[], 'FILE:1:1: the configuration must be a JSON object, got []'],
  ['"x"', 'FILE:1:1: the configuration must be a JSON object, got "x"'],
  ['{\n  "port": 1,\n}', 'FILE:3:1: JSON does not allow a trailing comma'],
  [Uint8Array.of(0x7b, 0xff), '--config: FILE is not valid UTF-8; save it as UTF-8'],
  [' '.repeat(65_537), '--config: FILE has more than 65536 bytes'],
  [{ 'secret-file': 'no' }, 'FILE: secret-file: /no does not exist'],
  [{ peers: ['a', 'a'] }, '--peers lists a:6234 twice (--peers is from file FILE)'],
];
for (const [content, problem] of mistakes) {
  test(`an invalid configuration file is reported as: ${problem}`, async (t) => {
    t.deepEqual(await problemsOf(t, content), [problem]);
  });
}

test('an unknown option with no similar name causes an error that lists all valid options', async (t) => {
  for (const name of ['toString', '__proto__', 'constructor', 'xyz']) {
    const [problem = '', ...more] = await problemsOf(t, `{"${name}": 1}`);
    t.deepEqual(more, []);
    t.true(
      problem.startsWith(`FILE:1:${name.length + 6}: unknown option "${name}"; expected one of peers, join`),
      problem,
    );
  }
});

test('a configuration file may contain a byte order mark, blank lines and the metadata keys $schema and $from', async (t) => {
  t.deepEqual(await problemsOf(t, '\ufeff\r\n{"$schema": "x", "$from": {}, "listen": null}\n\n'), []);
});

test('the error for an unreadable configuration file says which flag or variable pointed to it', async (t) => {
  const { problems } = await configured({ config: '/does/not/exist' });
  t.deepEqual(problems, ['--config: /does/not/exist does not exist']);
  const folder = await configured({}, { KEYVAL_CONFIG: '/' });
  t.regex(folder.problems.join(), /^KEYVAL_CONFIG: . is a folder, not a file/);
});

test('the error for an invalid environment variable names the variable and its allowed values', async (t) => {
  const { problems } = await configured(
    {},
    { KEYVAL_PORT_NUMBER: 'tcp://1', KEYVAL_INSECURE: 'maybe', KEYVAL_PEERS: 'a,', KEYVAL_LOG_LEVEL: 'loud' },
  );
  t.deepEqual(problems, [
    "KEYVAL_PEERS: '' is not a valid address; expected host, host:port or [v6]:port",
    "KEYVAL_PORT_NUMBER must be an integer from 0 to 65535, got 'tcp://1'",
    "KEYVAL_INSECURE must be true or false, got 'maybe'",
    "KEYVAL_LOG_LEVEL must be one of silent, fatal, error, warn, info, debug, got 'loud'",
  ]);
});

test('errors in flags are listed first, then errors in environment variables, then those in the configuration file', async (t) => {
  const config = configFile(t, '{\n"port": -1,\n"prot": 1,\n"secret-file": "no",\n"replicas": 0}');
  const { problems } = await configured({ config, cluster: '' }, { KEYVAL_PARTITIONS: '3' });
  t.deepEqual(
    problems.map((problem) => problem.replace(dirname(config), '').split(' ')[0]),
    ['--cluster', 'KEYVAL_PARTITIONS', '/node.json:2:9:', '/node.json:3:9:', '/node.json:5:13:', '/node.json:'],
  );
});

test('an invalid environment variable is reported even if a flag overrides it', async (t) => {
  const { problems } = await configured({ port: '1' }, { KEYVAL_PORT_NUMBER: 'x' });
  t.deepEqual(problems, ["KEYVAL_PORT_NUMBER must be an integer from 0 to 65535, got 'x'"]);
});

test('an error in --peers does not hide the error about a missing secret', async (t) => {
  const { problems } = await configured({ peers: 'a.example,b.example', listen: '192.0.2.1' });
  t.is(problems.length, 2);
  t.regex(problems[0] ?? '', /--listen 192\.0\.2\.1:6234 is not among --peers/);
  t.regex(problems[1] ?? '', /--secret-file FILE/);
});

test('--check-config reports a --listen address that does not belong to this machine', async (t) => {
  const raw = { _: [], listen: '192.0.2.1', insecure: true };
  const { problems } = await nodeConfiguration(raw, {}, { tryAddress: true });
  t.deepEqual(problems, ['--listen 192.0.2.1:6234 is not an address of this machine']);
  t.deepEqual((await nodeConfiguration({ _: [] }, {}, { tryAddress: true })).problems, []);
});

test("the one-line summary of a node's configuration omits the cluster size if the node discovers its peers through --join", async (t) => {
  const { summary, problems } = await configured({ join: 'dns:kv', listen: '127.0.0.1' });
  t.deepEqual(problems, []);
  t.is(
    summary,
    'cluster keyval, nodes discovered through --join, this node listens on 127.0.0.1:6234, no secret, store sqlite:keyval-data/127.0.0.1-6234/keys.db (through)',
  );
});

test('a hold of an unsupported protocol version causes a warning', async (t) => {
  const warningsAt = async (version: string) => (await configured({}, { KEYVAL_HOLD_VERSION: version })).warnings;
  t.regex((await warningsAt('8')).join(), /^--hold-version 8 .* acts as 9; remove it$/);
  t.deepEqual(await warningsAt('9'), []);
});
