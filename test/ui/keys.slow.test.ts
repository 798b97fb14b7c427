/** The Keys views in a real browser, against three real nodes. */
import { statSync } from 'node:fs';
import type { ExecutionContext } from 'ava';
import type { Locator, Page } from 'playwright-core';
import { pack } from '../../src/base/packed.ts';
import { percentEncoded } from '../../src/http/parameters.ts';
import type { Client } from '../../src/index.ts';
import { type Ask, httpOf } from '../helpers/http.ts';
import { needs } from '../helpers/needs.ts';
import { PASSWORD } from '../helpers/users.ts';
import { accessibilityProblems, logIn, openPage, scrollsSideways } from './support/browser.ts';
import { dashboardCluster, SECRET } from './support/cluster.ts';

const PORT = 24_700;
const HOUR_MS = 3_600_000;

interface Scene {
  readonly t: ExecutionContext;
  readonly page: Page;
  readonly client: Client;
  readonly ask: Ask;
}

const link = (page: Page, name: string): Locator => page.getByRole('link', { name, exact: true });
const button = (page: Page, name: string): Locator => page.getByRole('button', { name, exact: true });
const valueField = (page: Page): Locator => page.getByRole('textbox', { name: 'Value' });
const shown = (page: Page, text: string): Promise<void> =>
  page.getByRole('region', { name: 'Stored value' }).filter({ hasText: text }).waitFor();
const alerted = (page: Page, text: string): Promise<void> =>
  page.getByRole('alert').filter({ hasText: text }).waitFor();
const names = (page: Page): Promise<string[]> => page.getByRole('rowheader').allInnerTexts();

