/** A browser follows a redirect as soon as it has the headers, while express-session is still saving the session. */

import { once } from 'node:events';
import type { AddressInfo } from 'node:net';
import type { ExecutionContext } from 'ava';
import express, { type RequestHandler } from 'express';
import session, { type SessionData, type Store } from 'express-session';
import { KeyvalSessionStore } from '../../src/adapters/express-session.ts';
import type { Client } from '../../src/client/client.ts';
import { reservePort } from '../../tools/reserve-port.ts';
import { needs } from '../helpers/needs.ts';
import { servingCluster } from '../helpers/process-cluster.ts';
import { untilThreeInSync } from '../helpers/replicas.ts';
import { openPage } from '../ui/support/browser.ts';

const LOGINS = 500;

/** Chromium's network stack follows the redirects of `fetch` like those of a form, without rendering each page. */
const LOG_IN_REPEATEDLY = `(async () => {
  let loggedIn = 0;
  for (let count = 0; count < ${LOGINS}; count += 1) {
    const response = await fetch('/login/user' + count, { method: 'POST' });
    if (response.redirected && (await response.text()) === 'user' + count) loggedIn += 1;
  }
  return loggedIn;
})()`;

/** Hides the request from the store, which therefore cannot hold back the response. */
class HastyStore extends KeyvalSessionStore {
  override set(id: string, data: SessionData, callback?: (error?: unknown) => void): Promise<void> {
    return super.set(id, { ...data }, callback) as never;
  }
}

/** Logs in repeatedly, and returns how often the next page shows the user. `storesOf` returns the stores of both pages. */
async function countLogins(
  t: ExecutionContext,
  storesOf: (one: Client, other: Client) => [Store, Store],
): Promise<unknown> {
  const cluster = await servingCluster(t, await reservePort());
  await using kv = await cluster.connect();
  await using other = await cluster.connect();
  await untilThreeInSync(kv.admin());
  const app = express();
  app.get(['/', '/favicon.ico'], (_, response) => response.send('<title>Log in</title>'));
  const sessions = (store: Store): RequestHandler =>
    session({ store, secret: 'test', resave: false, saveUninitialized: false });
  const [loginStore, accountStore] = storesOf(kv, other);
  app.use('/login', sessions(loginStore));
  app.use('/account', sessions(accountStore));
  app.post('/login/:user', (request, response, next) => {
    request.session.regenerate((error) => {
      if (error) return next(error);
      request.session.user = request.params.user;
      response.redirect('/account');
    });
  });
  app.get('/account', (request, response) => response.send(request.session.user ?? 'nobody'));
  const server = app.listen(0, '127.0.0.1');
  t.teardown(() => void server.close());
  await once(server, 'listening');

  const page = await openPage(t, `http://127.0.0.1:${(server.address() as AddressInfo).port}/`);
  return await page.evaluate(LOG_IN_REPEATEDLY);
}

needs('chromium')(
  `in Chromium, the page after a login redirect sees the logged-in session in all ${LOGINS} attempts`,
  async (t) => {
    t.is(await countLogins(t, (kv) => [new HastyStore(kv), new HastyStore(kv)]), LOGINS);
  },
);

needs('chromium')(
  `in Chromium, the page after a login redirect sees the session even if it is read over a different keyval connection (${LOGINS} logins)`,
  async (t) => {
    t.is(await countLogins(t, (kv, other) => [new KeyvalSessionStore(kv), new KeyvalSessionStore(other)]), LOGINS);
  },
);
