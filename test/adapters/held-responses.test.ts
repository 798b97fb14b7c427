/** No byte of a response leaves before the write of its session has ended. */
import { once } from 'node:events';
import type { AddressInfo } from 'node:net';
import { setImmediate } from 'node:timers/promises';
import test from 'ava';
import express, { type Request } from 'express';
import session from 'express-session';
import { KeyvalSessionStore } from '../../src/adapters/express-session.ts';
import { FileNode } from '../helpers/node.ts';

const node = new FileNode();
const ignore = (): void => undefined;

const changes: Readonly<Record<string, [change: (request: Request) => unknown, user: string]>> = {
  'destroy without a callback': [(request) => request.session.destroy(undefined as never), 'nobody'],
  'unsetting the session': [(request) => Object.assign(request, { session: null }), 'nobody'],
  'regenerate that is not awaited': [(request) => request.session.regenerate(ignore), 'nobody'],
  'save without a callback': [(request) => Object.assign(request.session, { user: 'bob' }).save(), 'bob'],
};

for (const [name, [change, user]] of Object.entries(changes)) {
  test(`when an Express handler changes the session (${name}) and redirects, the response waits for the session store's write`, async (t) => {
    const kv = await node.client();
    const store = new KeyvalSessionStore(kv);
    const app = express();
    app.use(session({ store, secret: 'test', resave: true, saveUninitialized: false, unset: 'destroy' }));
    app.get('/login', (request, response) => {
      request.session.user = 'ada';
      response.send('welcome');
    });
    app.get('/user', (request, response) => response.send(request.session.user ?? 'nobody'));
    const whileBlocked = Promise.withResolvers<unknown>();
    app.get('/change', async (request, response) => {
      const { socket } = request;
      const sentBytes = (): number => socket.bytesWritten - socket.writableLength;
      const before = sentBytes();
      // The reservation keeps the store's write from being sent.
      const reservation = kv.dispatcher.order.reserve([`session/${request.sessionID}`]);
      change(request);
      response.redirect('/user');
      await setImmediate();
      whileBlocked.resolve({ bytes: sentBytes() - before, headersSent: response.headersSent });
      reservation.release();
    });
    const server = app.listen(0, '127.0.0.1');
    t.teardown(() => void server.close());
    await once(server, 'listening');
    const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;

    const login = await fetch(`${url}/login`);
    await login.text();
    const page = await fetch(`${url}/change`, { headers: { cookie: login.headers.get('set-cookie') ?? '' } });
    t.deepEqual(await whileBlocked.promise, { bytes: 0, headersSent: true });
    t.is(await page.text(), user);
  });
}
