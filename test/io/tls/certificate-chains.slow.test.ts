/** Certificate chains with intermediate authorities, which the `openssl` program creates. */
import { execFileSync } from 'node:child_process';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import test from 'ava';
import { checkRenewal, type NodeCertificate, nodeCertificate } from '../../../src/io/tls/node-certificate.ts';
import { connect } from '../../helpers/connect.ts';
import { needs } from '../../helpers/needs.ts';
import { readyNode } from '../../helpers/node.ts';
import { startKeyvalNode } from '../../helpers/processes.ts';

const withOpenssl = needs('openssl');
const folder = mkdtempSync(join(tmpdir(), 'keyval-chains-'));
test.after.always(() => rmSync(folder, { recursive: true }));

const CA = 'basicConstraints=critical,CA:TRUE';
const HOST = 'subjectAltName=IP:127.0.0.1';
const ADDRESS = '127.0.0.1:6234';
const IN_CLUSTER = { address: ADDRESS, members: [ADDRESS, '127.0.0.2:6234'] };
const ALONE = { address: ADDRESS, members: [ADDRESS] };

interface Pair {
  readonly cert: string;
  readonly key: string;
}

let count = 0;

function issue(name: string, issuer: Pair | null, extension: string, days = 2): Pair {
  count += 1;
  const [cert, key, extensions] = ['pem', 'key', 'ext'].map((type) => join(folder, `${count}.${type}`)) as [
    string,
    string,
    string,
  ];
  writeFileSync(extensions, extension);
  const newKey = ['-newkey', 'ec', '-pkeyopt', 'ec_paramgen_curve:P-256', '-nodes', '-keyout', key];
  const input = execFileSync('openssl', ['req', '-new', '-subj', `/CN=${name}`, ...newKey], { stdio: 'pipe' });
  const signer = issuer === null ? ['-signkey', key] : ['-CA', issuer.cert, '-CAkey', issuer.key];
  const rest = ['-set_serial', `${count}`, '-days', `${days}`, '-extfile', extensions, '-out', cert];
  execFileSync('openssl', ['x509', '-req', ...signer, ...rest], { input, stdio: 'pipe' });
  return { cert, key };
}

const read = (path: string): string => readFileSync(path, 'utf8');

function check(chain: readonly [Pair, ...Pair[]], ca: Pair | null, place = IN_CLUSTER): Promise<NodeCertificate> {
  const texts = [chain.map(({ cert }) => read(cert)).join(''), read(chain[0].key), ...(ca ? [read(ca.cert)] : [])];
  return nodeCertificate({ cert: 'chain.pem', key: 'key.pem', ca: ca?.cert, isRequired: true }, texts, place);
}

withOpenssl('a certificate chain is rejected if any certificate in it is invalid', async (t) => {
  const root = issue('root', null, CA);
  const under = (issuer: Pair): [Pair, Pair] => [issue('node', issuer, HOST), issuer];
  const good = issue('issuing', root, CA);
  const [leaf] = under(good);
  const last = issue('last', root, `${CA},pathlen:0`);
  t.is((await check([leaf, good], root)).rejectionReason, null);
  const broken: readonly (readonly [[Pair, ...Pair[]], RegExp])[] = [
    [[leaf], /intermediate certificate is missing or wrong/],
    [[leaf, issue('issuing', root, CA)], /intermediate certificate is missing or wrong/],
    [under(issue('expired', root, CA, 0)), /has expired/],
    [under(issue('no authority', root, 'basicConstraints=CA:FALSE')), /CA:TRUE|INVALID_CA/],
    [[...under(issue('too deep', last, CA)), last], /PATH_LENGTH_EXCEEDED/],
    [under(issue('constrained', root, `${CA}\nnameConstraints=permitted;IP:10.0.0.0/255.0.0.0`)), /is not valid/],
  ];
  for (const [chain, message] of broken) await t.throwsAsync(check(chain, root), { code: 'KV_USAGE', message });
});

withOpenssl(
  'a renewed certificate whose intermediate certificate does not match is rejected, even on a single node without --tls-ca',
  async (t) => {
    const root = issue('root', null, CA);
    const [first, second] = [issue('first', root, CA), issue('second', root, CA)];
    const current = await check([issue('node', first, HOST), first], null, ALONE);
    t.regex(`${current.rejectionReason}`, /is not signed by an authority in --tls-ca/);
    const leaf = issue('node', second, HOST);
    const [mixed, renewed] = [await check([leaf, first], null, ALONE), await check([leaf, second], null, ALONE)];
    t.throws(() => checkRenewal(current, mixed), { code: 'KV_USAGE', message: /intermediate certificate/ });
    t.notThrows(() => checkRenewal(current, renewed));
  },
);

withOpenssl('with an intermediate CA as --tls-ca, certificates from a sibling CA are rejected', async (t) => {
  const root = issue('root', null, CA);
  const [issuing, sibling] = [issue('issuing', root, CA), issue('sibling', root, CA)];
  const { cert, key } = issue('node', issuing, HOST);
  const users = join(folder, 'users.json');
  writeFileSync(users, JSON.stringify({ users: [{ name: 'alice', certificate: 'alice', read: [''] }] }));
  const node = await readyNode(t, {
    tlsCert: cert,
    tlsKey: key,
    tlsCa: issuing.cert,
    secret: 'for the nodes',
    users,
  });
  const logIn = (ca: Pair, own: Pair): ReturnType<typeof connect> =>
    connect(node.address, { tls: { caFile: ca.cert, certFile: own.cert, keyFile: own.key } });
  const alice = issue('alice', issuing, 'extendedKeyUsage=clientAuth');
  await using client = await logIn(issuing, alice);
  t.is(await client.get('absent'), null);
  await t.throwsAsync(logIn(sibling, alice), { code: 'KV_TLS', message: /node's certificate is not signed/ });
  const impostor = issue('alice', sibling, 'extendedKeyUsage=clientAuth');
  await t.throwsAsync(logIn(issuing, impostor), { code: 'KV_TLS', message: /client's certificate is not signed/ });
});

withOpenssl('with --use-openssl-ca, a node trusts the CA certificates of OpenSSL', async (t) => {
  const root = issue('root', null, CA);
  const { cert, key } = issue('node', root, HOST);
  const place = ['--peers', '127.0.0.1,127.0.0.2', '--listen', '127.0.0.1'];
  const args = ['--check-config', ...place, '--tls-cert', cert, '--tls-key', key];
  const exitCode = async (trusted: Pair): Promise<unknown> => {
    const env = { NODE_OPTIONS: '--use-openssl-ca', SSL_CERT_FILE: trusted.cert };
    return (await startKeyvalNode(t, args, { env }).ended).code;
  };
  t.deepEqual(await Promise.all([exitCode(root), exitCode(issue('other', null, CA))]), [0, 2]);
});
