/** The dashboard under a sub-path of examples/nginx.conf, which terminates TLS. */
import { Certificates } from '../../tools/certificates.ts';
import { needs } from '../helpers/needs.ts';
import { startNginx } from '../helpers/nginx.ts';
import { PASSWORD } from '../helpers/users.ts';
import { logIn, openPage } from './support/browser.ts';
import { dashboardCluster } from './support/cluster.ts';

const PORT = 24_740;

needs('chromium', 'nginx')('the dashboard reads and writes through a proxy with TLS and a sub-path', async (t) => {
  const { nodes, connect } = await dashboardCluster(t, PORT);
  const client = await connect();
  const key = 'a//../b?c/';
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
  const page = await openPage(t, root, { ignoreHTTPSErrors: true });
  t.is(page.url(), `${root}ui/`);
  const urls: string[] = [];
  page.on('request', (request) => urls.push(request.url()));
  await logIn(page, 'ops', PASSWORD);

  await page.goto(`${root}ui/#/keys/edit?key=${encodeURIComponent(key)}`);
  await page.getByRole('textbox', { name: 'Value' }).fill('after');
  await page.getByRole('button', { name: 'Save' }).click();
  await page.getByLabel('Stored value').getByText('after').waitFor();
  t.is(await client.get(key), 'after');
  t.deepEqual(
    urls.filter((url) => !url.startsWith(root)),
    [],
  );
});
