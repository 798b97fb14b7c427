/** Checks `/metrics` of a real node, and validates it and the alert rules with promtool. */
import { spawnSync } from 'node:child_process';
import { X509Certificate } from 'node:crypto';
import { readFileSync, writeFileSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { setTimeout } from 'node:timers/promises';
import test, { type ExecutionContext } from 'ava';
import type { RunningNode } from '../../../src/index.ts';
import { Certificates } from '../../../tools/certificates.ts';
import { until } from '../../../tools/until.ts';
import { connect } from '../../helpers/connect.ts';
import { putFailedSchedule } from '../../helpers/failed-schedule-keys.ts';
import { needs } from '../../helpers/needs.ts';
import { readyNode } from '../../helpers/node.ts';
import { folderFor } from '../../helpers/notes.ts';

const ALERTS = 'examples/keyval-alerts.yml';
const INCIDENTS = 'docs/operations/incidents.md';
/** `keyval backup` writes these metrics, so nodes do not serve them. */
const BACKUP_METRIC = 'keyval_backup_last_success_timestamp_seconds';
const BACKUP_KEYS_METRIC = 'keyval_backup_keys';

async function scrape({ address }: RunningNode) {
  const text = await (await fetch(`http://${address}/metrics`)).text();
  const lines = text.split('\n').filter((line) => /^\w/.test(line));
  return { text, series: Object.fromEntries(lines.map((line) => [line.split(' ')[0], Number(line.split(' ')[1])])) };
}

test('metrics count requests, errors, keys and locks, and the set of series stays constant', async (t) => {
  const node = await readyNode(t);
  const before = await scrape(node);
  await using kv = await connect(node.address);
  await Promise.all(['a', 'b', 'c'].map((key) => kv.put(`private-${key}`, 'text')));
  await kv.get('private-a');
  await t.throwsAsync(kv.incr('private-a'), { code: 'KV_NOT_INTEGER' });
  const lock = await kv.lock('private-lock');
  await kv.tryLock('private-lock');
  const next = kv.lock('private-lock');
  while (node.status().waiters === 0) await setTimeout(10);
  const { text, series } = await scrape(node);
  t.like(series, {
    'keyval_requests_total{kind="read"}': 1,
    'keyval_requests_total{kind="write"}': 4,
    'keyval_request_duration_seconds_bucket{kind="write",le="+Inf"}': 4,
    'keyval_request_duration_seconds_count{kind="lock"}': 3,
    'keyval_request_errors_total{code="KV_LOCK_BUSY"}': 1,
    'keyval_request_errors_total{code="other"}': 1,
    'keyval_cluster_partitions{state="ok"}': 32,
    keyval_keys: 3,
    keyval_locks_held: 1,
    keyval_lock_waiters: 1,
    keyval_is_commander: 1,
    keyval_tls_certificate_expiry_timestamp_seconds: 0,
    keyval_tls_ca_expiry_timestamp_seconds: 0,
    keyval_state_directory_missing: 0,
  });
  t.true(series['keyval_request_duration_seconds_sum{kind="write"}'] > 0);
  t.deepEqual(Object.keys(series), Object.keys(before.series));
  t.false(text.includes('private'));
  await lock.release();
  await next;
});

test('metrics count transactions, watches and ephemeral keys', async (t) => {
  const node = await readyNode(t);
  await using kv = await connect(node.address);
  await using watch = kv.watch({ prefix: '{p}' });
  const updates = watch[Symbol.asyncIterator]();
  while ((await updates.next()).value?.type !== 'synced');
  await kv.register('service', 'up');
  await t.throwsAsync(kv.atomic([{ check: '{p}a', exists: true }, { delete: '{p}a' }]), { code: 'KV_CONFLICT' });
  await kv.atomic([{ incr: '{p}a' }, { incr: '{p}b' }]);
  await updates.next();
  const waiting = updates.next();
  while ((await scrape(node)).series.keyval_watch_polls === 0) await setTimeout(10);
  const { series } = await scrape(node);
  t.like(series, {
    'keyval_transactions_total{outcome="committed"}': 2,
    'keyval_transactions_total{outcome="rejected"}': 1,
    'keyval_cross_tag_requests_total{kind="transaction"}': 0,
    'keyval_watch_resets_total{reason="lagged"}': 0,
    keyval_watch_batches_total: 1,
    keyval_watch_feeds: 1,
    keyval_ephemeral_keys: 1,
  });
  const bufferBytes = series.keyval_watch_buffer_bytes;
  t.true(bufferBytes > 0);
  t.like(node.status(), { keys: 3, ephemeralKeys: 1, watches: { polls: 1, feeds: 1, bufferBytes } });
  await watch.close();
  await waiting;
});

test('metrics report the expiry time of the TLS certificate', async (t) => {
  using certificates = new Certificates();
  const { series } = await scrape(await readyNode(t, { ...certificates.options, tls: 'allow' }));
  const { validToDate } = new X509Certificate(readFileSync(certificates.options.tlsCert));
  t.is(series.keyval_tls_certificate_expiry_timestamp_seconds, validToDate.getTime() / 1000);
});

test('the alert rules and the manual mention only metrics that exist', async (t) => {
  const node = await readyNode(t);
  await using kv = await connect(node.address);
  await kv.admin().setPolicy('', { quotaBytes: 2 ** 20 });
  const { text } = await scrape(node);
  const names = [ALERTS, 'docs/operations/metrics.md'].flatMap(
    (file) => readFileSync(file, 'utf8').match(/\bkeyval_\w+/g) ?? [],
  );
  for (const name of names.filter((one) => one !== BACKUP_METRIC && one !== BACKUP_KEYS_METRIC))
    t.regex(text, new RegExp(`\\b${name}\\b`));
});

needs('promtool')('promtool accepts the metrics and the alert rules', async (t) => {
  const node = await readyNode(t);
  await using kv = await connect(node.address);
  await putFailedSchedule(kv, 'a"\\\n\x1b');
  await until(async () => (await scrape(node)).series.keyval_schedules_failed === 1);
  const { text: input } = await scrape(node);
  for (const args of [['metrics'], ['rules', ALERTS]]) {
    const { status, stderr, error } = spawnSync('promtool', ['check', ...args], { encoding: 'utf8', input });
    t.is(status, 0, stderr || error?.message);
  }
});

needs('promtool')('the alert for a stuck lock names it across a failover, and ignores a brief blockage', (t) => {
  const series = (instance: string, key: string, values: string) => ({
    series: `keyval_lock_stuck_seconds{job="keyval",instance="${instance}",key="${key}"}`,
    values,
  });
  const summary = 'The lock report has been held for 7m 0s and may be stuck. keyval status names its key and holder.';
  const alert = {
    exp_labels: { job: 'keyval', key: 'report', severity: 'warning' },
    exp_annotations: { summary, runbook_url: `${INCIDENTS}#locks-are-stuck-or-keep-expiring` },
  };
  const run = {
    interval: '1m',
    input_series: [
      series('a', 'report', '60+60x2'),
      series('b', 'report', '_x4 300+60x2'),
      series('a', 'brief', '_x5 900'),
    ],
    alert_rule_test: [{ eval_time: '6m', alertname: 'KeyvalLockStuck', exp_alerts: [alert] }],
  };
  testRules(t, run);
});

needs('promtool')(
  'the alerts for schedules bridge a failover, ignore a brief delay, and report a missing check',
  (t) => {
    const state = (instance: string, name: string, schedule: string, values: string) => ({
      series: `keyval_schedule_state{job="keyval",instance="${instance}",state="${name}",schedule="${schedule}"}`,
      values,
    });
    const firing = (time: string, ...alerts: string[]) => ({
      expr: 'count by (alertname, schedule) (ALERTS{alertstate="firing"})',
      eval_time: time,
      exp_samples: alerts.map((labels) => ({ labels: `{${labels}}`, value: 1 })),
    });
    const failed = 'alertname="KeyvalScheduleFailed",schedule="billing"';
    testRules(t, {
      interval: '1m',
      input_series: [
        state('a', 'failed', 'billing', '1x2 stale'),
        state('b', 'failed', 'billing', '_x4 1x2 stale'),
        state('a', 'overdue', 'digest', '1x2 stale'),
        state('b', 'overdue', 'digest', '_x4 1x2 stale'),
        state('a', 'overdue', 'brief', '1 1 stale'),
        state('b', 'paused', 'cleanup', '_x4 1x1500'),
        { series: 'keyval_is_commander{job="keyval",instance="b"}', values: '1x1500' },
        { series: 'keyval_schedules_checked{job="keyval",instance="a"}', values: '1x2 0x40' },
        { series: 'keyval_schedules_checked{job="keyval",instance="b"}', values: '0x3 1x16 0x20' },
      ],
      promql_expr_test: [
        firing('3m', failed),
        firing('5m', failed, 'alertname="KeyvalScheduleOverdue",schedule="digest"'),
        firing('20m'),
        firing('35m', 'alertname="KeyvalSchedulesUnchecked"'),
        firing('1445m', 'alertname="KeyvalSchedulePaused",schedule="cleanup"'),
      ],
    });
  },
);

const DAY = 86_400;
/**
 * Each case has a sample for each minute, and the hours at which the alert is quiet, fires and has cleared. The expiry
 * times come without the gauges `…_expires_soon`, as from a node of release 0.4.0.
 */
const ALERT_CASES = [
  ['KeyvalClusterDown', 'keyval_is_commander', '1x120 stale', [1, 2], 25, 27],
  ['KeyvalNotScraped', 'keyval_is_commander', '1x120 _x1560 1x180', [1, 25], 27, 29],
  [
    'KeyvalCertificateExpires',
    'keyval_tls_certificate_expiry_timestamp_seconds',
    `0x120 ${14.25 * DAY}x360 ${365 * DAY}x180`,
    [1, 5],
    7,
    10,
  ],
  ['KeyvalBackupEmpty', BACKUP_KEYS_METRIC, '0x120 5x120 0x120 5x120', [1, 3], 5, 7],
  [
    'KeyvalCaExpires',
    'keyval_tls_ca_expiry_timestamp_seconds',
    `0x120 ${30.25 * DAY}x360 ${365 * DAY}x180`,
    [1, 5],
    7,
    10,
  ],
  ['KeyvalStateDirectoryMissing', 'keyval_state_directory_missing', '0x120 1x120 0x180', [1], 3, 6],
  ['KeyvalRedisRejections', 'keyval_redis_rejections_total', '0x150 1x240', [2], 3, 4],
  ['KeyvalQuotaRejectsWrites', 'keyval_quota_rejected_writes_total', '0x150 1+1x60 61x120', [2], 3, 4],
  ['KeyvalRedisCollectionNearlyFull', 'keyval_redis_collection_size_ratio', '_x120 0.8x120 stale', [1], 3, 5],
  ['KeyvalBackupStale', BACKUP_METRIC, `0x1680 ${DAY}x180`, [25], 27, 30],
  ['KeyvalBackupMissing', BACKUP_METRIC, `_x1680 ${DAY}x180`, [25], 27, 30],
] as const;

for (const [alert, metric, values, quiet, fires, clears] of ALERT_CASES)
  needs('promtool')(`the alert ${alert} fires and clears`, (t) => {
    const at = (hour: number, count: number) => ({
      expr: `count(ALERTS{alertname="${alert}",alertstate="firing"}) or vector(0)`,
      eval_time: `${hour}h`,
      exp_samples: [{ labels: '{}', value: count }],
    });
    testRules(t, {
      interval: '1m',
      input_series: [{ series: `${metric}{instance="a"}`, values }],
      promql_expr_test: [...quiet.map((hour) => at(hour, 0)), at(fires, 1), at(clears, 0)],
    });
  });

needs('promtool')('a backup job that changes its labels is not missing, unlike one that stops reporting', (t) => {
  const at = (hour: number, count: number) => ({
    expr: 'count(ALERTS{alertname="KeyvalBackupMissing",alertstate="firing"}) or vector(0)',
    eval_time: `${hour}h`,
    exp_samples: [{ labels: '{}', value: count }],
  });
  testRules(t, {
    interval: '1m',
    input_series: [
      { series: BACKUP_METRIC, values: '0x119 stale' },
      { series: `${BACKUP_METRIC}{metrics_file="upgraded"}`, values: '_x120 0x3600' },
      { series: `${BACKUP_METRIC}{metrics_file="stopped"}`, values: '0x1800 stale' },
    ],
    promql_expr_test: [at(29, 0), at(55, 0), at(57, 1)],
  });
});

test('every alert links to a section of the page of incidents', (t) => {
  const headings = readFileSync(INCIDENTS, 'utf8').match(/(?<=^## ).*/gm) ?? [];
  const links = headings.map((heading) => `${INCIDENTS}#${heading.toLowerCase().replaceAll(' ', '-')}`);
  for (const rule of readFileSync(ALERTS, 'utf8').split('- alert: ').slice(1))
    t.true(links.includes(rule.match(/runbook_url: (\S+)/)?.[1] ?? ''), rule);
});

function testRules(t: ExecutionContext, run: object): void {
  const file = join(folderFor(t), 'test.yml');
  writeFileSync(file, JSON.stringify({ rule_files: [resolve(ALERTS)], tests: [run] }));
  const { status, stdout, stderr } = spawnSync('promtool', ['test', 'rules', file], { encoding: 'utf8' });
  t.is(status, 0, stdout + stderr);
}
