/** Tests `npm run docs`, and opens the site in Chromium from the disk and from a server below a URL prefix. */
import { execFile } from 'node:child_process';
import { once } from 'node:events';
import { globSync, mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import type { AddressInfo } from 'node:net';
import { tmpdir } from 'node:os';
import { basename, dirname, join } from 'node:path';
import { pathToFileURL } from 'node:url';
import { promisify } from 'node:util';
import test, { type ExecutionContext } from 'ava';
import express from 'express';
import type { Page } from 'playwright-core';
import { findBrokenLinks } from '../../tools/docs/links.ts';
import { needs } from '../helpers/needs.ts';
import { openPage, scrollsSideways } from '../ui/support/browser.ts';
import { SEARCHES } from './docs/support/searches.ts';

const VIEWPORTS = { desktop: { width: 1280, height: 800 }, phone: { width: 390, height: 800 } };
const CLIENT_PAGE = 'api/keyval/classes/Client.html';
const TIMEOUT_MS = 900_000;

const folder = mkdtempSync(join(tmpdir(), 'keyval-test-'));
const site = join(folder, 'site');
const onDisk = pathToFileURL(`${site}/`).href;
const find = (...patterns: string[]): string[] => globSync(patterns, { cwd: site });
const read = (path: string): string => readFileSync(join(site, path), 'utf8');
const node = (...args: string[]) => promisify(execFile)(process.execPath, args);

/** Serves the site below a prefix until the test ends, and returns the URL of its root. */
async function serve(t: ExecutionContext): Promise<string> {
  const server = express().use('/some/prefix', express.static(site)).listen(0, '127.0.0.1');
  t.teardown(() => void server.close());
  await once(server, 'listening');
  return `http://127.0.0.1:${(server.address() as AddressInfo).port}/some/prefix/`;
}

/** Waits until the page's scripts have started. */
async function started(page: Page): Promise<void> {
  await page.waitForFunction('Boolean(document.querySelector("#app")?.__vue_app__)');
}

/** Opens a page. The test fails if that page, or a later one, logs an error or contacts another host. */
async function open(t: ExecutionContext, url: string, viewport = VIEWPORTS.desktop): Promise<Page> {
  const page = await openPage(t, url, { viewport });
  t.timeout(TIMEOUT_MS);
  await started(page);
  return page;
}

/** Types a query into the open search box, and returns the URLs of the results. */
async function search(page: Page, query: string): Promise<string[]> {
  await page.locator('#localsearch-input').clear();
  await page.locator('a.result').first().waitFor({ state: 'detached' });
  await page.locator('#localsearch-input').fill(query);
  await page.locator('a.result').first().waitFor();
  return page.evaluate<string[]>('Array.from(document.querySelectorAll("a.result"), (link) => link.href)');
}

test.before('the site builds without a warning', async (t) => {
  t.timeout(TIMEOUT_MS);
  const { stdout, stderr } = await node('tools/docs.ts', site);
  t.notRegex(stdout + stderr, /warning|\(!\)|not loaded/i);
});

test.after.always(() => rmSync(folder, { recursive: true, force: true }));

test.serial("the site's own code has no type errors", async (t) => {
  t.timeout(TIMEOUT_MS);
  const { stdout } = await node('node_modules/typescript/bin/tsc', '-p', 'tools/docs').catch((error) => error);
  t.is(stdout, '');
});

test.serial('the build rejects a folder with other files, and leaves them alone', async (t) => {
  t.timeout(TIMEOUT_MS);
  const other = join(folder, 'other');
  mkdirSync(other);
  writeFileSync(join(other, 'notes.txt'), '');
  await t.throwsAsync(node('tools/docs.ts', other), { message: /contains files but no site/ });
  t.deepEqual(readdirSync(other), ['notes.txt']);
});

test.serial('the site has no broken links, and has pages for the files outside docs/', (t) => {
  t.deepEqual(findBrokenLinks(site), []);
  for (const path of ['examples/compose.yaml', 'src/ARCHITECTURE', 'CHANGELOG']) t.is(find(`${path}.html`).length, 1);
});

test.serial('Markdown is rendered as on GitHub, with its anchors and without templates or components', async (t) => {
  t.timeout(TIMEOUT_MS);
  const markdown =
    '# 1. The `--port` flag\n\n# A\n\n# A\n\nUse <name> in {{ x }} {shop}\n\n<!-- hidden -->\n\n`<!-- code -->`';
  const program = `
    import { MARKDOWN } from './tools/docs/markdown.ts';
    import { createMarkdownRenderer } from './tools/docs/node_modules/vitepress/dist/node/index.js';
    console.log((await createMarkdownRenderer('.', MARKDOWN)).render(process.argv[1], {}));`;
  const { stdout: html } = await node('--input-type=module', '-e', program, markdown);
  t.deepEqual(html.match(/(?<= id=")[^"]*/g), ['1-the---port-flag', 'a', 'a-1']);
  t.regex(html, /^<div v-pre>.*<p>Use &lt;name&gt; in \{\{ x \}\} \{shop\}<\/p>\s*<p><code>&lt;!-- code --&gt;/s);
});

test.serial('the API reference has a page for each exported value, and none for a private name', async (t) => {
  const { exports } = JSON.parse(readFileSync('package.json', 'utf8'));
  const sources = Object.values<{ default?: string }>(exports).flatMap(
    (entry) => entry.default?.replace(/\.dist(.*)\.js/, 'src$1.ts') ?? [],
  );
  const exportStatements = sources.flatMap(
    (path) => readFileSync(path, 'utf8').match(/^export (type )?\{[^}]*\}|^export [a-z ]+ \w+/gm) ?? [],
  );
  const exported = new Set(exportStatements.join(' ').match(/\w+/g));
  const names = find('api/**/*.html').map((path) => basename(path, '.html'));
  t.deepEqual(
    names.filter((name) => name !== 'README' && !exported.has(name)),
    [],
  );
  const values = await Promise.all(['index', 'testing/index', 'vine'].map((name) => import(`../../src/${name}.ts`)));
  t.deepEqual(
    values.flatMap(Object.keys).filter((name) => name !== 'default' && !names.includes(name)),
    [],
  );
  t.regex(read(CLIENT_PAGE), /Throws.*KV_LOCK_BUSY/s);
  t.regex(read('api/keyval/vine/interfaces/Vine.html'), / id="listen"/);
  t.notRegex(read(CLIENT_PAGE), /&lt;a id=/);
});

