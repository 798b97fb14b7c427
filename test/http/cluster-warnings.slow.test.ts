/** Checks that a real node's problems reach `/status`, both status commands and the metrics, and that they clear. */
import { createPrivateKey, X509Certificate } from 'node:crypto';
import {
  appendFileSync,
  cpSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  renameSync,
  rmSync,
  writeFileSync,
} from 'node:fs';
import { join } from 'node:path';
import test, { type ExecutionContext } from 'ava';
import { bestView, statusText as clusterText } from '../../src/cli/cluster/status.ts';
import { statusText } from '../../src/cli/commands/status.ts';
import type { StatusDocument, WarningCode } from '../../src/documents/status-json.ts';
import type { RunningNode } from '../../src/index.ts';
import { createCertificate } from '../../src/io/tls/x509.ts';
import { Certificates } from '../../tools/certificates.ts';
import { until } from '../../tools/until.ts';
import { readyNode } from '../helpers/node.ts';
import { folderFor } from '../helpers/notes.ts';

const POLLING = { intervalMs: 250 };
const get = (node: RunningNode, path: string) => fetch(`http://${node.address}${path}`);
const warningsOf = async (node: RunningNode) =>
  ((await (await get(node, '/status')).json()) as StatusDocument).warnings;
const warns = async (node: RunningNode, code: WarningCode) => (await warningsOf(node)).some((one) => one.code === code);

async function metricOf(node: RunningNode, name: string): Promise<number> {
  return Number((await (await get(node, '/metrics')).text()).match(new RegExp(`^${name} (.*)`, 'm'))?.[1]);
}

async function expectWarning(t: ExecutionContext, node: RunningNode, code: WarningCode): Promise<void> {
  await until(() => warns(node, code), POLLING);
  await using client = await node.client({ timeoutMs: 60_000 });
  const [found, views] = await Promise.all([client.status(), client.admin().views()]);
  const shown = (await warningsOf(node)).filter((one) => one.code === code);
  for (const text of [statusText(found, bestView(views)), clusterText(views, found)])
    t.true(
      shown.some(({ message, action }) => text.replace(/\s+/g, ' ').includes(`${message} ${action}`)),
      text,
    );
  t.is((await get(node, '/readyz')).status, 200);
}

test('a CA with 29 days left causes a warning, which clears when the node reloads one with 31 days', async (t) => {
  using certificates = new Certificates();
  const { cert, key } = certificates.authority;
  const commonName = new X509Certificate(readFileSync(cert)).subject.slice('CN='.length);
  const renew = (days: number) =>
    createCertificate({ commonName, days, role: 'authority', hosts: [] }, createPrivateKey(readFileSync(key)), null);
  const expiryOf = (text: string) => new X509Certificate(text).validToDate.getTime() / 1000;
  const [expiring, renewed] = [renew(29), renew(31)];
  writeFileSync(cert, expiring);
  const node = await readyNode(t, { ...certificates.options, tls: 'allow' });
  await expectWarning(t, node, 'ca-expiring');
  t.is(await metricOf(node, 'keyval_tls_ca_expiry_timestamp_seconds'), expiryOf(expiring));
  appendFileSync(cert, renewed);
  await until(async () => !(await warns(node, 'ca-expiring')), POLLING);
  t.is(await metricOf(node, 'keyval_tls_ca_expiry_timestamp_seconds'), expiryOf(renewed));
});

/** A node fails if it cannot open its Raft log, so this waits until it has appended to the log. */
async function nodeWithOpenLog(t: ExecutionContext, data: string): Promise<RunningNode> {
  const node = await readyNode(t, { data, new: false });
  await using client = await node.client({ timeoutMs: 60_000 });
  await client.admin().changeSettings({ ttlDowntime: 'pause' });
  return node;
}

const REPLACEMENTS: Readonly<Record<string, (data: string, moved: string) => void>> = {
  'an empty one': (data) => mkdirSync(data),
  'a copy': (data, moved) => cpSync(moved, data, { recursive: true }),
  'a file': (data) => writeFileSync(data, ''),
};

for (const [replacement, replace] of Object.entries(REPLACEMENTS))
  test(`a state directory that is replaced by ${replacement} causes a warning until it is back`, async (t) => {
    const data = join(folderFor(t), 'data');
    const node = await nodeWithOpenLog(t, data);
    renameSync(data, `${data}.moved`);
    replace(data, `${data}.moved`);
    await expectWarning(t, node, 'state-directory-missing');
    rmSync(data, { recursive: true });
    renameSync(`${data}.moved`, data);
    await until(async () => !(await warns(node, 'state-directory-missing')), POLLING);
    t.is(await metricOf(node, 'keyval_state_directory_missing'), 0);
  });

for (const change of ['deleted', 'emptied'])
  test(`a state directory that is ${change} causes a warning`, async (t) => {
    const data = join(folderFor(t), 'data');
    const node = await nodeWithOpenLog(t, data);
    for (const name of change === 'deleted' ? [''] : readdirSync(data))
      rmSync(join(data, name), { recursive: true, force: true, maxRetries: 5 });
    await expectWarning(t, node, 'state-directory-missing');
    t.is(await metricOf(node, 'keyval_state_directory_missing'), 1);
  });
