/** Quotas in `GET /status`, `GET /usage` and `GET /metrics`. */
import { spawnSync } from 'node:child_process';
import test from 'ava';
import type { QuotaDocument } from '../../src/documents/quota-json.ts';
import type { StatusDocument } from '../../src/documents/status-json.ts';
import { connect } from '../helpers/connect.ts';
import { httpOf } from '../helpers/http.ts';
import { needs } from '../helpers/needs.ts';
import { readyNode } from '../helpers/node.ts';
import { fillQuota, KEY_COST, loginAs, MIB, nodeWithQuotas } from '../helpers/quotas.ts';

const prefixesOf = ({ quotas }: { quotas?: readonly QuotaDocument[] }) => quotas?.map(({ prefix }) => prefix);

test.serial('without quotas, neither the status, the usage nor the metrics mention them', async (t) => {
  const { address } = await readyNode(t, { partitions: 1 });
  for (const path of ['status', 'usage', 'metrics'])
    t.notRegex(await (await fetch(`http://${address}/${path}`)).text(), /"quotas"|keyval_quota/);
});

test.serial('GET /status has the quotas and warnings that the caller may read, and stays healthy', async (t) => {
  const { address, kv } = await nodeWithQuotas(t);
  await t.throwsAsync(kv.put('secret/large', 'x'.repeat(200_000)), { code: 'KV_OUT_OF_MEMORY' });
  const status = async (user: string): Promise<StatusDocument> =>
    (await httpOf(address)('GET /status', '', loginAs(user))).json;
  const all = await status('ops');
  const usedBytes = 90 * KEY_COST;
  t.deepEqual(all.quotas?.[1], {
    prefix: 'secret/',
    quotaBytes: MIB,
    node: address,
    usedBytes,
    unevictableBytes: usedBytes,
    evictedKeys: 0,
    rejectedWrites: 1,
    hasRecentRejection: true,
  });
  t.deepEqual(
    all.warnings.map(({ code }) => code),
    ['quota-nearly-full', 'no-store'],
  );
  t.is(all.health.level, 'healthy');
  t.deepEqual([prefixesOf(await status('shop')), prefixesOf(await status('guest'))], [['shop/'], undefined]);
  t.notRegex(JSON.stringify(await status('shop')), /secret\//);
});

test.serial('GET /usage has the quotas that apply to the counted keys and that the caller may read', async (t) => {
  const { address, kv } = await nodeWithQuotas(t);
  const listed = async (user: string, prefix: string) =>
    prefixesOf((await httpOf(address)(`GET /usage?prefix=${prefix}`, '', loginAs(user))).json);
  t.deepEqual(await listed('ops', ''), ['', 'secret/', 'shop/']);
  t.deepEqual(await listed('ops', 'sh'), ['', 'shop/']);
  t.deepEqual(await listed('ops', 'shop/1'), ['shop/']);
  t.deepEqual(await listed('shop', 'shop/'), ['shop/']);
  await kv.admin().setPolicy('shop/', { quotaBytes: 'off' });
  t.deepEqual([await listed('ops', 'shop/'), await listed('shop', 'shop/')], [[''], undefined]);
});

test.serial('the metrics name the prefixes that the scraper may see, and the fullest of the others', async (t) => {
  const { address, kv } = await nodeWithQuotas(t);
  for (const prefix of ['shop/', 'secret/']) await t.throwsAsync(kv.put(`${prefix}large`, 'x'.repeat(600_000)));
  const series = async (user: string, name: string) => {
    const text = await (await fetch(`http://${address}/metrics`, { headers: loginAs(user) })).text();
    t.regex(text, /^keyval_request_errors_total\{code="KV_OUT_OF_MEMORY"\} 0$/m);
    const lines = text.matchAll(new RegExp(`^keyval_quota_${name}\\{prefix="(.*)"\\} (\\d+)$`, 'gm'));
    return Object.fromEntries([...lines].map(([, prefix, value]) => [prefix, Number(value)]));
  };
  t.deepEqual(await series('scraper', 'used_bytes'), { '': 0, 'secret/': 90 * KEY_COST, 'shop/': 50 * KEY_COST });
  t.deepEqual(await series('shop', 'limit_bytes'), { '(other)': MIB, 'shop/': MIB });
  t.deepEqual(await series('guest', 'unevictable_bytes'), { '(other)': 90 * KEY_COST });
  t.deepEqual(await series('guest', 'rejected_writes_total'), { '(other)': 2 });
});

needs('promtool').serial('promtool accepts the metrics of prefixes with special characters', async (t) => {
  const { address } = await readyNode(t, { partitions: 1 });
  await using kv = await connect(address);
  for (const prefix of ['', 'a"\\\n\x1b\u2028', 'a"\\\\n', '(other)'])
    await kv.admin().setPolicy(prefix, { quotaBytes: MIB });
  await fillQuota(kv, 'a', 1);
  const input = await (await fetch(`http://${address}/metrics`)).text();
  t.is(new Set(input.match(/^keyval_quota_limit_bytes.*/gm)).size, 4);
  t.like(spawnSync('promtool', ['check', 'metrics'], { encoding: 'utf8', input }), { status: 0, stderr: '' });
});
