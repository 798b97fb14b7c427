/** The listing of schedules in the dashboard and over HTTP, for users with limited permissions. */
import { needs } from '../helpers/needs.ts';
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
  await page.getByLabel('Prefix').selectOption('shop/');
  await page.getByText('Error: <b>no</b> reply').waitFor();
  await page.getByText('30 2 * * * Europe/Berlin').waitFor();
  t.is(await page.getByText('billing').count(), 0);
  await page.setViewportSize({ width: 375, height: 800 });
  t.deepEqual(await accessibilityProblems(page), []);
  t.false(await scrollsSideways(page));
  await page.goto(`${url}#/schedules?prefix=b`);
  await page.getByText('KV_FORBIDDEN').waitFor();
});
