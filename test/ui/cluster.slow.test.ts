/** The Cluster view and the stale banner in a real browser, while nodes die and return. */

import type { Locator } from 'playwright-core';
import { needs } from '../helpers/needs.ts';
import { servingCluster } from '../helpers/process-cluster.ts';
import { secretFile } from '../helpers/secret-file.ts';
import { accessibilityProblems, logIn, openPage, scrollsSideways } from './support/browser.ts';
import { dashboardCluster, PATIENT, SECRET } from './support/cluster.ts';

const PORT = 24_630;

needs('chromium')(
  'the dashboard shows a failover, a lost majority, and the outage of the node that serves it',
  async (t) => {
    t.timeout(180_000);
    const nodes = await servingCluster(t, PORT, {
      hasState: true,
      args: ['--secret-file', secretFile(t, SECRET), '--partitions', '128'],
    });
    const client = await nodes.connect({ ...PATIENT, secret: SECRET });
    t.teardown(() => client.close());
    await client.put('key', 'value');
    const [partition] = await client.admin().partitions();
    const victim = nodes.endpoints.indexOf(partition?.target[0] as string);
    const [serving, other] = [(victim + 1) % 3, (victim + 2) % 3];
    const page = await openPage(t, `http://${nodes.endpoints[serving]}/ui/`, { failedRequests: /net::ERR_|503/ });
    await logIn(page, '', SECRET);

    const region = (name: string): Locator => page.getByRole('region', { name, exact: true });
    const row = (name: string, index: number): Locator =>
      region(name)
        .getByRole('row')
        .filter({ hasText: nodes.endpoints[index] as string });
    const badge = (text: string): Locator => page.getByRole('banner').getByText(text, { exact: true });
    const banner = (text: string): Locator => page.getByRole('alert').filter({ hasText: text });
    await region('Health').getByText('can lose 1 node and stay available').waitFor();
    await row('Partition map', victim)
      .getByRole('img', { name: /^primary/ })
      .first()
      .waitFor();
    await page.getByRole('img', { name: /^Chart of requests per second\. Highest values: Reads/ }).waitFor();

    await page.getByText('It is normal for a node to hold replicas but no primaries').waitFor();

    await nodes.node(victim).kill();
    await row('Partition map', victim).getByRole('img', { name: 'missing, changed recently' }).first().waitFor();
    await row('Nodes', victim).getByText('down', { exact: true }).waitFor();
    // The map is loaded separately from the node table, and can show a failover that is only partly done.
    const missing = row('Partition map', victim).getByRole('img', { name: /^missing/ });
    await missing.nth(63).waitFor();
    await region('Partition map')
      .getByRole('img', { name: /^primary/ })
      .nth(63)
      .waitFor();
    t.is(await missing.count(), 64);
    await page.getByText(`${nodes.endpoints[victim]} is down.`).waitFor();
    await badge('Degraded').waitFor();
    await page.getByRole('button', { name: 'Next' }).press('Enter');
    await page.getByText('65–128 of 128').waitFor();
    t.deepEqual(await accessibilityProblems(page), []);

    await nodes.node(other).kill();
    await banner('cannot reach a majority').getByText('unreachable only from this node').waitFor();
    await page.getByText('Outdated', { exact: true }).waitFor();

    await nodes.node(serving).kill();
    await banner('The data below is stale').waitFor();
    await badge('Unknown').waitFor();
    await page.emulateMedia({ colorScheme: 'dark' });
    await page.setViewportSize({ width: 375, height: 700 });
    t.deepEqual(await accessibilityProblems(page), []);
    t.false(await scrollsSideways(page));
    await page.getByRole('link', { name: 'Locks', exact: true }).click();
    await banner('The data below is stale').locator(`a[href="http://${nodes.endpoints[other]}/ui/#/locks"]`).waitFor();
    await page.getByRole('link', { name: 'Cluster', exact: true }).click();

    for (const index of [serving, other]) nodes.node(index).launch();
    await page.getByText('2 of 3', { exact: true }).waitFor();
    await banner('The data below').waitFor({ state: 'detached' });
  },
);

/** Resolves with the smallest distance from a canvas's right edge to a time label that is centred on the plot's edge. */
const TIME_LABEL_MARGIN = `new Promise((resolve) => {
  const { fillText } = CanvasRenderingContext2D.prototype;
  const margins = [];
  CanvasRenderingContext2D.prototype.fillText = function (text, ...position) {
    fillText.call(this, text, ...position);
    if (this.textAlign !== 'center') return;
    const plot = this.canvas.parentElement.querySelector('.u-over').getBoundingClientRect();
    margins.push(this.canvas.getBoundingClientRect().right - plot.right - this.measureText(text).width / 2);
    setTimeout(() => resolve(Math.min(...margins)));
  };
})`;

needs('chromium')('the node table and the time labels of the charts fit a window of 1200 px', async (t) => {
  const { url } = await dashboardCluster(t, PORT + 1, '--max-memory', '512M', '--zone', 'eu-central-1a');
  // Canadian French writes a time with its units, which makes the labels much wider.
  for (const locale of ['en-GB', 'fr-CA']) {
    const page = await openPage(t, url, { viewport: { width: 1200, height: 800 }, locale });
    await logIn(page, '', SECRET);
    const table = page.locator('.scroll[aria-label="Nodes"]');
    await table.getByText('of 512 MiB').nth(2).waitFor();
    t.is(await table.evaluate((element) => element.scrollWidth - element.clientWidth), 0);
    await page.getByRole('img', { name: /^Chart of requests per second\. Highest values/ }).waitFor();
    const margin = await page.evaluate<number>(TIME_LABEL_MARGIN);
    t.true(margin >= 0, `a label in ${locale} is clipped by ${-margin} px`);
  }
});
