/** Opens the dashboard in headless Chromium, and fails the test if the page logs an error or contacts another host. */

import type { ExecutionContext } from 'ava';
import axe from 'axe-core';
import { type BrowserContextOptions, chromium, type Page } from 'playwright-core';
import { chromiumProgram } from '../../../tools/test/requirements.ts';

/** A wait ends as soon as its condition holds, so this limit only ends a test that has failed. */
export const WAIT_MS = 45_000;

export interface PageOptions extends BrowserContextOptions {
  /** Matches the failed requests that the test provokes. Chromium logs each of them, even if the page handles it. */
  readonly failedRequests?: RegExp;
  /** The URLs of further nodes that the test opens. */
  readonly origins?: readonly string[];
}

/** Opens `url` in a new browser, which is closed at the end of the test. */
export async function openPage(t: ExecutionContext, url: string, options: PageOptions = {}): Promise<Page> {
  const { failedRequests, origins = [], ...contextOptions } = options;
  t.timeout(4 * WAIT_MS);
  const browser = await chromium.launch({ executablePath: chromiumProgram() as string, args: ['--disable-gpu'] });
  const problems: string[] = [];
  t.teardown(async () => {
    await browser.close();
    if (problems.length > 0) throw new Error(`the page reported problems:\n${problems.join('\n')}`);
  });
  const page = await browser.newPage({ viewport: { width: 1280, height: 800 }, locale: 'en-GB', ...contextOptions });
  page.setDefaultTimeout(WAIT_MS);
  page.on('pageerror', (error) => problems.push(`${error.stack}`));
  page.on('dialog', (dialog) => problems.push(`a script opened a dialog: ${dialog.message()}`));
  page.on('console', (message) => {
    const text = message.text();
    const isExpected = text.startsWith('Failed to load resource') && failedRequests?.test(text);
    if (message.type() === 'error' && !isExpected) problems.push(`${text} (${message.location().url})`);
  });
  page.on('request', (request) => {
    const { origin } = new URL(request.url());
    if (![url, ...origins].some((own) => new URL(own).origin === origin))
      problems.push(`a request to ${request.url()}`);
  });
  await page.goto(url);
  return page;
}

/** Submits the login form and waits for the navigation. An empty `name` logs in with the cluster's secret. */
export async function logIn(page: Page, name: string, password: string): Promise<void> {
  await page.getByLabel('User name').fill(name);
  await page.getByLabel('Password or secret').fill(password);
  await page.keyboard.press('Enter');
  await page.getByRole('navigation', { name: 'Views' }).waitFor();
}

/** Returns the serious and critical findings of axe-core on the page as it is now. */
export async function accessibilityProblems(page: Page): Promise<string[]> {
  await page.evaluate(axe.source);
  const { violations } = await page.evaluate<axe.AxeResults>(
    'axe.run({ preload: false, resultTypes: ["violations"] })',
  );
  return violations
    .filter(({ impact }) => impact === 'serious' || impact === 'critical')
    .map(({ id, nodes }) => `${id}: ${nodes.map(({ html }) => html).join(', ')}`);
}

/** Returns true if the page as a whole is wider than its window. */
export function scrollsSideways(page: Page): Promise<boolean> {
  return page.evaluate<boolean>('document.documentElement.scrollWidth > innerWidth');
}
