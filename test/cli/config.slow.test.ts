/** Tests the configuration flags of both programs, and how `keyval` merges its configuration. */
import { dirname } from 'node:path';
import test, { type ExecutionContext } from 'ava';
import { nodeCommandLine } from '../../src/cli/node/node-command-line.ts';
import { clientConfiguration } from '../../src/cli/shared/client-configuration.ts';
import { formatOf } from '../../src/cli/shared/output.ts';
import { KeyvalError } from '../../src/index.ts';
import { configFile } from '../helpers/config-file.ts';
import { type Ended, keyval, startKeyvalNode } from '../helpers/processes.ts';

type Environment = Readonly<Record<string, string>>;

function node(t: ExecutionContext, args: readonly string[], env: Environment = {}): Promise<Ended> {
  return startKeyvalNode(t, args, { env }).ended;
}

test.serial(
  '--check-config exits with 0 for a valid configuration, or lists every error and exits with 2',
  async (t) => {
    const good = configFile(t, { cluster: 'blue', 'secret-file': 'secret', port: 0 }, { secret: 'swordfish' });
    const bad = configFile(t, { cluster: 'b l', 'secret-file': 'secret' });
    const [right, wrong] = await Promise.all([
      node(t, ['--check-config'], { KEYVAL_CONFIG: good, KEYVAL_PORT: 'tcp://10.0.0.1:6234' }),
      node(t, ['--check-config', '--config', bad, '--port', 'x'], { KEYVAL_REPLICAS: '9' }),
    ]);
    t.deepEqual(right, {
      code: 0,
      signal: null,
      stdout: `the configuration is valid: cluster blue, one node, this node listens on 127.0.0.1:0, secret from ${good.replace('node.json', 'secret')}, no store\n`,
      stderr: '',
    });
    t.deepEqual([wrong.code, wrong.stdout], [2, '']);
    t.deepEqual(
      wrong.stderr
        .trimEnd()
        .split('\n')
        .map((line) => line.replaceAll(bad, 'FILE').replaceAll(dirname(bad), 'FOLDER').slice(0, 60)),
      [
        'keyval-node: KV_USAGE: --port must be an integer from 0 to 65535, got',
        'keyval-node: KV_USAGE: KEYVAL_REPLICAS must be an integer from 1 to 7',
        'keyval-node: KV_USAGE: FILE:1:12: cluster must be 1 to 64 letters, digits',
        'keyval-node: KV_USAGE: FILE: secret-file: FOLDER/secret does not exist',
      ].map((line) => line.slice(0, 60)),
    );
  },
);

test.serial(
  '--print-config prints exactly the properties that the JSON Schema from --config-schema defines',
  async (t) => {
    const [printed, schema] = await Promise.all([
      node(t, ['--print-config', '--peers', '127.0.0.1'], { KEYVAL_REPLICAS: '1' }),
      node(t, ['--config-schema']),
    ]);
    t.deepEqual([printed.code, printed.stderr, schema.code, schema.stderr], [0, '', 0, '']);
    const document = JSON.parse(printed.stdout) as Record<string, unknown>;
    t.like(document, { peers: ['127.0.0.1'], replicas: 1, $from: { replicas: 'environment KEYVAL_REPLICAS' } });
    const { properties } = JSON.parse(schema.stdout) as { properties: object };
    t.deepEqual(Object.keys(properties).sort(), ['$schema', ...Object.keys(document)].sort());
  },
);

test.serial('a node can take all its options from a configuration file', async (t) => {
  const started = startKeyvalNode(t, ['--config', configFile(t, { port: 0, cluster: 'blue', partitions: 4 })]);
  t.like(await started.logged('started'), { cluster: 'blue', partitions: 4 });
});

test('a node with several invalid options reports the first and suggests --check-config', async (t) => {
  const config = configFile(t, { port: -1, replicas: 9, partitions: 3 });
  await t.throwsAsync(nodeCommandLine(['--config', config], {}), {
    instanceOf: KeyvalError,
    code: 'KV_USAGE',
    message: /^\S+:1:9: port must be .* \(and 2 more errors; --check-config lists them all\)$/,
  });
});