async function open(page: Page, route: string): Promise<void> {
  await page.evaluate(`location.hash = ${JSON.stringify(`#/${route}`)}`);
}

async function save(page: Page, label = 'Save'): Promise<void> {
  await button(page, label).click();
  await link(page, 'Edit').waitFor();
}

/** A synthetic event shows whether the page would warn, without opening the browser's dialog. */
function warnsOnUnload(page: Page): Promise<boolean> {
  return page.evaluate<boolean>('!dispatchEvent(new Event("beforeunload", { cancelable: true }))');
}

async function checkLayout({ t, page }: Scene): Promise<void> {
  t.deepEqual(await accessibilityProblems(page), []);
  t.false(await scrollsSideways(page));
}

needs('chromium')('users can browse, create, edit and delete keys in the dashboard', async (t) => {
  const { url, nodes, connect } = await dashboardCluster(t, PORT, '--hot-copy', '5s');
  const client = await connect();
  const ask = httpOf(nodes.endpoints[0] as string, { auth: `:${SECRET}` });
  const page = await openPage(t, `${url}#/keys`, {
    failedRequests: /400|401|404|412/,
    viewport: { width: 375, height: 800 },
  });
  const scene = { t, page, client, ask };
  await logIn(page, 'ops', PASSWORD);
  await browseColons(scene);
  await browse(scene);
  await createAndEdit(scene);
  await deleteKeys(scene);
  await keepDrafts(scene);
  await openUnusualKeys(scene);
  await openLargeValue(scene);
  await openCollection(scene);
  await showUsage(scene);
  await actAsShop(scene, await connect({ nearCache: true }));
  await createWithoutReading(scene);
});

async function showUsage(scene: Scene): Promise<void> {
  const { t, page, client } = scene;
  await client.put('sized/<b>carts/eu:1', 'v'.repeat(3053));
  await client.put('sized/sess:1', 'v'.repeat(1012), { ttlMs: HOUR_MS });
  await open(page, 'keys?prefix=sized/');
  await link(page, 'sess:').waitFor();
  await link(page, 'Usage').click();
  const folders = page.getByRole('region', { name: 'Usage by folder' });
  await folders.waitFor();
  t.deepEqual((await names(page)).slice(0, 4), ['sized/<b>carts/', 'sized/<b>carts/eu:', 'sized/sess:', 'Total']);
  t.deepEqual(await folders.getByRole('row').last().getByRole('cell').allInnerTexts(), ['4 KiB', '2', '100%', '75%']);
  await checkLayout(scene);
  await link(page, 'sized/sess:').click();
  await link(page, 'sized/<b>carts/').waitFor({ state: 'detached' });
  await folders.waitFor();
  await client.put('sized/sess:2', 'new');
  await button(page, 'Count again').click();
  await link(page, 'sized/sess:2').click();
  await shown(page, 'new');
}

async function openCollection(scene: Scene): Promise<void> {
  const { t, page, client } = scene;
  const store = (value: Uint8Array): Promise<unknown> =>
    client.load(Buffer.from(JSON.stringify({ key: 'profile', value64: Buffer.from(value).toString('base64') })));
  const long = 'x'.repeat(300);
  const hash = pack('hash', [
    { member: 'name', value: '<b>Zo\xc3\xab' },
    { member: '\x1b\xff', value: long },
  ]);
  await store(hash);
  await open(page, 'keys/key?key=profile');
  await page.getByText('Redis hash with 2 fields').waitFor();
  t.deepEqual(await page.getByRole('cell').allInnerTexts(), ['name', '<b>Zoë', '\\x1b\\xff', long]);
  t.is(await link(page, 'Edit').count(), 0);
  await checkLayout(scene);
  await store(hash.subarray(0, -1));
  await alerted(page, 'Damaged Redis collection');
  await link(page, 'Hex').click();
  await shown(page, '00000000  ff');
  await open(page, 'keys/edit?key=profile');
  await page.getByText('A Redis collection cannot be edited here').waitFor();
  await client.delete('profile');
}

async function browseColons({ t, page, client }: Scene): Promise<void> {
  await client.put('user:7/cart:open', 'v');
  for (const folder of ['user:', '7/', 'cart:']) await link(page, folder).click();
  await link(page, 'open').waitFor();
  await link(page, 'user:').click();
  await link(page, '7/').and(page.locator('.folder')).waitFor();
  t.deepEqual(await names(page), ['7/']);
  await link(page, 'All keys').click();
  await link(page, 'user:').and(page.locator('.folder')).waitFor();
  await client.delete('user:7/cart:open');
}

async function browse(scene: Scene): Promise<void> {
  const { t, page, client } = scene;
  const items = Array.from({ length: 105 }, (_, index) => `${100 + index}`);
  await Promise.all(items.map((item) => client.put(`app/items/${item}`, item)));
  await link(page, 'app/').click();
  await link(page, 'items/').click();
  for (const [label, first] of [
    ['Next', 50],
    ['Next', 100],
    ['Previous', 50],
    ['Previous', 0],
  ] as const) {
    await link(page, label).click();
    await link(page, `${100 + first}`).waitFor();
    t.deepEqual(await names(page), items.slice(first, first + 50));
  }
  await page.getByLabel('Prefix').fill('app/items/20');
  await page.keyboard.press('Enter');
  await link(page, 'Flat list').and(page.locator('[href*="items/20"]')).click();
  await link(page, 'app/items/204').waitFor();
  await page.getByLabel('Prefix').fill('unfinished');
  await client.put('app/items/205', 'new');
  await link(page, 'app/items/205').waitFor();
  t.is(await page.locator(':focus').inputValue(), 'unfinished');
  await checkLayout(scene);
}

async function createAndEdit(scene: Scene): Promise<void> {
  const { t, page, client } = scene;
  await link(page, 'New key').click();
  await page.locator('main:focus').waitFor();
  await page.getByRole('textbox', { name: 'Key' }).fill('app/items/205');
  await valueField(page).fill('{"id":12345678901234567890}');
  await button(page, 'Create').click();
  await alerted(page, 'already exists');
  t.is(await client.get('app/items/205'), 'new');
  await page.getByRole('textbox', { name: 'Key' }).fill('app/config');
  await page.getByLabel('Time to live').selectOption('set');
  await save(page, 'Create');
  await shown(page, '"id": 12345678901234567890');
  await checkLayout(scene);

  const ttlMs = async (): Promise<number | null | undefined> => (await client.getEntry('app/config'))?.ttlMs;
  await link(page, 'Edit').click();
  await valueField(page).fill('edited');
  await button(page, 'Save').click();
  const question = page.getByRole('dialog', { name: 'Save invalid JSON?' });
  await question.waitFor();
  await checkLayout(scene);
  await question.getByRole('button', { name: 'Cancel' }).click();
  await page.locator('dialog').waitFor({ state: 'detached' });
  t.is(await client.get('app/config'), '{"id":12345678901234567890}');
  await button(page, 'Save').click();
  await save(page, 'Save anyway');
  t.is(await client.get('app/config'), 'edited');
  const remaining = (await ttlMs()) ?? 0;
  t.true(remaining > HOUR_MS / 2 && remaining <= HOUR_MS);

  await link(page, 'Edit').click();
  await valueField(page).fill('mine');
  await client.put('app/config', 'theirs');
  await page.getByText('The key has changed since').waitFor();
  t.is(await page.locator(':focus').inputValue(), 'mine');
  await button(page, 'Save').click();
  await shown(page, 'theirs');
  t.is(await client.get('app/config'), 'theirs');
  await checkLayout(scene);
  await client.put('app/config', '"theirs again"');
  await button(page, 'Overwrite it with my draft').click();
  await shown(page, 'theirs again');
  await button(page, 'Overwrite it with my draft').click();
  await save(page, 'Save anyway');
  t.deepEqual([await client.get('app/config'), await ttlMs()], ['mine', null]);
}

async function deleteKeys({ t, page, client }: Scene): Promise<void> {
  await button(page, 'Delete').click();
  await client.put('app/config', 'changed');
  await page.getByText('changed', { exact: true }).waitFor();
  await button(page, 'Delete key').click();
  await alerted(page, 'was not deleted');
  await page.locator('dialog').waitFor({ state: 'detached' });
  await button(page, 'Delete').click();
  await button(page, 'Delete key').click();
  await link(page, 'items/').waitFor();
  t.is(await client.get('app/config'), null);

  await using _registration = await client.register('app/worker', 'alive');
  await open(page, 'keys/key?key=app/worker');
  await page.getByRole('status').filter({ hasText: 'This key is ephemeral' }).waitFor();
  await link(page, 'Edit').click();
  await button(page, 'Save').click();
  await alerted(page, 'This key is ephemeral');
}

async function keepDrafts({ t, page, client }: Scene): Promise<void> {
  await client.put('draft', 'old', { ttlMs: HOUR_MS });
  await open(page, 'keys/key?key=draft');
  await shown(page, 'old');
  await link(page, 'Edit').click();
  await valueField(page).fill('mine');
  await link(page, 'Locks').click();
  await valueField(page).waitFor({ state: 'detached' });
  t.true(await warnsOnUnload(page));
  await client.put('draft', 'theirs');
  await page.goBack();
  t.is(await valueField(page).inputValue(), 'mine');

  const rejection = { status: 401, json: { code: 'KV_UNAUTHORIZED', message: 'wrong password' } };
  await page.route(/\/kv\?key=draft/, (route) => route.fulfill(rejection));
  await page.getByLabel('User name').waitFor();
  await page.unroute(/\/kv\?key=draft/);
  await logIn(page, 'ops', PASSWORD);
  t.is(await valueField(page).inputValue(), 'mine');
  await button(page, 'Save').click();
  await shown(page, 'theirs');

  await client.delete('draft');
  await button(page, 'Overwrite it with my draft').click();
  await button(page, 'Create it again with my draft').click();
  await page.locator('select:invalid:focus').waitFor();
  t.is(await client.get('draft'), null);
  await page.getByLabel('Time to live').selectOption('none');
  await save(page, 'Create it again with my draft');
  t.like(await client.getEntry('draft'), { value: 'mine', ttlMs: null });
  t.false(await warnsOnUnload(page));

  await link(page, 'Edit').click();
  await valueField(page).fill('cancelled');
  await link(page, 'Cancel').click();
  await shown(page, 'mine');
  t.false(await warnsOnUnload(page));
}

async function createWithoutReading({ t, page, client }: Scene): Promise<void> {
  const keyField = page.getByRole('textbox', { name: 'Key' });
  await open(page, 'keys/new');
  await keyField.fill('shop/unsaved');
  t.true(await warnsOnUnload(page));
  await button(page, 'Log out').click();
  await page.getByRole('dialog', { name: 'Discard your drafts?' }).getByRole('button', { name: 'Cancel' }).click();
  t.is(await keyField.inputValue(), 'shop/unsaved');
  await button(page, 'Log out').click();
  await button(page, 'Discard and log out').click();
  await logIn(page, 'inbox', PASSWORD);
  t.false(await warnsOnUnload(page));
  await keyField.fill(String.raw`inbox/C:\new`);
  await page.getByText(String.raw`\n stands for a line feed`).waitFor();
  await keyField.fill(String.raw`inbox/C:\\new`);
  await valueField(page).fill('sent');
  await button(page, 'Create').click();
  await page.getByText('was created').waitFor();
  t.is(await client.get(String.raw`inbox/C:\new`), 'sent');
  t.false(await warnsOnUnload(page));
}

async function openUnusualKeys(scene: Scene): Promise<void> {
  const { t, page, client, ask } = scene;
  const html = '<img src=x onerror=alert(1)>';
  const cases = [
    { key: '.', label: '.', value: 'a\r\nb', draft: 'a\nb' },
    { key: './/b+ c/', label: './/b+ c/', value: 'a\rb', draft: '61 0d 62' },
    { key: `.${html}\n\xff`, label: `.${html}\\n\\xff`, value: `${html}\0\x1b`, draft: `${html}\0\x1b` },
    { key: '.binary', label: '.binary', value: '\xff\0', draft: 'ff 00' },
  ];
  for (const { key, label, value, draft } of cases) {
    const bytes = Buffer.from(key, 'latin1');
    const path = `/kv?key=${percentEncoded(bytes)}`;
    const { etag } = (await ask(`PUT ${path}`, Buffer.from(value, 'latin1'))).headers;
    await open(page, 'keys?prefix=.&flat');
    await link(page, label).click();
    await link(page, 'Edit').click();
    t.is(await valueField(page).inputValue(), draft);
    await save(page);
    const saved = await ask(`GET ${path}`);
    t.not(saved.headers.etag, etag);
    t.is(saved.bytes.toString('latin1'), value);
    t.is(await page.locator('main img').count(), 0);
  }
  await client.put(`long/${'k'.repeat(60_000)}`, 'v');
  await open(page, 'keys?prefix=long/');
  await page.getByRole('link', { name: /^k+…k+$/ }).click();
  await page.getByText('too long for a URL').waitFor();
  t.false(await scrollsSideways(page));
}

/** The value becomes large between the request for its size and the request for its bytes. */
async function openLargeValue({ t, page, client }: Scene): Promise<void> {
  const large = 'x'.repeat(2 * 1024 * 1024);
  await client.put('blob', 'x'.repeat(100_000));
  const isValueRequest = (url: URL): boolean => url.pathname + url.search === '/kv?key=blob';
  const statuses: number[] = [];
  page.on('response', (response) => isValueRequest(new URL(response.url())) && statuses.push(response.status()));
  await page.route(isValueRequest, (route) => client.put('blob', large).then(() => route.continue()));
  await open(page, 'keys/key?key=blob');
  await page.getByText('so it has no preview').waitFor();
  await page.getByText('2,097,152 bytes').waitFor();
  await page.unroute(isValueRequest);
  const [download] = await Promise.all([page.waitForEvent('download'), button(page, 'Download').click()]);
  t.is(statSync(await download.path()).size, large.length);
  t.deepEqual(statuses, [412, 200]);
}

async function actAsShop(scene: Scene, reader: Client): Promise<void> {
  const { t, page, client } = scene;
  await client.put('prices/tea', '3');
  await button(page, 'Log out').click();
  await logIn(page, 'shop', PASSWORD);
  await page.getByText('You do not have the permission to read this key').waitFor();
  await link(page, 'All keys').click();
  await link(page, 'shop/').waitFor();
  t.deepEqual(await names(page), ['prices/', 'shop/']);
  await link(page, 'prices/').click();
  await link(page, 'tea').waitFor();
  t.is(await link(page, 'New key').count(), 0);
  await link(page, 'tea').click();
  await shown(page, '3');
  t.is((await link(page, 'Edit').count()) + (await button(page, 'Delete').count()), 0);

  await open(page, 'keys/hot');
  await page.getByRole('heading', { name: 'Hot keys' }).waitFor();
  while ((await link(page, 'prices/tea').count()) === 0)
    await Promise.all([reader.get('prices/tea'), reader.get('app/items/100'), page.waitForTimeout(50)]);
  t.is(await link(page, 'app/items/100').count(), 0);
  await checkLayout(scene);
}
