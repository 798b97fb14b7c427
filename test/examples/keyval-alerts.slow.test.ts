/** examples/keyval-alerts.yml: real incidents make its alerts fire in a real Prometheus, and their repair clears them. */
import { execFileSync } from 'node:child_process';
import { createPrivateKey, generateKeyPairSync, X509Certificate } from 'node:crypto';
import { readFileSync, renameSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout } from 'node:timers/promises';
import type { ExecutionContext } from 'ava';
import type { StatusDocument } from '../../src/documents/status-json.ts';
import type { RunningNode } from '../../src/index.ts';
import { type CertificateRequest, createCertificate, type Issuer } from '../../src/io/tls/x509.ts';
import { reservePort } from '../../tools/reserve-port.ts';
import { poll } from '../../tools/until.ts';
import { connect } from '../helpers/connect.ts';
import { needs } from '../helpers/needs.ts';
import { readyNode } from '../helpers/node.ts';
import { folderFor } from '../helpers/notes.ts';
import { fleeting, keyval, servingNode } from '../helpers/processes.ts';
import { fillQuota, MIB } from '../helpers/quotas.ts';
import { redisClient } from '../redis/support/clients.ts';
import { POLLING, Prometheus, startNodeExporter } from './support/prometheus.ts';

const test = needs('prometheus', 'node-exporter', 'openssl', 'git-history');
const TIMEOUT_MS = 300_000;
const HOUR_MS = 3_600_000;
const OUTAGES = 'Keyval(ClusterDown|NotScraped|NodeDown|NodeVanished)';

/** Adds the alerts that the rules of the newest release raise from the current metrics. */
function inBothReleases(alerts: readonly string[]): string[] {
  return alerts.flatMap((alert) => [alert, `Released${alert}`]);
}

test('a total outage of one of two clusters is critical, whether its targets fail or vanish', async (t) => {
  t.timeout(TIMEOUT_MS);
  const options = { port: await reservePort(), partitions: 1 };
  const [shop, other] = await Promise.all([readyNode(t, options), readyNode(t, { partitions: 1 })]);
  const both = { 'keyval-shop': [shop.address], keyval: [other.address] };
  const prometheus = await Prometheus.start(t, {});
  const expectAlerts = (...alerts: string[]): Promise<void> => prometheus.expectAlerts(OUTAGES, 'job', alerts);
  await expectAlerts('KeyvalNotScraped warning');
  prometheus.discover(both);
  await prometheus.untilTrue('count(keyval_is_commander) == 2');
  await expectAlerts();

  await shop.close();
  await expectAlerts('KeyvalClusterDown critical keyval-shop', 'KeyvalNodeDown warning keyval-shop');
  const restarted = await readyNode(t, options);
  await expectAlerts();

  prometheus.discover({ keyval: both.keyval });
  await restarted.close();
  await expectAlerts('KeyvalClusterDown critical keyval-shop');
  await readyNode(t, options);
  prometheus.discover(both);
  await expectAlerts();
});

test('one node that stops and vanishes from service discovery causes only a warning', async (t) => {
  t.timeout(TIMEOUT_MS);
  const peers = await Promise.all([0, 1, 2].map(async () => `127.0.0.1:${await reservePort()}`));
  const folder = folderFor(t);
  const start = (at: number, isNew: boolean): Promise<RunningNode> =>
    readyNode(t, { peers, listen: peers[at] as string, partitions: 1, data: join(folder, `${at}`), new: isNew });
  const [first] = await Promise.all([start(0, true), start(1, true), start(2, true)]);
  const prometheus = await Prometheus.start(t, { keyval: peers.slice(1) });
  await first.close();
  await prometheus.expectAlerts(OUTAGES, 'job', ['KeyvalNodeVanished warning keyval']);
  await start(0, false);
  await prometheus.expectAlerts(OUTAGES, 'job', []);
});

