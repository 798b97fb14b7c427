/** Schedules in the dashboard, for operators and for users with limited permissions. */
import { connect } from '../helpers/connect.ts';
import { FAILED_AT_MS, storeFailedSchedule, YEARLY } from '../helpers/failed-schedule.ts';
import { needs } from '../helpers/needs.ts';
import { readyNode } from '../helpers/node.ts';
import { PASSWORD } from '../helpers/users.ts';
import { accessibilityProblems, logIn, openPage, scrollsSideways } from './support/browser.ts';
import { dashboardCluster, PATIENT } from './support/cluster.ts';

const PORT = 24_693;

needs('chromium')('a user runs and sees only the schedules under its prefixes, with errors as text', async (t) => {
  const { url, connect, nodes } = await dashboardCluster(t, PORT, '--partitions', '8');
  const root = await connect();
  await using shop = await nodes.connect({ ...PATIENT, user: 'shop', password: PASSWORD });
  const ignore = (): void => undefined;
  root.schedule('billing', { everyMs: 1000 }, ignore).catch(ignore);
  shop.schedule('shop/report', { cron: '30 2 * * *', timeZone: 'Europe/Berlin' }, ignore).catch(ignore);
  const stop = new AbortController();
  const options = { everyMs: 500, signal: stop.signal, onError: () => stop.abort() };
  await t.throwsAsync(
    shop.schedule('shop/mail', options, () => Promise.reject(new Error('<b>no</b> reply'))),
    { code: 'KV_ABORTED' },
  );
  const forbidden = { code: 'KV_FORBIDDEN' };
  await t.throwsAsync(shop.schedule('billing', { everyMs: 1000 }, ignore), forbidden);
  await t.throwsAsync(shop.admin().schedules(), forbidden);
  await t.throwsAsync(shop.admin().removeSchedule('billing'), forbidden);
  await t.throwsAsync(shop.put('.schedulez/shop/a', ''), forbidden);

  const page = await openPage(t, `${url}#/schedules`, { failedRequests: /403|503/ });
  await logIn(page, 'shop', PASSWORD);
  await page.getByText('Error: <b>no</b> reply').waitFor();
  await page.getByText('30 2 * * * Europe/Berlin').waitFor();
  t.is(await page.getByText('billing').count(), 0);
  await page.setViewportSize({ width: 375, height: 800 });
  t.deepEqual(await accessibilityProblems(page), []);
  t.false(await scrollsSideways(page));
  await page.getByRole('link', { name: 'shop/mail' }).click();
  await page.getByRole('button', { name: 'Run again' }).waitFor();
  await storeFailedSchedule(root, 'prices/import', 'Error: no file');
  await page.goto(`${url}#/schedules/show?name=prices/import`);
  await page.getByText('Error: no file').waitFor();
  t.is(await page.getByRole('main').getByRole('button').count(), 0);
  await page.getByText('needs the write permission for prices/import/').waitFor();
  await page.getByRole('link', { name: 'All schedules' }).click();
  await page.getByRole('link', { name: 'prices/import' }).waitFor();
  await page.getByLabel('Prefix').selectOption('shop/');
  await page.getByRole('link', { name: 'prices/import' }).waitFor({ state: 'detached' });
  await page.goto(`${url}#/schedules?prefix=b`);
  await page.getByText('KV_FORBIDDEN').waitFor();
});

needs('chromium')(
  'an operator finds a failed job, reads its error, runs it again, and pauses and resumes it',
  async (t) => {
    const { address } = await readyNode(t, { partitions: 1 });
    await using kv = await connect(address, { ...PATIENT, name: '<i>web-1</i>' });
    const [name, error] = ['billing & tax', 'Error: <img src=x> the bank rejected the batch '.padEnd(500, 'x')];
    await storeFailedSchedule(kv, name, error);
    const ignore = (): void => undefined;
    const broken = { ...YEARLY, onError: ignore };
    kv.schedule('billing', broken, () => Promise.reject(new Error('no invoice'))).catch(ignore);
    const page = await openPage(t, `http://${address}/ui/`);
    await page.getByRole('status').filter({ hasText: '1 schedule has failed.' }).getByRole('link').click();
    const [table, names] = [page.getByRole('region', { name: 'Schedules' }), page.getByRole('rowheader')];
    await names.nth(1).waitFor();
    t.deepEqual(await names.allInnerTexts(), [name, 'billing']);
    t.is(await table.evaluate((element) => element.scrollWidth - element.clientWidth), 0);
    await kv.admin().runSchedule('billing');
    await page.getByRole('row', { name: /^billing manual run failed failed .* Error: no invoice$/ }).waitFor();
    await page.getByLabel('Search').fill('the BANK');
    await names.nth(1).waitFor({ state: 'detached' });
    const confirm = async (button: string, text: RegExp): Promise<void> => {
      await page.getByRole('button', { name: `${button}…` }).click();
      const dialog = page.getByRole('dialog');
      t.regex(await dialog.innerText(), text);
      await dialog.getByRole('button').last().click();
      await dialog.waitFor({ state: 'detached' });
    };
    await page.getByRole('row', { name: 'failed' }).getByRole('link').click();
    await page.getByRole('article').getByText(error).waitFor();
    await page.setViewportSize({ width: 375, height: 800 });
    t.deepEqual(await accessibilityProblems(page), []);
    t.false(await scrollsSideways(page));

    await confirm('Pause', /A run in progress continues/);
    await page.getByText('Paused since').waitFor();
    await confirm('Run now', /for the current time.*does not repeat the failed/s);
    await confirm('Withdraw request', /is cancelled/);
    const times: number[] = [];
    kv.schedule(name, YEARLY, ({ scheduledAt }) => void times.push(scheduledAt.getTime())).catch(ignore);
    await confirm('Run again', /will run for .* 2024/);
    await page.getByRole('article').filter({ hasText: 'succeeded' }).getByText('<i>web-1</i>').waitFor();
    await confirm('Resume', /latest missed occurrence runs/);
    await page.getByText('active', { exact: true }).waitFor();
    t.deepEqual(times, [FAILED_AT_MS]);
    t.is(await page.getByRole('button', { name: 'Run again' }).count(), 0);
  },
);
