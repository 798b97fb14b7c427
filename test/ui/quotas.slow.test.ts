/** The use of the quotas of three real nodes, in the dashboard. */
import { needs } from '../helpers/needs.ts';
import { fillQuota, MIB } from '../helpers/quotas.ts';
import { PASSWORD } from '../helpers/users.ts';
import { accessibilityProblems, logIn, openPage, scrollsSideways } from './support/browser.ts';
import { dashboardCluster } from './support/cluster.ts';

const PORT = 24_797;

needs('chromium')(
  'the dashboard shows the use of the quotas that the user may read, with prefixes as text',
  async (t) => {
    const { url, connect } = await dashboardCluster(t, PORT, '--partitions', '4');
    const kv = await connect();
    for (const prefix of ['shop/', '<b>private</b>\n', 'w'.repeat(256), ''])
      await kv.admin().setPolicy(prefix, { quotaBytes: MIB });
    await fillQuota(kv, '<b>private</b>\n', 90);
    await fillQuota(kv, 'shop/', 50);
    const page = await openPage(t, url);
    await logIn(page, 'ops', PASSWORD);
    await page.getByRole('row', { name: '<b>private</b>\\n 922 KiB of 1 MiB' }).waitFor();
    await page.getByRole('row', { name: 'All other keys 0 B of 1 MiB' }).waitFor();
    await page.getByText('90 % of the quota of the prefix "<b>private</b>\\n"').waitFor();
    await page.getByRole('row', { name: '90% nearly full' }).waitFor();
    await t.throwsAsync(kv.put('shop/large', 'x'.repeat(600_000)), { code: 'KV_OUT_OF_MEMORY' });
    await page.getByRole('row', { name: 'shop/ 512 KiB of 1 MiB 50% writes rejected' }).waitFor();
    await page.setViewportSize({ width: 375, height: 800 });
    t.deepEqual(await accessibilityProblems(page), []);
    t.false(await scrollsSideways(page));

    await page.getByRole('button', { name: 'Log out' }).click();
    await logIn(page, 'shop', PASSWORD);
    const row = page.getByRole('row', { name: 'shop/ 512 KiB of 1 MiB' });
    await row.waitFor();
    t.is(await page.getByText(/private|All other keys/).count(), 0);
    await page.goto(`${url}#/keys?prefix=shop/&usage`);
    await page.getByRole('button', { name: 'Count again' }).waitFor();
    await row.waitFor();
  },
);
