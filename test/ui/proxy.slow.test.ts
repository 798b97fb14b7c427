/** The dashboard under a sub-path of examples/nginx.conf, which terminates TLS. */
import { Certificates } from '../../tools/certificates.ts';
import { needs } from '../helpers/needs.ts';
import { startNginx } from '../helpers/nginx.ts';
import { PASSWORD } from '../helpers/users.ts';
import { logIn, openPage } from './support/browser.ts';
import { dashboardCluster } from './support/cluster.ts';

const PORT = 24_740;

needs('chromium', 'nginx')(
  'a restricted user edits, deletes and restores a key through a proxy with TLS and a sub-path',
  async (t) => {
    const { nodes, connect } = await dashboardCluster(t, PORT);
    const client = await connect();
    const key = 'shop/a//../b?c/';
    await client.admin().setPolicy('shop/', { history: 5 });
    await client.put(key, 'before');
    using certificates = new Certificates();
    const proxy = await startNginx(t, {
      upstreams: nodes.endpoints,
      tls: { cert: certificates.options.tlsCert, key: certificates.options.tlsKey },
      edits: [
        ['location / {', 'location /keyval/ {'],
        [/# (?=rewrite )/g, ''],
      ],
    });
    const root = `https://${proxy.address}/keyval/`;
    const page = await openPage(t, root, { ignoreHTTPSErrors: true, failedRequests: /404/ });
    t.is(page.url(), `${root}ui/`);
    const urls: string[] = [];
    page.on('request', (request) => urls.push(request.url()));
    await logIn(page, 'shop', PASSWORD);

    await page.goto(`${root}ui/#/keys/edit?key=${encodeURIComponent(key)}`);
    await page.getByRole('textbox', { name: 'Value' }).fill('after');
    await page.getByRole('button', { name: 'Save' }).click();
    await page.getByLabel('Stored value').getByText('after').waitFor();
    t.is(await client.get(key), 'after');

    await page.getByRole('button', { name: 'Delete' }).click();
    await page.getByRole('button', { name: 'Delete key' }).click();
    await page.getByText('This key does not exist.').waitFor();
    await page.goto(`${root}ui/#/keys?prefix=shop/&deleted`);
    await page.getByRole('link', { name: key }).click();
    await page.locator('summary', { hasText: 'revision' }).first().click();
    await page.getByRole('button', { name: 'Restore' }).click();
    await page.getByRole('button', { name: 'Restore version' }).click();
    await page.getByText('The version was restored.').waitFor();
    t.is(await client.get(key), 'after');
    t.deepEqual(
      urls.filter((url) => !url.startsWith(root)),
      [],
    );
  },
);
