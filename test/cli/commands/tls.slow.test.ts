/** Tests `keyval tls`, and both programs with the certificates that it creates. */
import { X509Certificate } from 'node:crypto';
import { chmodSync, mkdtempSync, readdirSync, readFileSync, rmSync, statSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import test, { type ExecutionContext } from 'ava';
import { tls } from '../../../src/cli/commands/tls.ts';
import { nodeConfiguration } from '../../../src/cli/node/node-configuration.ts';
import { Values } from '../../../src/cli/shared/values.ts';
import { keyval, servingNode } from '../../helpers/processes.ts';

function emptyFolder(t: ExecutionContext): string {
  const folder = mkdtempSync(join(tmpdir(), 'keyval-tls-'));
  t.teardown(() => rmSync(folder, { recursive: true }));
  return folder;
}

function run(action: string, folder: string, options: object): Promise<unknown> {
  return tls.run({
    operands: [action, folder],
    command: [],
    values: new Values({ _: [], ...options }),
    format: 'table',
  });
}

test('tls init and tls issue create certificates that let a client connect to a node', async (t) => {
  const folder = join(emptyFolder(t), 'certs');
  const file = (name: string): string => join(folder, name);
  const fine = { code: 0, stderr: '' };
  t.like(
    await keyval(t, '', ['tls', 'init', folder, '--nodes', 'db1:7000', '--also', '*.kv.test'], { env: { PATH: '' } }),
    fine,
  );
  await t.throwsAsync(run('init', folder, { nodes: 'db1' }), { message: /ca\.pem already exists/ });
  t.like(await keyval(t, '', ['tls', 'issue', folder, '--clients', 'alice']), fine);
  t.is(readdirSync(folder).length, 6);
  for (const name of ['ca', 'node-db1', 'client-alice']) t.is(statSync(file(`${name}.key`)).mode & 0o777, 0o600);
  t.is(new X509Certificate(readFileSync(file('node-db1.pem'))).checkHost('a.kv.test'), '*.kv.test');
  const pair = (name: string): string[] => ['--tls-cert', file(`${name}.pem`), '--tls-key', file(`${name}.key`)];
  const { address } = await servingNode(t, [...pair('node-db1'), '--tls-ca', file('ca.pem')]);
  const env = { KEYVAL_TLS_CA: file('ca.pem') };
  t.regex((await keyval(t, address, ['connections', ...pair('client-alice')], { env })).stdout, /TLS\n.*yes\n/);
  const careless = await keyval(t, `keyvals://${address}`, ['ping'], { env: { NODE_TLS_REJECT_UNAUTHORIZED: '0' } });
  t.regex(careless.stderr, /keyval: KV_TLS: .* not signed by an authority in --tls-ca/);
  const raw = { _: [], 'tls-cert': file('node-db1.pem'), 'tls-key': file('ca.key') };
  t.regex((await nodeConfiguration(raw, {}, { tryAddress: false })).problems.join(), /is not the key of/);
});

test('`tls issue` warns if a renewed certificate omits a host of the old one or would outlive the CA', async (t) => {
  const folder = emptyFolder(t);
  const key = join(folder, 'node-a.key');
  const make = (action: string, ...args: string[]) => keyval(t, '', ['tls', action, folder, '--nodes', 'a', ...args]);
  await make('init', '--also', 'lb,10.0.0.9');
  chmodSync(key, 0o640);
  const { stderr } = await make('issue', '--also', 'other', '--days', '3650');
  t.regex(stderr, /no longer covers lb,10\.0\.0\.9;.*\n.*the certificate authority expires on \d{4}-/);
  t.is(statSync(key).mode & 0o777, 0o640);
  t.like(await make('issue'), { code: 0, stderr: '' });
});

test('`tls issue` copies the host names of the old certificate into the renewed one by default', async (t) => {
  const folder = emptyFolder(t);
  const hosts = (): unknown => new X509Certificate(readFileSync(join(folder, 'node-a.pem'))).subjectAltName;
  await keyval(t, '', ['tls', 'init', folder, '--nodes', 'a', '--also', '*.kv.test,10.0.0.9,[fd00::9]']);
  const before = hosts();
  t.regex(`${before}`, /\*\.kv\.test.*10\.0\.0\.9.*FD00/);
  t.like(await keyval(t, '', ['tls', 'issue', folder, '--nodes', 'a']), { code: 0, stderr: '' });
  t.is(hosts(), before);
});

test('tls rejects invalid arguments with KV_USAGE and creates no files', async (t) => {
  const folder = emptyFolder(t);
  const mistakes = [
    ['make', { nodes: 'a' }, /unknown action/],
    ['init', {}, /--nodes HOSTS/],
    ['init', { nodes: 'a\nb=c' }, /is not a valid host/],
    ['init', { nodes: '*.keyval' }, /^--nodes: no TLS client matches '\*\.keyval'/],
    ['init', { nodes: 'a', also: '*.10.0.0.1' }, /^--also: no TLS client matches/],
    ['init', { nodes: '*.my_app.test' }, /no TLS client matches/],
    ['init', { clients: '../a' }, /--clients: a name must be/],
    ['init', { nodes: 'a', days: '0' }, /--days/],
    ['issue', { nodes: 'a' }, /ca\.pem does not exist/],
  ] as const;
  for (const [action, options, message] of mistakes)
    await t.throwsAsync(run(action, folder, options), { code: 'KV_USAGE', message });
  t.deepEqual(readdirSync(folder), []);
});
