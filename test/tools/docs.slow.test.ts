/** Tests `npm run docs`, and opens the site in Chromium from file://. */
import { execFile } from 'node:child_process';
import { existsSync, globSync, mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join, relative } from 'node:path';
import { fileURLToPath, pathToFileURL } from 'node:url';
import { promisify } from 'node:util';
import test from 'ava';
import type { Page } from 'playwright-core';
import { needs } from '../helpers/needs.ts';
import { openPage, scrollsSideways } from '../ui/support/browser.ts';

const VIEWPORTS = { desktop: { width: 1280, height: 800 }, phone: { width: 360, height: 740 } };
const SEARCHES = {
  cron: 'docs/guide/schedules.html',
  stampede: 'docs/guide/caching.html',
  idempotency: 'docs/guide/idempotency.html',
  KV_LOCK_LOST: 'docs/guide/locks.html',
  '--fencing:': 'docs/guide/fencing.html',
};
const API_SAMPLES = ['connect', 'Client', 'Lock', 'startNode', 'Vine', 'simulate'];
const TIMEOUT_MS = 600_000;

const folder = mkdtempSync(join(tmpdir(), 'keyval-test-'));
const find = (...patterns: string[]): string[] => globSync(patterns, { cwd: folder });
const read = (path: string): string => readFileSync(join(folder, path), 'utf8');
const urlOf = (path: string): string => pathToFileURL(join(folder, path)).href;
const pathOf = (url: string | URL): string => relative(folder, fileURLToPath(url));
const apiPageOf = (name: string): string => find(`*/*.${name}.html`)[0] ?? `no page for ${name}`;

/** Waits for the links that match `selector`, and returns the paths of their targets. */
async function linksOf(page: Page, selector: string): Promise<string[]> {
  await page.locator(selector).first().waitFor({ state: 'attached' });
  const urls = await page.evaluate<string[]>(`Array.from(document.querySelectorAll('${selector}'), (a) => a.href)`);
  return urls.map(pathOf);
}

test.before('the site builds without a warning', async (t) => {
  t.timeout(TIMEOUT_MS);
  const { stdout, stderr } = await promisify(execFile)(process.execPath, ['tools/docs.ts', folder]);
  t.notRegex(stdout + stderr, /warning/);
});

test.after.always(() => rmSync(folder, { recursive: true, force: true }));

test.serial('the generated API reference covers every entry point', (t) => {
  for (const name of API_SAMPLES) t.regex(read(apiPageOf(name)), /Example/, name);
  t.regex(read(apiPageOf('Client')), /Throws.*KV_LOCK_BUSY/s);
});

test.serial('every local link on every page leads to a file of the site and to an existing anchor', (t) => {
  const pages = new Map(find('**/*.html', '.*/**/*.html').map((path) => [path, read(path)]));
  const assets = new Set(find('{assets,media}/*'));
  const broken = new Set<string>();
  for (const [path, html] of pages) {
    const links = html.matchAll(/<(?:a|img|link|script)\b[^>]* (?:href|src)="(?!https?:|mailto:)([^"]*)"/g);
    for (const link of new Set(Array.from(links, ([, link = '']) => link))) {
      const url = new URL(link, urlOf(path));
      const anchor = url.hash && ` id="${decodeURIComponent(url.hash.slice(1))}"`;
      if (!assets.has(pathOf(url)) && !pages.get(pathOf(url))?.includes(anchor)) broken.add(`${path}: ${link}`);
    }
  }
  t.true(pages.has('examples/compose.yaml.html'));
  t.deepEqual([...broken], []);
});

for (const [device, viewport] of Object.entries(VIEWPORTS)) {
  needs('chromium').serial(`on a ${device}, searches list the right page among the first three`, async (t) => {
    const page = await openPage(t, urlOf('index.html'), { viewport });
    await page.locator('#tsd-search-status:empty').waitFor({ state: 'attached' });
    await page.getByRole('button', { name: 'Search' }).click();
    for (const [query, expected] of Object.entries(SEARCHES)) {
      await page.locator('#tsd-search-input').clear();
      await page.locator('#tsd-search-results:empty').waitFor({ state: 'attached' });
      await page.locator('#tsd-search-input').fill(query);
      const results = await linksOf(page, '#tsd-search-results a');
      t.true(results.slice(0, 3).includes(expected), `${query} finds ${results.join(', ')}`);
    }
  });
}

needs('chromium').serial('the navigation lists each page of the manual once, and opens it on a phone', async (t) => {
  const page = await openPage(t, urlOf('index.html'), { viewport: VIEWPORTS.phone });
  const links = await linksOf(page, '#tsd-nav-container a');
  const manual = globSync('docs/**/*.md').map((path) => path.replace(/md$/, 'html'));
  t.deepEqual(links.filter((path) => path.startsWith('docs/')).sort(), manual.sort());
  t.deepEqual(
    links.filter((path) => !existsSync(join(folder, path))),
    [],
  );
  await page.getByLabel('Menu').click();
  await page.locator('#tsd-nav-container summary', { hasText: 'Operations' }).click();
  await page.locator('#tsd-nav-container').getByRole('link', { name: 'TLS', exact: true }).click();
  await page.waitForURL(urlOf('docs/operations/tls.html'));
});

needs('chromium').serial('pages load without errors or external requests, and fit both widths', async (t) => {
  const page = await openPage(t, urlOf('index.html'));
  t.timeout(TIMEOUT_MS);
  // The search index is the same for all pages and takes most of their time, so only the other tests unpack it.
  await page.addInitScript('Object.defineProperty(window, "searchData", { set() {} })');
  const problems: string[] = [];
  for (const path of [...find('*.html', '{docs,examples,src}/**/*.html'), ...API_SAMPLES.map(apiPageOf)]) {
    await page.goto(urlOf(path));
    await page.waitForFunction(
      'document.querySelector("#tsd-nav-container a") !== null && !document.body.style.display',
    );
    if (await page.evaluate('[...document.images].some((image) => image.naturalWidth === 0)'))
      problems.push(`${path} has a broken image`);
    for (const [device, viewport] of Object.entries(VIEWPORTS)) {
      await page.setViewportSize(viewport);
      if (await scrollsSideways(page)) problems.push(`${path} is too wide for a ${device}`);
    }
  }
  t.deepEqual(problems, []);
});
