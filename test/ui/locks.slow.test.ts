/** The Locks views in a real browser, against three real nodes. */
import type { Locator } from 'playwright-core';
import { needs } from '../helpers/needs.ts';
import { PASSWORD } from '../helpers/users.ts';
import { accessibilityProblems, logIn, openPage, scrollsSideways } from './support/browser.ts';
import { dashboardCluster } from './support/cluster.ts';
import { queueFor } from './support/locks.ts';

const PORT = 24_670;
const HOSTILE = '<img src=x onerror=alert(1)>\u202e';
const HOSTILE_SHOWN = '<img src=x onerror=alert(1)>\\u202e';

/** Returns whether an element is visible at a width of 375 px without scrolling sideways. */
function fitsScreen(element: Locator): Promise<boolean> {
  return element.evaluate((node) => node.getBoundingClientRect().right <= 375);
}

/** Returns whether the text of an element ends within its table cell and the window. */
function isUnclipped(element: Locator): Promise<boolean> {
  return element.evaluate((node) => {
    const { right } = node.getBoundingClientRect();
    return right <= node.closest('th').getBoundingClientRect().right && right <= node.ownerDocument.body.clientWidth;
  });
}

needs('chromium')('an operator can find, inspect and forcibly release a lock in the dashboard', async (t) => {
  const { url, connect } = await dashboardCluster(t, PORT, '--partitions', '8');
  const named = (name: string) => connect({ name });
  const [alice, bob, hostile] = await Promise.all([named('alice'), named('bob'), named(HOSTILE)]);
  // A late confirmation gets 409. On a busy machine, the query for one lock can get 503, and the page repeats it.
  const page = await openPage(t, `${url}#/locks`, { failedRequests: /409|503/ });
  const table = (name: string) => page.getByRole('region', { name, exact: true });
  const link = (name: string) => page.getByRole('link', { name, exact: true });
  const lockBox = (key: string) => page.locator('svg a').filter({ hasText: key });
  const checkPage = async (): Promise<void> => {
    t.deepEqual(await accessibilityProblems(page), []);
    t.false(await scrollsSideways(page));
  };
  await page.setViewportSize({ width: 375, height: 800 });
  await logIn(page, 'ops', PASSWORD);
  await page.getByText('No lock is held').waitFor();

  const order = await alice.lock('shop/order', { label: 'checkout' });
  const lost = new Promise((resolve) => order.on('lost', resolve));
  const { granted } = await queueFor(bob, 'shop/order');
  await hostile.lock(Uint8Array.of(0x6b, 0xff));
  await Promise.all([alice.lock('left'), hostile.lock('right')]);
  await Promise.all([queueFor(alice, 'right'), queueFor(hostile, 'left')]);
  await page.getByText('4 locks.').waitFor();
  const holder = table('Held locks').getByText(HOSTILE_SHOWN).first();
  await holder.waitFor();
  t.true(await fitsScreen(holder));
  await checkPage();

  // This lock would now move to the top of the table, but its link keeps the focus. Only an incomplete listing, which
  // a busy machine can cause, may remove the row.
  const listings: Promise<boolean>[] = [];
  page.on('response', (response) => {
    if (response.url().endsWith('/locks'))
      listings.push(
        response.json().then(
          ({ truncated }) => truncated,
          () => false,
        ),
      );
  });
  await link('k\\xff').focus();
  for (const client of [alice, bob]) client.lock(Uint8Array.of(0x6b, 0xff), { waitMs: 600_000 }).catch(() => undefined);
  await page.getByText('2 waiting').waitFor();
  const hasStayed = (await page.locator('tbody tr:not(:first-child) a:focus').count()) === 1;
  t.true(hasStayed || (await Promise.all(listings)).includes(true));
  await link('k\\xff').press('Enter');
  await table('Holders').getByText(HOSTILE_SHOWN).waitFor();
  t.is(page.url(), `${url}#/locks/show?key=k%FF`);

  await page.goto(`${url}#/locks/graph`);
  await page.getByText('Possible deadlock').waitFor();
  await table('Waits').getByText('Cycle 1').first().waitFor();
  await page.locator('svg .box.cycle .name').getByText('<img src=x…(1)>\\u202e').waitFor();
  for (const box of await page.locator('.box.cycle > rect').all()) t.true(await fitsScreen(box));
  await checkPage();
  await lockBox('shop/order').click();
  await table('Queue').getByText('bob').waitFor();

  await link('All locks').click();
  await alice.lock('long'.repeat(300));
  await table('Held locks').getByText('too long to open here (1,200 bytes). Use keyval locks show KEY').waitFor();
  t.true(await fitsScreen(page.getByText('2 waiting')));
  const payment = 'orders/0b1f6c1e-52a7-4c0e-9d3b-7f41a2c9e8d5/payment';
  await alice.lock(payment);
  for (const width of [1280, 375]) {
    await page.setViewportSize({ width, height: 800 });
    t.true(await isUnclipped(table('Held locks').getByText(payment)));
  }
  await page.getByRole('searchbox').fill('k\\xff');
  await page.getByText('1 lock.').waitFor();
  await link('k\\xff').waitFor();
  await page.getByRole('searchbox').fill('CHECKOUT');
  await page.waitForURL(`${url}#/locks?search=CHECKOUT`);
  await page.getByText('1 lock.').waitFor();
  await link('shop/order').click();
  t.true(await fitsScreen(page.getByRole('button', { name: 'Break…' })));
  await page.getByRole('button', { name: 'Break…' }).click();
  const dialog = page.getByRole('dialog');
  t.regex(await dialog.innerText(), /alice will lose shop\/order.*may keep working/s);
  await queueFor(hostile, 'shop/order');
  await page.locator('[aria-label=Queue]').getByText(HOSTILE_SHOWN).waitFor();
  await checkPage();
  await dialog.getByRole('button', { name: 'Break lock' }).click();
  t.like(await lost, { cause: 'broken' });
  const next = await granted;
  await table('Recent losses').getByText('Broken by ops@').waitFor();
  await page.locator('main:focus').waitFor();

  // A confirmation that arrives after the holder has changed does not break the new holder's lock.
  await table('Holders').getByRole('row', { name: /bob/ }).getByRole('button').click();
  await next.release();
  await page.locator('[aria-label=Holders]').getByText(HOSTILE_SHOWN).waitFor();
  await dialog.getByRole('button', { name: 'Break lock' }).click();
  await page.getByText('The holder had already released the lock.').waitFor();
  await dialog.waitFor({ state: 'detached' });
  await page.locator('main:focus').waitFor();
  t.is((await alice.admin().lock('shop/order')).lock?.holders[0]?.name, HOSTILE);

  // Each holder of a semaphore is shown with its own limit.
  bob.on('warning', () => undefined);
  await alice.semaphore('gpu', 2).acquire();
  await bob.semaphore('gpu', 4).acquire({ permits: 2 });
  await page.goto(`${url}#/locks/show?key=gpu`);
  await table('Holders').getByText('1 of 2 permits').waitFor();
  await table('Holders').getByText('2 of 4 permits').waitFor();

  // The reply imitates an expired lease: the token is no longer held, and appears among the losses.
  await table('Holders').getByRole('row', { name: /alice/ }).getByRole('button').click();
  await page.route(/token=/, async (route) => {
    await route.fetch();
    await route.fulfill({ status: 409, json: { code: 'KV_NOT_HELD', message: 'the lock is not held' } });
  });
  await dialog.getByRole('button', { name: 'Break lock' }).click();
  await page.getByText('The holder had already lost the lock.').waitFor();
  await page.goBack();

  await queueFor(bob, 'shop/order');
  await page.getByRole('button', { name: 'Log out' }).click();
  await logIn(page, 'shop', PASSWORD);
  await table('Holders').waitFor();
  t.is(await page.getByRole('button', { name: 'Break…' }).count(), 0);
  await link('All locks').click();
  await page.getByText('1 lock.').waitFor();
  await link('Wait-for graph').click();
  await lockBox('shop/order').waitFor();
  t.is(await lockBox('left').count(), 0);
});