test('each backup job on a machine has its own alerts for empty, stopped and missing backups', async (t) => {
  t.timeout(TIMEOUT_MS);
  const [shop, locks] = await Promise.all([readyNode(t, { partitions: 1 }), readyNode(t, { partitions: 1 })]);
  const [metrics, backups] = [folderFor(t), folderFor(t)];
  const [shopFile, locksFile] = [join(metrics, 'shop.prom'), join(metrics, 'locks.prom')];
  const backUp = async ({ address }: RunningNode, file: string, hoursAgo = 0): Promise<void> => {
    const clock = `data:text/javascript,const { now } = Date; Date.now = () => now() - ${hoursAgo * HOUR_MS};`;
    const args = ['backup', '--metrics-file', file, join(backups, `${process.hrtime.bigint()}.kvb`)];
    t.like(await keyval(t, address, args, { nodeArgs: ['--import', clock] }), { code: 0, stderr: '' });
  };
  const prometheus = await Prometheus.start(t, { node: [await startNodeExporter(t, metrics)] });
  const expectAlerts = (...alerts: string[]): Promise<void> =>
    prometheus.expectAlerts('.*KeyvalBackup.*', 'metrics_file', inBothReleases(alerts));
  await expectAlerts('KeyvalBackupMissing warning');

  // The backups of the cluster `locks` are always empty, and the third file is from release 0.4.0.
  await using kv = await connect(shop.address);
  await kv.put('order', 'paid');
  await backUp(shop, shopFile);
  await backUp(locks, locksFile);
  const name = 'keyval_backup_last_success_timestamp_seconds';
  const head = `# HELP ${name} Unix time at which the last successful backup finished.\n# TYPE ${name} gauge`;
  writeFileSync(join(metrics, 'released.prom'), `${head}\n${name} ${Math.floor(Date.now() / 1000)}\n`);
  await prometheus.untilTrue(`count(${name} offset 2s) == 3`);
  await expectAlerts();

  await backUp(shop, shopFile, 27);
  await expectAlerts(`KeyvalBackupStale warning ${shopFile}`);
  await kv.delete('order');
  await backUp(shop, shopFile);
  await expectAlerts(`KeyvalBackupEmpty warning ${shopFile}`);
  await kv.put('order', 'restored');
  await backUp(shop, shopFile);
  await expectAlerts();

  renameSync(locksFile, `${locksFile}.moved`);
  await expectAlerts('KeyvalBackupMissing warning');
  renameSync(`${locksFile}.moved`, locksFile);
  await expectAlerts();
});

test('an alert names a nearly full Redis collection, and clears when that has shrunk', async (t) => {
  t.timeout(TIMEOUT_MS);
  const { address } = await readyNode(t, { partitions: 1 });
  const [prometheus, redis] = [await Prometheus.start(t, { keyval: [address] }), await redisClient(t, address)];
  const expectAlerts = (...alerts: string[]): Promise<void> => prometheus.expectAlerts('KeyvalRedis.*', 'key', alerts);
  await redis.call('RPUSH', 'pages', 'x'.repeat(700_000));
  await prometheus.untilTrue('keyval_redis_commands_total offset 2s > 0');
  await expectAlerts();
  await redis.call('RPUSH', 'pages', 'x'.repeat(100_000));
  await expectAlerts('KeyvalRedisCollectionNearlyFull warning pages');
  await redis.call('RPOP', 'pages');
  await expectAlerts();
});

test('a full quota raises its own alerts for any client, and none about the memory of a node', async (t) => {
  t.timeout(TIMEOUT_MS);
  const { address } = await readyNode(t, { partitions: 1 });
  const [prometheus, redis] = [await Prometheus.start(t, { keyval: [address] }), await redisClient(t, address)];
  const expectAlerts = (...alerts: string[]): Promise<void> =>
    prometheus.expectAlerts('.*Keyval.*(Quota|Memory|Redis|DoNotFit).*', 'prefix', inBothReleases(alerts));
  await using kv = await connect(address);
  for (const prefix of ['shop/', '']) await kv.admin().setPolicy(prefix, { quotaBytes: MIB });
  await fillQuota(kv, 'shop/', 84);
  await prometheus.untilTrue('count(keyval_quota_used_bytes offset 2s > 880000) == 1');
  await expectAlerts();
  await fillQuota(kv, 'shop/', 99);
  await fillQuota(kv, 'rest', 90);
  await expectAlerts('KeyvalQuotaNearlyFull warning', 'KeyvalQuotaNearlyFull warning shop/');
  await kv.deletePrefix('rest');

  const value = 'x'.repeat(20_000);
  let isWriting = true;
  const writes = (async (): Promise<void> => {
    while (isWriting) {
      await t.throwsAsync(kv.put('shop/native', value), { code: 'KV_OUT_OF_MEMORY' });
      t.regex(String(await redis.call('SET', 'shop/redis', value).catch(String)), /OOM .*quota/);
      const response = await fetch(`http://${address}/kv/shop/http`, { method: 'PUT', body: value });
      t.regex(`${response.status} ${await response.text()}`, /^429 .*quota/);
      await setTimeout(100);
    }
  })();
  await expectAlerts('KeyvalQuotaNearlyFull warning shop/', 'KeyvalQuotaRejectsWrites warning shop/');
  isWriting = false;
  await writes;
  await kv.admin().setPolicy('shop/', { quotaBytes: 2 * MIB });
  // The rejections stay in their alert's range for five minutes.
  await expectAlerts('KeyvalQuotaRejectsWrites warning shop/');
});

