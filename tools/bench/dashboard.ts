/**
 * `npm run bench -- dashboard`: fills three nodes with keys and locks, and measures the dashboard in Chromium: the load
 * time of each view, the CPU time that open dashboards cost the nodes, and the time until a killed node is shown.
 *
 * One lock in 20 has a waiter. A load starts with an empty cache and ends when the view's data is visible. CPU time is
 * that of the node that serves five dashboards, including its idle work. The manual's figures use `--seconds 12` and 32
 * partitions; the cost of the Cluster view grows with that number.
 */

import { setTimeout as delay } from 'node:timers/promises';
import { type Browser, chromium, type Page } from 'playwright-core';
import type { Client } from '../../src/client.ts';
import { startBuiltCluster } from '../cluster/cluster.ts';
import { currentMachine, digits, machineText, spreadOf, spreadText, table } from '../figures.ts';
import { inBatches } from '../load.ts';
import { decimal, integer, runTool, someOf, usage } from '../options.ts';
import { chromiumProgram } from '../test/requirements.ts';
import { cpuPercents } from './sampling.ts';

interface View {
  readonly route: string;
  /** A selector for a page element that appears only when the dashboard view has loaded its data. */
  readonly data: string;
}

const ROWS_PER_CHUNK = 10_000;
/** The benchmark queues a waiting request on every nth lock, where n is this number. */
const WAITER_EVERY = 20;
const TIMEOUT_MS = 60_000;

/** The pause before each page load. It lets the nodes' cached results expire, so that no load benefits from them. */
const PAUSE_MS = 1500;

const VIEWS = {
  cluster: { route: 'cluster', data: '[aria-label="Nodes"] tbody tr' },
  locks: { route: 'locks', data: '[aria-label="Held locks"] tbody tr' },
  'lock-search': { route: 'locks?search=b/1', data: '[aria-label="Held locks"] tbody tr' },
  graph: { route: 'locks/graph', data: '[aria-label="Waits"] tbody tr' },
  'key-folders': { route: 'keys', data: '[aria-label="Keys"] tbody tr' },
  'key-list': { route: 'keys?prefix=flat/&flat', data: '[aria-label="Keys"] tbody tr' },
  key: { route: 'keys/key?key=flat/0', data: '[aria-label="Stored value"]' },
  'hot-keys': { route: 'keys/hot', data: 'main .card .live' },
} as const satisfies Record<string, View>;
const MIX: readonly View[] = [VIEWS.cluster, VIEWS.locks, VIEWS.graph, VIEWS['key-folders'], VIEWS.key];
const KILLED = '[aria-label="Nodes"] .badge.danger';

await runTool(
  {
    name: 'bench -- dashboard',
    about: "Measures the dashboard's load times, its CPU cost for the nodes, and how soon it shows a killed node.",
    options: {
      keys: integer('number of keys', 1_000_000, 100),
      locks: integer(`number of held locks, of which one in ${WAITER_EVERY} has a waiter`, 10_000, 2),
      views: someOf('the views to measure', Object.keys(VIEWS) as (keyof typeof VIEWS)[]),
      rounds: integer('number of loads of each view', 3),
      seconds: decimal('duration of each CPU measurement', 15),
      port: integer('the first port to try', 26_940, 1, 65_000),
    },
  },
  async ({ keys, locks, views, rounds, seconds, port }) => {
    const executablePath = chromiumProgram();
    if (executablePath === undefined) throw usage('this benchmark needs Chromium; install the package chromium');
    print(
      `${machineText(currentMachine())}\n${keys.toLocaleString('en')} keys and ${locks.toLocaleString('en')} locks on three nodes.`,
    );
    await using cluster = await startBuiltCluster({ port });
    const options = { timeoutMs: TIMEOUT_MS };
    await using holder = await cluster.connect({ ...options, name: 'holder' });
    await using waiter = await cluster.connect({ ...options, name: 'waiter' });
    await loadKeys(holder, keys);
    await takeLocks(holder, waiter, locks);
    await using browser = await chromium.launch({ executablePath, args: ['--disable-gpu'] });
    const dashboard = { browser, url: `http://${cluster.endpoints[0]}/ui/` };

    const loadRows: string[][] = [];
    for (const name of views)
      loadRows.push([name, await cluster.whileServing(loadTimes(dashboard, VIEWS[name], rounds))]);
    print(table(['view', 'cold load, ms'], loadRows));

    const cpuRows: string[][] = [];
    const mixes = new Map<string, readonly View[]>([
      ['none', []],
      ['five different views', MIX],
      ...views.map((name) => [`five of ${name}`, MIX.map(() => VIEWS[name])] as const),
    ]);
    for (const [name, mix] of mixes) {
      const pages: Page[] = [];
      for (const view of mix) pages.push((await open(dashboard, view)).page);
      cpuRows.push([
        name,
        ...(await cluster.whileServing(cpuPercents(holder, cluster.endpoints, seconds))).map(digits),
      ]);
      for (const page of pages) await page.close();
    }
    print(table(['open dashboards', 'serving node, % of a core', 'second node', 'third node'], cpuRows));

    const { page } = await open(dashboard, VIEWS.cluster);
    const killedAtMs = performance.now();
    process.kill(cluster.nodes.at(-1)?.pid as number, 'SIGKILL');
    await untilVisible(page, KILLED);
    print(`A killed node is shown after ${digits(performance.now() - killedAtMs)} ms.`);
    return 0;
  },
);