test.serial("`keyval --print-config` prints the client's configuration without needing a subcommand", async (t) => {
  const file = configFile(t, { timeout: '3s', output: 'json' });
  const args = ['--print-config', '--config', file, '--cluster', 'blue'];
  const { code, stdout, stderr } = await keyval(t, '127.0.0.1:20440', args);
  t.deepEqual([code, stderr], [0, '']);
  t.deepEqual(JSON.parse(stdout), {
    endpoints: ['127.0.0.1:20440'],
    cluster: 'blue',
    'secret-file': null,
    'direct-routing': null,
    user: null,
    'password-file': null,
    timeout: 3000,
    'tls-ca': null,
    'tls-cert': null,
    'tls-key': null,
    output: 'json',
    $from: {
      endpoints: 'environment KEYVAL_ENDPOINTS',
      cluster: 'flag --cluster',
      'secret-file': 'default',
      'direct-routing': 'default',
      user: 'default',
      'password-file': 'default',
      timeout: `file ${file}`,
      'tls-ca': 'default',
      'tls-cert': 'default',
      'tls-key': 'default',
      output: `file ${file}`,
    },
  });
});

test("keyval's flags override environment variables, which override the configuration file", async (t) => {
  const config = configFile(t, {
    endpoints: ['a', 'b'],
    cluster: 'file',
    'secret-file': 'secret',
    timeout: '2s',
    output: 'json',
  });
  const raw = { _: ['get'], config, endpoints: 'c' };
  const { values } = await clientConfiguration(raw, { KEYVAL_CLUSTER: 'variable', KEYVAL_ENDPOINTS: 'd' });
  t.deepEqual(values.list('endpoints'), ['c']);
  t.is(values.text('cluster'), 'variable');
  t.is(values.text('secret-file'), config.replace('node.json', 'secret'));
  t.is(values.durationMs('timeout'), 2000);
  t.is(formatOf(values), 'json');
  t.true(values.isGiven('endpoints'));
  t.false(values.isGiven('output'), 'a format from the file must not conflict with get --raw');
  const alone = await clientConfiguration({ _: [], config }, {});
  t.deepEqual(alone.values.list('endpoints'), ['a', 'b']);
});

test('keyval passes a secret in a URL to the client unchanged and never prints it', async (t) => {
  const url = 'keyval://:sword,fish@a,b:1';
  const config = configFile(t, { endpoints: [url] });
  for (const [raw, environment] of [
    [{ _: [], endpoints: url }, {}],
    [{ _: [] }, { KEYVAL_ENDPOINTS: url }],
    [{ _: [], config }, {}],
  ] as const) {
    const { values, printed } = await clientConfiguration(raw, environment);
    t.is(values.list('endpoints')?.join(','), url);
    t.regex(printed, /keyval:\/\/a/);
    t.notRegex(printed, /\bsword|fish/);
  }
  const wrong = clientConfiguration({ _: [], timeout: url }, {});
  t.notRegex((await t.throwsAsync(wrong, { code: 'KV_USAGE' }))?.message ?? '', /sword|fish/);
});

test('the keyval CLI takes its configuration file from KEYVAL_CLIENT_CONFIG, not KEYVAL_CONFIG', async (t) => {
  const nodes = configFile(t, { peers: ['a'], replicas: 1 });
  const { values } = await clientConfiguration({ _: [] }, { KEYVAL_CONFIG: nodes });
  t.is(values.text('cluster'), undefined, 'the client ignores the configuration file of the nodes');
  const wrong = configFile(t, { endpoint: 'a', timeout: 0, output: 'xml' });
  const message = [
    `${wrong}:1:13: unknown option "endpoint"; did you mean "endpoints"?`,
    `${wrong}:1:27: timeout must be a duration of at least 1 ms (such as 250ms, 1.5s, 10m or 1h), got 0`,
    `${wrong}:1:38: output must be one of table, json, ndjson, got "xml"`,
  ].join('; ');
  await t.throwsAsync(clientConfiguration({ _: [] }, { KEYVAL_CLIENT_CONFIG: wrong }), {
    instanceOf: KeyvalError,
    code: 'KV_USAGE',
    message,
  });
});
