/** The history of a key in a real browser, against three real nodes. */
import { readFileSync } from 'node:fs';
import type { ExecutionContext } from 'ava';
import type { Locator, Page } from 'playwright-core';
import type { Client } from '../../src/index.ts';
import { until } from '../../tools/until.ts';
import { httpOf } from '../helpers/http.ts';
import { needs } from '../helpers/needs.ts';
import { PASSWORD } from '../helpers/users.ts';
import { accessibilityProblems, logIn, openPage, scrollsSideways, WAIT_MS } from './support/browser.ts';
import { dashboardCluster, SECRET } from './support/cluster.ts';

const PORT = 24_720;
const GOOD = '{"checkout":true,"limit":100,"banner":"<b>\\"Größe\\"</b>"}';
const BROKEN = GOOD.replace('100', '0');

interface Scene {
  readonly t: ExecutionContext;
  readonly page: Page;
  readonly client: Client;
}

const button = (page: Page, name: string): Locator => page.getByRole('button', { name, exact: true });
const region = (page: Page, name: string, hasText: string): Promise<void> =>
  page.getByRole('region', { name }).filter({ hasText }).waitFor();

const dialogSays = (page: Page, text: string): Promise<void> => page.getByRole('dialog').getByText(text).waitFor();
const alerted = (page: Page, hasText: string): Promise<void> => page.getByRole('alert').filter({ hasText }).waitFor();

/** Waits until a change of a policy has reached the node that serves the page. */
async function untilRecording(page: Page, key: string, isRecording: boolean): Promise<void> {
  const ask = httpOf(new URL(page.url()).host, { auth: `:${SECRET}` });
  await until(async () => (await ask(`GET /history/${key}`)).json.recording === isRecording, { timeoutMs: WAIT_MS });
}