for (const [device, viewport] of Object.entries(VIEWPORTS)) {
  needs('chromium').serial(`on a ${device}, searches list the right page among three different ones`, async (t) => {
    const page = await open(t, `${onDisk}index.html`, viewport);
    await page.getByRole('button', { name: 'Search' }).click();
    const misses: string[] = [];
    for (const [query, expected] of Object.entries(SEARCHES)) {
      const pages = (await search(page, query)).slice(0, 3).map((url) => url.slice(onDisk.length).split('.html')[0]);
      const isFound = expected.split(' ').some((path) => pages.includes(`docs/${path}`));
      if (!isFound || new Set(pages).size < pages.length) misses.push(`${query} finds ${pages.join(', ')}`);
    }
    t.deepEqual(misses, []);
  });
}

for (const [place, rootOf] of Object.entries({ 'from the disk': () => onDisk, 'below a URL prefix': serve })) {
  needs('chromium').serial(`${place}, the search, the menu and the link to the home page work`, async (t) => {
    const root = await rootOf(t);
    const page = await open(t, root + CLIENT_PAGE, VIEWPORTS.phone);
    const arrive = async (path: string): Promise<void> => {
      await page.waitForURL((url) => url.href.split('#')[0] === root + path);
      await started(page);
      t.is(await page.title(), /<title>(.*)<\/title>/.exec(read(path))?.[1] as string);
    };
    await page.getByRole('button', { name: 'Search' }).click();
    await search(page, 'backup');
    await page.keyboard.press('Enter');
    await arrive('docs/operations/backup.html');
    await page.getByRole('button', { name: 'Menu' }).click();
    await page.locator('.VPSidebar a[href$="/operations/tls.html"]').click();
    await arrive('docs/operations/tls.html');
    await page.locator('.VPNavBarTitle a').click();
    await arrive('index.html');
  });
}

test.serial('the menu lists each page of the manual once', (t) => {
  const [menu = ''] = /<aside class="VPSidebar".*?<\/aside>/s.exec(read('index.html')) ?? [];
  const manual = globSync('docs/**/*.md').map((path) => path.replace(/md$/, 'html'));
  t.deepEqual(menu.match(/(?<= href="\.\/)docs\/[^"]*/g)?.sort(), manual.sort());
});

needs('chromium').serial(
  'on a desktop, the menu and 120 columns of code fit, and longer lines do not wrap',
  async (t) => {
    const page = await open(t, `${onDisk}docs/guide/locks.html`);
    const measure = (columns: number) =>
      page.evaluate<{ scrolls: boolean; fontSize: number }>(`{
      const code = document.querySelector('.vp-doc pre code');
      code.textContent = 'word '.repeat(${columns / 5 - 1}) + 'words';
      const pre = code.parentElement;
      ({ scrolls: pre.scrollWidth > pre.clientWidth, fontSize: parseFloat(getComputedStyle(code).fontSize) });
    }`);
    for (const width of [1280, 1440, 1536, 1920]) {
      await page.setViewportSize({ width, height: 800 });
      const { scrolls, fontSize } = await measure(120);
      t.false(scrolls, `at ${width} px`);
      t.true(fontSize >= 12, `at ${width} px`);
      t.true((await measure(200)).scrolls, `at ${width} px`);
      t.false(
        await page.locator('.VPSidebar').evaluate((menu) => menu.scrollWidth > menu.clientWidth),
        `at ${width} px`,
      );
    }
  },
);

needs('chromium').serial('on a phone, every cell of the error table is visible without scrolling', async (t) => {
  const page = await open(t, `${onDisk}docs/reference/errors.html`, VIEWPORTS.phone);
  const cells = await page.evaluate<{ text: string; isVisible: boolean }[]>(`
    Array.from(document.querySelectorAll('td:not(:empty)'), (cell) => {
      const { right, width } = cell.getBoundingClientRect();
      return { text: cell.textContent, isVisible: width > 100 && right <= innerWidth };
    })`);
  t.true(cells.some(({ text }) => text === 'KV_LOCK_LOST'));
  t.deepEqual(
    cells.filter(({ isVisible }) => !isVisible),
    [],
  );
});

needs('chromium').serial('pages load without errors or network requests, and fit both widths', async (t) => {
  const root = await serve(t);
  const page = await open(t, root);
  const apiSamples = Array.from(Map.groupBy(find('api/keyval/*/*.html'), dirname).values(), ([first = '']) => first);
  const problems: string[] = [];
  for (const path of [...find('*.html', '{docs,examples,src}/**/*.html'), CLIENT_PAGE, ...apiSamples]) {
    await page.goto(root + path);
    await started(page);
    if (await page.evaluate('[...document.images].some((image) => image.naturalWidth === 0)'))
      problems.push(`${path} has a broken image`);
    for (const [device, viewport] of Object.entries(VIEWPORTS)) {
      await page.setViewportSize(viewport);
      if (await scrollsSideways(page)) problems.push(`${path} is too wide for a ${device}`);
    }
  }
  t.deepEqual(problems, []);
});
