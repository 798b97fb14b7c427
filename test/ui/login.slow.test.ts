/** Logging in to the dashboard in a real browser, against three real nodes. */
import { needs } from '../helpers/needs.ts';
import { PASSWORD } from '../helpers/users.ts';
import { accessibilityProblems, logIn, openPage } from './support/browser.ts';
import { dashboardCluster, SECRET } from './support/cluster.ts';

const PORT = 24_600;

needs('chromium')(
  'logging in to the dashboard opens the page that the URL named, and stores no credentials in the browser',
  async (t) => {
    const { url } = await dashboardCluster(t, PORT);
    const page = await openPage(t, `${url.replace('ui/', '')}#/locks`, { failedRequests: /401/ });
    const urls: string[] = [];
    page.on('request', (request) => urls.push(request.url()));

    await page.getByLabel('User name').fill('ops');
    await page.getByLabel('Password or secret').fill('wrong');
    await page.getByRole('button', { name: 'Log in' }).click();
    t.regex(await page.getByRole('alert').innerText(), /^KV_UNAUTHORIZED: /);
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
  },
);
