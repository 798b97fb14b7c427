/** The health that the dashboard, the status and the metrics report during planned changes and during real failures. */
import { join } from 'node:path';
import { DatabaseSync } from 'node:sqlite';
import { setTimeout } from 'node:timers/promises';
import { countPartitions, upNodes } from '../../src/client/admin/health.ts';
import type { StatusDocument } from '../../src/documents/status-json.ts';
import { HALF_BYTES } from '../../src/io/store/journal-format.ts';
import { until } from '../../tools/until.ts';
import { needs } from '../helpers/needs.ts';
import { servingCluster } from '../helpers/process-cluster.ts';
import { openPage, WAIT_MS } from './support/browser.ts';
import { PATIENT } from './support/cluster.ts';

const PORT = 24_634;
const KEYS = 500;

/** Collects every text that the health badge and the number of keys ever have. */
const RECORD_TEXTS = `{
  const read = (selector) => document.querySelector(selector)?.textContent;
  globalThis.shown = { levels: new Set(), keys: new Set() };
  new MutationObserver(() => {
    shown.levels.add(read('.health-summary .badge'));
    shown.keys.add(read('.figures > :nth-child(2) dd'));
  }).observe(document.body, { subtree: true, childList: true, characterData: true });
}`;

needs('chromium')(
  'adding and removing a node under load is never critical, but a broken store and a lost partition are',
  async (t) => {
    t.timeout(180_000);
    const nodes = await servingCluster(t, PORT, { hasState: true });
    await using kv = await nodes.connect(PATIENT);
    await kv.admin().changeSettings({ primaries: 'spread' });
    await Promise.all(Array.from({ length: KEYS }, (_, index) => kv.put(`key/${index}`, 'x'.repeat(1000))));
    const fetchText = async (address: string, path: string): Promise<string> =>
      (await fetch(`http://${address}/${path}`)).text();
    const [serving, added] = [nodes.node(0), `127.0.0.4:${PORT}`];
    const page = await openPage(t, `http://${serving.address}/ui/`, { failedRequests: /50[34]/ });
    const health = page.getByRole('region', { name: 'Health' });
    await health.getByText(`${KEYS}`, { exact: true }).waitFor();
    await page.evaluate(RECORD_TEXTS);

    let isChanging = true;
    const counts: Record<string, number> = {};
    /** A busy machine causes warnings about slow nodes, so these are only logged. */
    const degradations = new Set<string>();
    const problems: Record<string, number> = {};
    /** Repeats `check` until the changes have ended, and counts the problems that it returns. */
    const repeat = async (name: string, pauseMs: number, check: () => Promise<unknown[]>): Promise<void> => {
      for (; isChanging; await setTimeout(pauseMs)) {
        const found = (await check()).filter(Boolean).map((one) => `${name}: ${one}`);
        for (const problem of found) problems[problem] = (problems[problem] ?? 0) + 1;
        counts[name] = (counts[name] ?? 0) + 1;
      }
    };
    const loops = Promise.all([
      repeat('writes', 5, () => kv.put(`key/${(counts.writes ?? 0) % KEYS}`, 'y').then(() => [])),
      repeat('keyval status', 10, async () => {
        const found = await kv.status();
        return [
          countPartitions(found).serving !== countPartitions(found).total && 'not all partitions accept writes',
          ...upNodes(found).map(({ store }) => store?.failure),
          ...upNodes(found).map(({ obstacle }) => /^partition \d+: /.test(obstacle ?? '') && obstacle),
        ];
      }),
      ...nodes.endpoints.flatMap((address) => [
        // A node shares one survey for 500 ms, so only requests to all nodes sample more often than that.
        repeat('GET /status', 100, async () => {
          const { health, warnings } = JSON.parse(await fetchText(address, 'status')) as StatusDocument;
          if (health.level === 'degraded') degradations.add(warnings.map(({ code }) => code).join());
          return [health.level === 'critical' && `critical (${warnings.map(({ code }) => code)})`];
        }),
        repeat(
          'metrics',
          50,
          async () =>
            (await fetchText(address, 'metrics')).match(/^keyval_(store_failing|partitions_unwritable)(?= [^0])/gm) ??
            [],
        ),
      ]),
    ]);
    const untilSettled = (count: number): Promise<void> =>
      until(
        async () => {
          const up = upNodes(await kv.status());
          return up.length === count && up.every(({ partitions, placement }) => partitions.primary > 0 && !placement);
        },
        { goal: `the primaries are spread over ${count} nodes`, timeoutMs: 2 * WAIT_MS, intervalMs: 200 },
      );
    try {
      await untilSettled(3);
      nodes.add(added);
      await untilSettled(4);
      await health.getByText('4 of 4', { exact: true }).waitFor();
      await kv.admin().removeMember(added);
      await untilSettled(3);
      await health.getByText('3 of 3', { exact: true }).waitFor();
    } finally {
      isChanging = false;
      await loops;
    }
    const [levels, keys] = await page.evaluate<[string[], string[]]>('[[...shown.levels], [...shown.keys]]');
    t.log({ counts, levels, keys, degradations });
    t.deepEqual(problems, {});
    t.false(levels.includes('Critical'));
    t.deepEqual(
      keys.filter((text) => !text.startsWith('≥')),
      [`${KEYS}`],
    );

    const critical = (text: string): Promise<void> =>
      page.getByRole('listitem').filter({ hasText: 'Critical' }).getByText(text).first().waitFor();
    {
      using database = new DatabaseSync(join(serving.directory, 'keys.db'), { timeout: WAIT_MS });
      database.exec('BEGIN IMMEDIATE');
      // The value is too large for the journal, so it must be written to the locked tables.
      await kv.put('large', 'z'.repeat(HALF_BYTES));
      await critical(`${serving.address} cannot use its store`);
      await health.getByText('Critical').waitFor();
    }
    await health.getByText('Healthy').waitFor();

    await kv.admin().changeSettings({ replicas: 1 });
    await until(async () => (await kv.admin().partitions()).every(({ inSync }) => inSync.length === 1), {
      timeoutMs: WAIT_MS,
    });
    await nodes.node(2).kill();
    await critical('no primary');
    nodes.node(2).launch({ forget: true });
    await critical('lost all replicas');
    await health.getByText('Critical').waitFor();
  },
);