interface Dashboard {
  readonly browser: Browser;
  readonly url: string;
}

function print(text: string): void {
  process.stdout.write(`${text}\n\n`);
}

/** Stores half of the keys under the single prefix `flat/`, and spreads the others over 100 prefixes. */
async function loadKeys(client: Client, count: number): Promise<void> {
  for (let first = 0; first < count; first += ROWS_PER_CHUNK) {
    const rows = Array.from({ length: Math.min(ROWS_PER_CHUNK, count - first) }, (_, offset) => {
      const index = first + offset;
      const key = index % 2 === 0 ? `flat/${index}` : `app-${(index >> 1) % 100}/${index}`;
      return `${JSON.stringify({ key, value: `value of ${index}` })}\n`;
    });
    const { failures } = await client.load(rows.join(''));
    if (failures.length > 0) throw new Error(`${failures.length} keys were not stored: ${JSON.stringify(failures[0])}`);
  }
}

/**
 * Acquires `count` locks with `holder`, and makes `waiter` queue for some of them. The locks stay held, and the
 * requests queued, until the clients close.
 */
async function takeLocks(holder: Client, waiter: Client, count: number): Promise<void> {
  await inBatches(count, 500, (index) => holder.lock(`job/${index}`));
  for (let index = 0; index < count; index += WAITER_EVERY) waiter.lock(`job/${index}`).catch(() => undefined);
}

/** Opens a view in a new browser context, whose cache is empty. Also returns the time until its data was visible. */
async function open({ browser, url }: Dashboard, view: View): Promise<{ page: Page; loadMs: number }> {
  const page = await browser.newPage({ viewport: { width: 1280, height: 800 } });
  const startMs = performance.now();
  await page.goto(`${url}#/${view.route}`, { waitUntil: 'commit' });
  await untilVisible(page, view.data);
  return { page, loadMs: performance.now() - startMs };
}

/** Polls on every animation frame, because Playwright's own retries would add up to 500 ms to the measurement. */
async function untilVisible(page: Page, selector: string): Promise<void> {
  await page.evaluate(`new Promise((resolve, reject) => {
    const selector = ${JSON.stringify(selector)};
    setTimeout(() => reject(new Error(location.hash + ' does not show ' + selector)), ${TIMEOUT_MS});
    const check = () => (document.querySelector(selector)?.checkVisibility() ? resolve() : requestAnimationFrame(check));
    check();
  })`);
}

async function loadTimes(dashboard: Dashboard, view: View, rounds: number): Promise<string> {
  const times: number[] = [];
  for (let round = 0; round < rounds; round += 1) {
    await delay(PAUSE_MS);
    const { page, loadMs } = await open(dashboard, view);
    times.push(loadMs);
    await page.close();
  }
  return spreadText(spreadOf(times));
}
