/** An Express application with sessions and a rate limit. Its arguments are the cluster's URL and the limit. */
import type { AddressInfo } from 'node:net';
import express from 'express';
import { rateLimit } from 'express-rate-limit';
import session from 'express-session';
import { KeyvalRateLimitStore } from '../../../src/adapters/express-rate-limit.ts';
import { KeyvalSessionStore } from '../../../src/adapters/express-session.ts';

const [url = '', limit] = process.argv.slice(2);
const app = express();
app.use(
  rateLimit({
    store: new KeyvalRateLimitStore(url),
    windowMs: 3_600_000,
    limit: Number(limit),
    keyGenerator: (request) => String(request.query.user),
  }),
);
app.use(session({ store: new KeyvalSessionStore(url), secret: 'test', resave: false, saveUninitialized: false }));
app.get('/', (request, response) => {
  request.session.user ??= String(request.query.user);
  request.session.visits = (request.session.visits ?? 0) + 1;
  response.send(`${request.session.user} ${request.session.visits}`);
});

const server = app.listen(0, '127.0.0.1', () => process.send?.((server.address() as AddressInfo).port));
process.on('disconnect', () => process.exit());