async function openKey(page: Page, key: string): Promise<void> {
  await page.evaluate(`location.hash = ${JSON.stringify(`#/keys/key?key=${encodeURIComponent(key)}`)}`);
  await page
    .getByRole('navigation', { name: 'Breadcrumbs' })
    .getByText(key.replace(/^\w+\//, ''))
    .waitFor();
}

/** Stores the values in turn, and opens the first one in the key's history. */
async function openFirstOf({ page, client }: Scene, key: string, ...values: (string | Buffer)[]): Promise<bigint[]> {
  const revisions: bigint[] = [];
  const bytes = client.namespace(key.slice(0, 1), { codec: 'buffer' });
  for (const value of values) revisions.push(await bytes.put(key.slice(1), Buffer.from(value)));
  await openKey(page, key);
  await page.locator('summary', { hasText: `revision ${revisions[0]}` }).click();
  return revisions;
}

async function checkLayouts({ t, page }: Scene): Promise<void> {
  for (const [width, colorScheme] of [
    [375, 'dark'],
    [1280, 'light'],
  ] as const) {
    await page.setViewportSize({ width, height: 800 });
    await page.emulateMedia({ colorScheme });
    t.deepEqual(await accessibilityProblems(page), []);
    t.false(await scrollsSideways(page));
  }
}

needs('chromium')('users can compare and restore the versions of a key in the dashboard', async (t) => {
  const { url, connect } = await dashboardCluster(t, PORT);
  const client = await connect();
  const page = await openPage(t, `${url}#/keys`, { failedRequests: /404|412|429|503/ });
  const scene = { t, page, client };
  await logIn(page, 'ops', PASSWORD);
  await showKeyWithoutHistory(scene);
  await noticeNewPolicy(scene);
  await breakAndRestore(scene);
  await restoreAfterConflict(scene);
  await restoreOldestVersion(scene);
  await restoreDeletedKey(scene);
  await warnOfFinalRestores(scene);
  await restorePurgedVersion(scene);
  await showFailedHistory(scene);
  await deleteAtFullQuota(scene);
  await openValuesWithoutDifference(scene);
  await browseRecords(scene);
  await actAsShop(scene);
});

async function showKeyWithoutHistory({ t, page, client }: Scene): Promise<void> {
  await client.put('shop/flags', GOOD);
  await Promise.all([page.waitForResponse(/\/history\?/), openKey(page, 'shop/flags')]);
  await button(page, 'Delete').click();
  await page.getByText('This cannot be undone.').waitFor();
  await button(page, 'Cancel').click();
  t.is(
    await page
      .getByRole('main')
      .getByText(/history/i)
      .count(),
    0,
  );
}

/** The page of the key is still open, and would poll its history only after a minute. */
async function noticeNewPolicy({ page, client }: Scene): Promise<void> {
  for (const prefix of ['shop/', 'prices/']) await client.admin().setPolicy(prefix, { history: 10 });
  await untilRecording(page, 'shop/flags', true);
  await button(page, 'Delete').click();
  await dialogSays(page, 'The history will save the current value.');
  await button(page, 'Cancel').click();
}

async function breakAndRestore(scene: Scene): Promise<void> {
  const { t, page, client } = scene;
  const mirror = await client.mirror('shop/flags');
  const seen: unknown[] = [];
  mirror.on('change', () => seen.push(mirror.get('shop/flags')));
  await page.getByRole('link', { name: 'Edit' }).click();
  await page.getByRole('textbox', { name: 'Value' }).fill(BROKEN);
  await button(page, 'Save').click();

  // The user restores the setting with the keyboard.
  await page.locator('summary').press('Enter');
  await region(page, 'Changes since', 'Größe');
  t.deepEqual(await page.locator('del, ins').allTextContents(), ['-   "limit": 100,', '+   "limit": 0,']);
  t.deepEqual(await page.locator('mark').allTextContents(), ['10']);
  await checkLayouts(scene);
  for (const key of ['Tab', 'Tab', 'Tab', 'Enter']) await page.keyboard.press(key);
  await dialogSays(page, 'The history will save the current value.');
  await checkLayouts(scene);
  for (const key of ['Tab', 'Enter']) await page.keyboard.press(key);
  await page.getByText('The version was restored.').waitFor();
  await page.getByText('The values are identical.').waitFor();
  await page.locator('summary').nth(1).waitFor();
  t.is(await page.evaluate('document.activeElement.textContent'), 'Restore');
  await until(() => seen.length === 2, { goal: 'the mirror sees both changes', timeoutMs: WAIT_MS });
  t.deepEqual(seen, [BROKEN, GOOD]);
  mirror.close();
  await client.put('shop/flags', BROKEN);
  await page.getByText('The version was restored.').waitFor({ state: 'detached' });
}

async function restoreAfterConflict(scene: Scene): Promise<void> {
  const { t, page, client } = scene;
  const key = 'shop/<img src=x onerror=alert(1)> "鍵"';
  const [, second] = await openFirstOf(scene, key, '<script>alert(1)</script>', '<i>second</i>', 'third');
  await page.getByLabel('Compare with').selectOption(`${second}`);
  t.regex(await page.locator('option:checked').innerText(), /^Until .*\d\d:\d\d:\d\d.* \(revision \d+\)$/);
  await region(page, 'Changes since', '- <script>alert(1)</script>+ <i>second</i>');
  await button(page, 'Restore').click();
  await client.put(key, 'unseen');
  await region(page, 'Stored value', 'unseen');
  await button(page, 'Restore version').click();
  await page.getByRole('alert').filter({ hasText: 'not restored' }).waitFor();
  t.is(await client.get(key), 'unseen');
  await checkLayouts(scene);
}

/** The restore pushes the version out of the full history, but its result must stay visible. */
async function restoreOldestVersion(scene: Scene): Promise<void> {
  const { page, client } = scene;
  await client.admin().setPolicy('shop/short', { history: 1 });
  const [oldest] = await openFirstOf(scene, 'shop/short', 'first', 'second', 'third', 'fourth');
  await button(page, 'Restore').click();
  await button(page, 'Restore version').click();
  await page.locator('summary', { hasText: `revision ${oldest}` }).waitFor({ state: 'detached' });
  await page.getByText('The version was restored.').waitFor();
  await region(page, 'Stored value', 'first');
}

async function restoreDeletedKey(scene: Scene): Promise<void> {
  const { t, page, client } = scene;
  await client.put('shop/gone', 'last value');
  await openKey(page, 'shop/gone');
  await page.locator('summary').waitFor();
  await button(page, 'Delete').click();
  await dialogSays(page, 'The history will save the current value.');
  await button(page, 'Delete key').click();
  await page.getByText('This key does not exist.').waitFor();
  await page.getByRole('link', { name: 'All keys' }).click();
  await page.getByLabel('Prefix').fill('shop/gone');
  await page.keyboard.press('Enter');
  await page.getByRole('link', { name: 'Show deleted keys' }).click();
  await page.getByRole('link', { name: 'shop/gone' }).click();
  await page.locator('summary', { hasText: 'revision' }).click();
  await region(page, 'Value of revision', 'last value');
  await checkLayouts(scene);
  await button(page, 'Restore').click();
  await button(page, 'Restore version').click();
  await region(page, 'Stored value', 'last value');
  t.is(await client.get('shop/gone'), 'last value');

  // A version renders its buttons shortly after it opens, and the version above already has a button of the same name.
  const absent = page.locator('details', { has: page.locator('summary', { hasText: 'Absent' }) }).last();
  await absent.locator('summary').click();
  await absent.getByRole('button', { name: 'Restore', exact: true }).click();
  await button(page, 'Delete key').click();
  await page.getByText('This key does not exist.').waitFor();
  await page.getByText('The key was deleted.').waitFor();
  await client.put('shop/gone', 'back');
  await region(page, 'Stored value', 'back');
  await client.delete('shop/gone');
  await page.getByText('This key does not exist.').waitFor();
  t.is(await page.getByText('The key was deleted.').count(), 0);
}

async function warnOfFinalRestores(scene: Scene): Promise<void> {
  const { t, page, client } = scene;
  await client.admin().setPolicy('final/', { history: 10 });
  await untilRecording(page, 'final/mode', true);
  await openFirstOf(scene, 'final/mode', 'first', 'second');
  await client.put('final/mode', 'expiring', { ttlMs: 3_600_000 });
  await region(page, 'Stored value', 'expiring');
  await button(page, 'Restore').click();
  await dialogSays(page, 'This cannot be undone, because a history does not save values with a TTL.');
  await button(page, 'Cancel').click();

  await client.admin().setPolicy('final/', { history: 'off' });
  await untilRecording(page, 'final/mode', false);
  await client.put('final/mode', 'unrecorded');
  await region(page, 'Stored value', 'unrecorded');
  await button(page, 'Restore').click();
  await dialogSays(page, 'This cannot be undone.');
  await button(page, 'Cancel').click();
  await page.getByText('Recording has stopped.').waitFor();

  const versions = [{ revision: '0', replacedAtMs: 1, hadTtl: true }];
  await page.route(/history\?key=shop.flags$/, (route) => route.fulfill({ json: { recording: true, versions } }));
  await openKey(page, 'shop/flags');
  await page.locator('summary', { hasText: 'Had a TTL' }).click();
  await page.getByText('its value was not saved').waitFor();
  t.is(await button(page, 'Restore').count(), 0);
  await page.unrouteAll();
}

/** The dialog stays open while its version disappears from the page. */
async function restorePurgedVersion(scene: Scene): Promise<void> {
  const { t, page, client } = scene;
  await openFirstOf(scene, 'shop/purged', 'first', 'second');
  await button(page, 'Restore').click();
  for await (const { keyBytes } of client.range({ prefix: '.keyval-history/shop/purged' }))
    await client.delete(keyBytes);
  await page.locator('summary').first().waitFor({ state: 'detached' });
  await button(page, 'Restore version').click();
  await alerted(page, 'not restored, because the history no longer has it');
  t.is(await client.get('shop/purged'), 'second');
}

async function showFailedHistory({ page }: Scene): Promise<void> {
  const failure = { status: 503, json: { code: 'KV_OVERLOADED', message: 'the node is busy' } };
  await page.route(/\/history\?/, (route) => route.fulfill(failure));
  await openKey(page, 'shop/flags');
  await alerted(page, 'the node is busy');
  await button(page, 'Delete').click();
  await dialogSays(page, 'The history could not be read');
  await page.unrouteAll();
  await dialogSays(page, 'The history will save the current value.');
  await button(page, 'Cancel').click();
}

async function deleteAtFullQuota(scene: Scene): Promise<void> {
  const { t, page, client } = scene;
  await client.admin().setPolicy('full/', { history: 10, quotaBytes: 1024 * 1024 });
  await untilRecording(page, 'full/big', true);
  const half = 'x'.repeat(125_000);
  await openFirstOf(scene, 'full/big', ...[...'1234'].map((digit) => half + digit + half));
  await region(page, 'Changes since', '124,600 unchanged characters');
  t.deepEqual(await page.locator('mark').allTextContents(), ['1', '4']);
  await button(page, 'Delete').click();
  await dialogSays(page, 'the quota is too full to restore it');
  await button(page, 'Delete key').click();
  await page.getByText('This key does not exist.').waitFor();
  await button(page, 'Restore').click();
  await button(page, 'Restore version').click();
  await alerted(page, 'not restored, because the quota or the node is full');
}

async function openValuesWithoutDifference(scene: Scene): Promise<void> {
  const { t, page } = scene;
  await openFirstOf(scene, 'shop/binary', Buffer.of(0xff, 0), 'text');
  await page.getByText('Only text values can be compared.').waitFor();
  await region(page, 'Value of revision', 'ff 00');
  await openFirstOf(scene, 'shop/different', 'a\n'.repeat(5000), 'b\n'.repeat(5000));
  await page.getByText('The values differ too much').waitFor();
  const large = 'v'.repeat(2_000_000);
  await openFirstOf(scene, 'shop/large', large, 'small');
  await page.getByText('too large to compare').waitFor();
  const [download] = await Promise.all([page.waitForEvent('download'), button(page, 'Download this version').click()]);
  t.true(readFileSync(await download.path(), 'utf8') === large);
}

/** A record cannot have a history itself, and a request for one would log a 400. */
async function browseRecords(scene: Scene): Promise<void> {
  const { page } = scene;
  await page.getByRole('link', { name: 'All keys' }).click();
  for (const name of ['.keyval-history/', 'shop/', 'gone\\x00{shop/', 'gone}'])
    await page.getByRole('rowheader').getByRole('link', { name }).last().click();
  await page.getByRole('link', { name: '.keep', exact: true }).click();
  await page.getByRole('heading', { name: 'Value' }).waitFor();
  await checkLayouts(scene);
}

async function actAsShop(scene: Scene): Promise<void> {
  const { t, page, client } = scene;
  await button(page, 'Log out').click();
  await logIn(page, 'shop', PASSWORD);
  await openFirstOf(scene, 'prices/tea', '3', '4');
  await region(page, 'Changes since', '- 3+ 4');
  t.is(await button(page, 'Restore').count(), 0);
  await openFirstOf(scene, 'shop/own', 'first', 'second');
  await button(page, 'Restore').click();
  await button(page, 'Restore version').click();
  await region(page, 'Stored value', 'first');

  const names = ['shop/old/', 'shop/old/<b>:', ...Array.from({ length: 49 }, (_, index) => `shop/old/k/${10 + index}`)];
  await Promise.all(names.map((name) => client.put(name, 'saved').then(() => client.delete(name))));
  await page.getByRole('link', { name: 'All keys' }).click();
  await page.getByRole('link', { name: 'Deleted', exact: true }).click();
  await page.getByRole('link', { name: 'shop/', exact: true }).click();
  await region(page, 'Deleted keys', 'shop/old/');
  t.deepEqual(await page.getByRole('rowheader').allInnerTexts(), ['shop/gone', ...names.slice(0, 49)]);
  await checkLayouts(scene);
  await page.getByRole('link', { name: 'Next' }).click();
  await region(page, 'Deleted keys', 'shop/old/k/58');
  t.deepEqual(await page.getByRole('rowheader').allInnerTexts(), names.slice(49));
  await page.goBack();
  await page.getByRole('link', { name: 'shop/old/<b>:' }).click();
  await page.locator('summary', { hasText: 'revision' }).click();
  await region(page, 'Value of revision', 'saved');
}
