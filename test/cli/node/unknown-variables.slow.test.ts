/** The warnings of `keyval-node` about `KEYVAL_*` variables that nothing reads. */
import { globSync } from 'node:fs';
import test from 'ava';
import { findUnknownVariables, UNKNOWN_VARIABLE } from '../../../src/cli/node/unknown-variables.ts';
import { readText } from '../../helpers/manual.ts';
import { startKeyvalNode } from '../../helpers/processes.ts';

test('an unknown variable is reported with the nearest valid name, if there is one', (t) => {
  const environment = {
    KEYVAL_MAX_MEMROY: '1G',
    KEYVAL_ENDPOINT: 'a',
    KEYVAL_PORT: '7000',
    KEYVAL_CLUSTER_NAME: 'blue',
    KEYVAL_XYZ: '1',
    keyval_max_memory: '1G',
    KEYVAL_EMPTY: '',
    OTHER: '1',
  };
  t.deepEqual(findUnknownVariables(environment), [
    { variable: 'KEYVAL_MAX_MEMROY', nearest: 'KEYVAL_MAX_MEMORY' },
    { variable: 'KEYVAL_ENDPOINT', nearest: 'KEYVAL_ENDPOINTS' },
    { variable: 'KEYVAL_PORT', nearest: 'KEYVAL_PORT_NUMBER' },
    { variable: 'KEYVAL_CLUSTER_NAME', nearest: null },
    { variable: 'KEYVAL_XYZ', nearest: null },
    { variable: 'keyval_max_memory', nearest: 'KEYVAL_MAX_MEMORY' },
  ]);
});

test('the variables that Kubernetes and Docker links inject are not reported', (t) => {
  const injected = {
    SERVICE_HOST: '10.0.0.1',
    SERVICE_PORT: '7000',
    SERVICE_PORT_HTTP_ALT: '7000',
    PORT: 'tcp://10.0.0.1:7000',
    PORT_7000_TCP: 'tcp://10.0.0.1:7000',
    PORT_7000_TCP_PORT: '7000',
    PORT_7000_UDP_ADDR: '10.0.0.1',
    NAME: '/app/keyval',
    ENV_KEYVAL_DATA: '/data',
  };
  for (const service of ['KEYVAL', 'KEYVAL_1', 'KEYVAL_HEADLESS_EU']) {
    const entries = Object.entries(injected).map(([name, value]) => [`${service}_${name}`, value]);
    t.deepEqual(findUnknownVariables(Object.fromEntries(entries)), []);
  }
});

test('no variable that the source, the tools or the examples name is reported', (t) => {
  const files = globSync(['{src,tools,examples}/**/*.{ts,js,mjs,yaml,service,default}'], {
    exclude: ['**/node_modules'],
  });
  const names = files.flatMap((file) => readText(file).match(/\bKEYVAL_[A-Z]\w*/g) ?? []);
  t.true(names.includes('KEYVAL_READY_SECONDS'));
  t.deepEqual(findUnknownVariables(Object.fromEntries(names.map((name) => [name, '1']))), []);
});

test('keyval-node warns about an unknown variable without its value, and keeps its exit code', async (t) => {
  const env = { KEYVAL_SECRETFILE: 'hunter2' };
  const warning = `keyval-node: warning: ${UNKNOWN_VARIABLE} (KEYVAL_SECRETFILE); did you mean KEYVAL_SECRET_FILE?\n`;
  for (const flag of ['--check-config', '--print-config'])
    t.like(await startKeyvalNode(t, [flag], { env }).ended, { code: 0, stderr: warning });
  const invalid = await startKeyvalNode(t, ['--port', 'x'], { env }).ended;
  t.is(invalid.code, 2);
  t.true(invalid.stderr.startsWith(warning));
  const node = startKeyvalNode(t, ['--port', '0', '--data', 'none'], { env });
  const fields = { level: 'warn', variable: 'KEYVAL_SECRETFILE', nearest: 'KEYVAL_SECRET_FILE' };
  t.like(await node.logged(UNKNOWN_VARIABLE), fields);
  await node.logged('serving');
  t.notRegex(node.stdout, /hunter2/);
});

test('a node does not report the secret of a standalone vine as an unknown variable', (t) => {
  t.deepEqual(findUnknownVariables({ KEYVAL_VINE_SECRET: 'secret' }), []);
});
