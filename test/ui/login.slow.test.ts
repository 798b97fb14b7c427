/** Logging in to the dashboard in a real browser, against three real nodes with TLS. */
import { Certificates } from '../../tools/certificates.ts';
import { needs } from '../helpers/needs.ts';
import { PASSWORD } from '../helpers/users.ts';
import { accessibilityProblems, logIn, openPage } from './support/browser.ts';
import { dashboardCluster, SECRET } from './support/cluster.ts';

const PORT = 24_600;

needs('chromium')(
  'a login over TLS works on every node, opens the page that the URL named, and stores no credentials in the browser',
  async (t) => {
    using certificates = new Certificates();
    const { nodes, connect } = await dashboardCluster(t, PORT, ...certificates.args);
    const urlOf = (endpoint: string | undefined): string => `https://${endpoint}/ui/`;
    const url = urlOf(nodes.endpoints[0]);
    const page = await openPage(t, `${url.replace('ui/', '')}#/locks`, {
      failedRequests: /401/,
      ignoreHTTPSErrors: true,
      origins: nodes.endpoints.map(urlOf),
    });
    const urls: string[] = [];
    page.on('request', (request) => urls.push(request.url()));

    await page.getByLabel('User name').fill('ops');
    await page.getByLabel('Password or secret').fill('wrong');
    await page.getByRole('button', { name: 'Log in' }).click();
    t.regex(await page.getByRole('alert').innerText(), /^Error: the user name or the password is wrong/);
    t.is(await page.getByText('not encrypted').count(), 0);
    t.deepEqual(await accessibilityProblems(page), []);

    await logIn(page, 'ops', PASSWORD);
    await page.getByRole('heading', { name: 'Locks', level: 1 }).waitFor();
    t.is(page.url(), `${url}#/locks`);
    t.deepEqual(await page.context().storageState({ indexedDB: true }), { cookies: [], origins: [] });
    t.is(await page.evaluate('sessionStorage.length'), 0);

    await page.getByRole('button', { name: 'Log out' }).click();
    await logIn(page, '', SECRET);
    await page.reload();
    await page.getByRole('heading', { name: 'Log in' }).waitFor();
    t.false(urls.some((requested) => /fish|secret/.test(requested)));

    // Every node accepts the user's login, shows the previous node's write, and applies the same permissions.
    const client = await connect({ tls: { caFile: certificates.options.tlsCa } });
    let value = 'initial';
    await client.put('shop/note', value);
    for (const endpoint of nodes.endpoints) {
      await page.goto(`${urlOf(endpoint)}#/keys/edit?key=shop/note`);
      await logIn(page, 'shop', PASSWORD);
      const field = page.getByRole('textbox', { name: 'Value' });
      t.is(await field.inputValue(), value);
      value = `through ${endpoint}`;
      await field.fill(value);
      await page.getByRole('button', { name: 'Save' }).click();
      await page.getByLabel('Stored value').getByText(value).waitFor();
      await page.goto(`${urlOf(endpoint)}#/keys/edit?key=prices/tea`);
      await page.getByText('You do not have the permission to change this key').waitFor();
    }
    t.is(await client.get('shop/note'), value);
  },
);
