/** A browser follows a redirect as soon as it has the headers, while express-session is still saving the session. */
import { once } from 'node:events';
import type { AddressInfo } from 'node:net';
import express from 'express';
import session from 'express-session';
import { KeyvalSessionStore } from '../../src/adapters/express-session.ts';
import { reservePort } from '../../tools/reserve-port.ts';
import { until } from '../helpers/http.ts';
import { needs } from '../helpers/needs.ts';
import { servingCluster } from '../helpers/process-cluster.ts';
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

needs('chromium')(`in Chromium, all of ${LOGINS} logins are visible on the page after the redirect`, async (t) => {
  const cluster = await servingCluster(t, await reservePort());
  await using kv = await cluster.client();
  await until(async () => (await kv.admin().partitions()).every(({ inSync }) => inSync.length === 3));
  const app = express();
  app.get(['/', '/favicon.ico'], (_, response) => response.send('<title>Log in</title>'));
  app.use(session({ store: new KeyvalSessionStore(kv), secret: 'test', resave: false, saveUninitialized: false }));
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
  t.is(await page.evaluate(LOG_IN_REPEATEDLY), LOGINS);
});