/** Issues a certificate that has `left` of its `days` left. */
function issue(
  role: CertificateRequest['role'],
  issuer: Issuer,
  [left, days]: readonly [number, number],
  privateKey = generateKeyPairSync('ec', { namedCurve: 'P-256' }).privateKey,
): Issuer {
  const { now } = Date;
  Date.now = () => now() - (days - left) * 24 * HOUR_MS;
  try {
    const request = { commonName: `the ${role}`, role, hosts: role === 'server' ? ['127.0.0.1'] : [], days };
    return { certificate: new X509Certificate(createCertificate(request, privateKey, issuer)), privateKey };
  } finally {
    Date.now = now;
  }
}

/** Creates a root with OpenSSL, because those of `keyval tls` cannot sign intermediates. */
function createRoot(t: ExecutionContext, days: number): Issuer {
  const key = join(folderFor(t), 'root.key');
  const request = 'req -x509 -newkey ed25519 -nodes -subj /CN=root'.split(' ');
  const text = execFileSync('openssl', [...request, '-days', `${days}`, '-keyout', key], { stdio: 'pipe' });
  return { certificate: new X509Certificate(text), privateKey: createPrivateKey(readFileSync(key)) };
}

const pemOf = (...all: Issuer[]): string => all.map(({ certificate }) => certificate).join('');
const keyOf = ({ privateKey }: Issuer): string => `${privateKey.export({ type: 'pkcs8', format: 'pem' })}`;

test('the alerts and the status agree about the certificates of nodes, CAs and clients', async (t) => {
  t.timeout(TIMEOUT_MS);
  const [root, oldRoot] = [createRoot(t, 3650), createRoot(t, 20)];
  const folder = folderFor(t);
  const [cert, key, ca] = [join(folder, 'cert'), join(folder, 'key'), join(folder, 'ca')];
  const issuing = issue('authority', root, [1000, 1000]);
  const healthy = issue('server', issuing, [90, 90]);
  writeFileSync(key, keyOf(healthy));
  writeFileSync(ca, pemOf(root, oldRoot, issuing));
  const serve = (authority: Issuer, validity: readonly [number, number]): void => {
    writeFileSync(`${cert}.new`, pemOf(issue('server', authority, validity, healthy.privateKey), authority));
    renameSync(`${cert}.new`, cert);
  };
  serve(issuing, [10, 90]);
  const flags = ['--tls', 'allow', '--tls-cert', cert, '--tls-key', key, '--tls-ca', ca, '--partitions', '1'];
  const { run, address } = await servingNode(t, [...fleeting, ...flags]);
  const prometheus = await Prometheus.start(t, { keyval: [address] });
  const read = async (path: string): Promise<string> => (await fetch(`http://${address}${path}`)).text();
  const readCodes = async (): Promise<string[]> =>
    (JSON.parse(await read('/status')) as StatusDocument).warnings
      .map(({ code }) => code)
      .filter((code) => code.endsWith('-expiring'));
  const expectWarnings = async (codes: string[], alerts: string[]): Promise<void> => {
    t.deepEqual(await poll(readCodes, (found) => `${found}` === `${codes}`, POLLING), codes);
    const firing = alerts.map((alert) => `${alert} warning keyval`);
    await prometheus.expectAlerts('.*Expires', 'job', inBothReleases(firing));
  };
  const connectWith = (client: Issuer, ...chain: Issuer[]) =>
    connect(address, { tls: { ca: pemOf(root), cert: pemOf(client, ...chain), key: keyOf(client) } });
  await expectWarnings(['certificate-expiring'], ['KeyvalCertificateExpires']);

  // The node serves an old copy of the intermediate, although it trusts the renewed one.
  serve(issue('authority', root, [2, 1000], issuing.privateKey), [90, 90]);
  await expectWarnings(['ca-expiring'], ['KeyvalCaExpires']);

  serve(issuing, [90, 90]);
  const expiring = await connectWith(issue('client', issuing, [2, 730]));
  t.teardown(() => expiring.destroy());
  await expectWarnings(['client-certificate-expiring'], ['KeyvalClientCertificateExpires']);
  t.like(await run.logged('TLS client certificate expires soon'), { subject: 'CN=the client', from: '127.0.0.1' });
  t.notRegex(`${await read('/status')}${await read('/metrics')}`, /CN=the client/);
  await expiring.close();
  await using _renewed = await connectWith(issue('client', issuing, [730, 730]));
  await expectWarnings([], []);

  // Healthy short-lived certificates raise no alert.
  const brief = issue('authority', root, [1, 2]);
  serve(brief, [0.3, 1]);
  await using _brief = await connectWith(issue('client', brief, [0.3, 1]), brief);
  for (const kind of ['certificate', 'ca'])
    await prometheus.untilTrue(`keyval_tls_${kind}_expiry_timestamp_seconds offset 3s - time() < 2 * 86400`);
  await expectWarnings([], []);

  // A healthy short-lived intermediate expires before its root, but must not hide the root's expiry.
  serve(issue('authority', oldRoot, [1, 2]), [0.3, 1]);
  await expectWarnings(['ca-expiring'], ['KeyvalCaExpires']);
});
