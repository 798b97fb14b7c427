/** The busiest users, clients and keys of three real nodes, in the dashboard. */
import { setTimeout } from 'node:timers/promises';
import { bytesOfText } from '../../src/redis/reply.ts';
import { needs } from '../helpers/needs.ts';
import { PASSWORD } from '../helpers/users.ts';
import { redisClient } from '../redis/support/clients.ts';
import { accessibilityProblems, logIn, openPage, scrollsSideways } from './support/browser.ts';
import { dashboardCluster } from './support/cluster.ts';

const PORT = 24_781;

needs('chromium')('the Top view shows names as text, and only what the user may see', async (t) => {
  const { url, connect, nodes } = await dashboardCluster(t, PORT, '--partitions', '4');
  const kv = await connect({ name: '<i>web-1</i>' });
  const redis = await redisClient(t, nodes.endpoints[1] as string);
  await redis.call('AUTH', 'shop', bytesOfText(PASSWORD));
  let isRunning = true;
  const load = (async (): Promise<void> => {
    while (isRunning)
      await Promise.all([kv.get('<b>private</b>\n'), redis.call('INCR', 'shop/visits'), setTimeout(50)]);
  })();
  t.teardown(() => {
    isRunning = false;
    return load;
  });
  const page = await openPage(t, `${url}#/top`);
  await logIn(page, 'ops', PASSWORD);
  await page.getByRole('row', { name: '<i>web-1</i> No user Native' }).waitFor();
  await page.getByRole('row', { name: 'Unnamed shop Redis' }).waitFor();
  await page.getByRole('link', { name: '<b>private</b>\\n' }).waitFor();
  const name = page.getByRole('row', { name: 'Unnamed shop Redis' }).getByText('shop', { exact: true });
  // The column's heading is as wide as the real name, so a longer one takes its place during the measurement.
  const lines = await name.evaluate((element) => {
    const text = element.firstChild;
    if (text === null) return 0;
    text.nodeValue = 'payment-gateway-eu-west';
    const { length } = element.getClientRects();
    text.nodeValue = 'shop';
    return length;
  });
  t.is(lines, 1, 'the name is on one line');
  await page.setViewportSize({ width: 375, height: 800 });
  t.deepEqual(await accessibilityProblems(page), []);
  t.false(await scrollsSideways(page));
  t.true(
    await page.evaluate<boolean>(
      "[...document.querySelectorAll('.scroll')].every((one) => one.scrollWidth <= one.clientWidth)",
    ),
  );
  await page.getByRole('link', { name: 'Writes' }).click();
  await page.getByText('private').waitFor({ state: 'detached' });
  await page.getByText('shop/visits').waitFor();
  t.is(await page.getByText('private').count(), 0);

  await page.getByRole('link', { name: 'All', exact: true }).click();
  await page.getByRole('button', { name: 'Log out' }).click();
  await logIn(page, 'shop', PASSWORD);
  await page.getByText('needs the admin permission').waitFor();
  await page.getByText('shop/visits').waitFor();
  t.is(await page.getByText(/private|web-1/).count(), 0);
});
