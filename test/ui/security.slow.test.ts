/** What a real browser lets other origins do with the dashboard, and what happens when a user's access ends. */
import { once } from 'node:events';
import { renameSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { join } from 'node:path';
import type { Browser } from 'playwright-core';
import { needs } from '../helpers/needs.ts';
import { readyNode } from '../helpers/node.ts';
import { folderFor } from '../helpers/notes.ts';
import { HASH, PASSWORD, usersText } from '../helpers/users.ts';
import { logIn, openPage, WAIT_MS } from './support/browser.ts';

const test = needs('chromium').serial;

test('a cross-origin page can link to the dashboard, but cannot embed it in an iframe or write keys', async (t) => {
  // This node needs no login, so only the origin check protects it.
  const node = await readyNode(t);
  const client = await node.client();
  t.teardown(() => client.close());
  const root = `http://${node.address}`;
  const site = createServer((_, response) =>
    response
      .setHeader('Content-Type', 'text/html')
      .end(`<iframe src="${root}/ui/"></iframe><a href="${root}">Open</a>`),
  );
  await once(site.listen(0, '127.0.0.1'), 'listening');
  t.teardown(() => void site.close());
  const dashboard = await openPage(t, `${root}/ui/`);
  const other = await (dashboard.context().browser() as Browser).newPage();
  other.setDefaultTimeout(WAIT_MS);

  await Promise.all([
    other.waitForEvent('console', (message) => message.text().includes('frame-ancestors')),
    other.goto(`http://127.0.0.1:${(site.address() as AddressInfo).port}`),
  ]);

  const post = (options: object): string =>
    `fetch('${root}/kv/k', ${JSON.stringify({ method: 'POST', body: 'v', ...options })}).then(({ status }) => status, () => 'blocked')`;
  const headers = { 'X-Requested-With': 'keyval' };
  t.is(await other.evaluate(post({ headers })), 'blocked');
  await other.evaluate(post({ headers, mode: 'no-cors' }));
  t.is(await client.get('k'), null);
  t.is(await dashboard.evaluate(post({ headers })), 201);

  await other.getByRole('link', { name: 'Open' }).click();
  await other.getByRole('navigation', { name: 'Views' }).waitFor();
});

test('a user whose password is changed, or who is removed, returns to the login form', async (t) => {
  const users = join(folderFor(t), 'users.json');
  const setUsers = (...entries: Parameters<typeof usersText>[0]): void => {
    writeFileSync(`${users}.new`, usersText(entries));
    renameSync(`${users}.new`, users);
  };
  const [anna, bert] = [
    { name: 'anna', read: [''] },
    { name: 'bert', read: [''] },
  ];
  setUsers(anna, bert);
  const { address } = await readyNode(t, { secret: 'swordfish', users });
  const page = await openPage(t, `http://${address}/ui/`, { failedRequests: /401/ });
  const [scheme, , ...keys] = HASH.split(':');
  const changed = { ...anna, passwordHash: [scheme, Buffer.alloc(16).toString('base64url'), ...keys].join(':') };

  for (const [name, entries] of [
    ['anna', [changed, bert]],
    ['bert', [changed]],
  ] as const) {
    await logIn(page, name, PASSWORD);
    setUsers(...entries);
    await page.getByRole('heading', { name: 'Log in' }).waitFor();
    t.regex(await page.getByRole('alert').innerText(), /^Error: your login has ended/);
    t.is(await page.getByRole('navigation', { name: 'Views' }).count(), 0);
  }
});
