/**
 * A small shop that keeps running while its keyval cluster fails and restarts. See docs/guide/service.md.
 * Needs Node.js 26 or newer. Run it in a clone, or copy this folder into a project that depends on keyval, express,
 * express-session, express-rate-limit, keyv and zod, and has "type": "module" in its package.json.
 *
 *     SESSION_SECRET=change-me node examples/service/service.ts
 */
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import type { ServerResponse } from 'node:http';
import { hostname } from 'node:os';
import { setTimeout as sleep } from 'node:timers/promises';
import express, { type NextFunction, type Request, type Response } from 'express';
import { rateLimit } from 'express-rate-limit';
import session from 'express-session';
import Keyv from 'keyv';
import { connect, KeyvalError, type Leadership, type Ownership } from 'keyval';
import { KeyvalRateLimitStore } from 'keyval/express-rate-limit';
import { KeyvalSessionStore } from 'keyval/express-session';
import { KeyvalStore } from 'keyval/keyv';
import { z } from 'zod';

declare module 'express-session' {
  interface SessionData {
    cart?: string[];
  }
}

const { HOST = '127.0.0.1', PORT = '3000', SHOP = 'shop', CONCURRENT_REPORTS = '2', SESSION_SECRET } = process.env;
const { KEYVAL_ENDPOINTS, EVENTS_ORIGIN = 'http://127.0.0.1:6234', CURRENCY = 'EUR' } = process.env;
if (!SESSION_SECRET) throw new Error('set SESSION_SECRET to the same random string in every copy of the service');
/** Unique to this process, so that it never waits for the registration of a crashed predecessor. */
const instance = `${hostname()}-${process.pid}-${Date.now()}`;
const DAY_MS = 86_400_000;
const WAREHOUSES = ['north', 'east', 'south', 'west'];

const kv = await connect(KEYVAL_ENDPOINTS, { startOffline: true });
kv.on('connected', () => console.log('connected to keyval'));
kv.on('disconnected', () => console.log('disconnected from keyval'));
kv.on('warning', ({ message }) => console.warn(message));

// The braces put all keys into one partition, so that transactions and fences can use any of them together.
const PREFIX = `{${SHOP}}/`;
const shop = kv.namespace(PREFIX);
const storedSettings = shop.namespace('settings/', { schema: z.string().max(200) });
const sold = shop.namespace('sold/', { codec: 'json', schema: z.int().nonnegative() });
const orders = shop.namespace('orders/', { codec: 'json', schema: z.object({ product: z.string() }) });
const prices = shop.namespace('prices/', { codec: 'json', schema: z.object({ cents: z.int(), quotedAt: z.int() }) });
const stock = shop.namespace('stock/');
const instances = shop.namespace('instances/');
const reportSlots = shop.semaphore('reports', Number(CONCURRENT_REPORTS));

let settings: ReadonlyMap<string, string | null> = new Map();
let leadership: Leadership | undefined;
let lastOrder: string | undefined;
const ownerships = new Map<string, Ownership>();

const cache = new Keyv(new KeyvalStore(kv, { prefix: `${PREFIX}cache/` }));
cache.on('error', (error) => console.error(`cache: ${error.message}`));
const limiter = rateLimit({
  store: new KeyvalRateLimitStore(kv, { prefix: `${PREFIX}rate-limit/` }),
  windowMs: 60_000,
  limit: 10_000,
  passOnStoreError: true,
});
const sessions = session({
  store: new KeyvalSessionStore(kv, { prefix: `${PREFIX}sessions/` }),
  secret: SESSION_SECRET,
  resave: false,
  saveUninitialized: false,
});
const page = readFileSync(new URL('page.html', import.meta.url), 'utf8');
const app = express();

app.param('id', (_request, response, next, id) => (/^[\w-]{1,64}$/.test(id) ? next() : response.sendStatus(404)));

// These pages work without the cluster.

app.get('/', (_request, response) => {
  response.send(page.replace('EVENTS_URL', `${EVENTS_ORIGIN}/kv/${encodeURI(PREFIX)}settings/?watch`));
});

app.get('/status', (_request, response) => {
  const term = leadership?.held ? String(leadership.token) : undefined;
  const warehouses = [...ownerships].flatMap(([name, { held, token }]) => (held ? { name, token: `${token}` } : []));
  response.json({ instance, connected: kv.connected, term, warehouses, lastOrder });
});

app.get('/products/:id', limiter, async (request: Request<{ id: string }>, response) => {
  let product = await cache.get(request.params.id);
  if (product === undefined) {
    product = { id: request.params.id, loadedAt: Date.now() }; // Query your database here.
    await cache.set(request.params.id, product, 60_000);
  }
  response.json({ product, banner: settings.get('banner') ?? 'Welcome' });
});

app.get('/prices/:id', async (request, response) => {
  const price = await prices.cached(request.params.id, { ttlMs: 60_000, staleMs: 10_000 }, async () => {
    return { cents: 400, quotedAt: Date.now() }; // Query your supplier here. Only one copy does so at a time.
  });
  response.json(price);
});

app.post('/views/:id', (request, response) => {
  // The response does not wait for this write, but kv.drain() does.
  shop.incr(`views/${request.params.id}`, 1, { ttlMs: DAY_MS }).catch((error) => console.error(error.message));
  response.sendStatus(202);
});

// These pages need the cluster, and respond with 503 while it is unavailable.

app.use('/cart', sessions);
app.get('/cart', (request, response) => response.json(request.session.cart ?? []));
app.post('/cart/:id', (request, response, next) => {
  request.session.cart = [...(request.session.cart ?? []), request.params.id];
  request.session.save((error) => (error ? next(error) : response.json(request.session.cart)));
});

app.post('/orders/:id', async (request, response) => {
  const { id } = request.params;
  const count = await sold.transaction(async (tx) => {
    const total = ((await tx.get(id)) ?? 0) + 1;
    tx.put(id, total);
    tx.in(orders).publish(id, { product: id });
    return total;
  });
  response.json({ sold: count });
});

app.post('/reports', async (_request, response) => {
  const report = await reportSlots.withPermit({ waitMs: 10_000 }, async (permit) => {
    const text = `report of ${new Date().toISOString()}`; // Do the expensive work here.
    await shop.put('reports/latest', text, { fence: permit });
    return text;
  });
  response.json({ report });
});

app.get('/cluster', async (_request, response) => {
  const names = await Array.fromAsync(instances.scan(), ({ key }) => key);
  const [sweptAt, ratesAt] = await shop.getMany(['sweeper/swept-at', 'rates/updated-at']);
  response.json({ instances: names, sweptAt, ratesAt, countedAt: await stock.getMany(WAREHOUSES) });
});

app.use((error: Error, _request: Request, response: Response, next: NextFunction) => {
  if (!(error instanceof KeyvalError)) return next(error);
  console.error(error.message);
  // express-session reports a failure to renew a session after the response has started.
  if (!response.headersSent) response.status(503).json({ error: error.code });
});

// These tasks wait for the cluster, outlast its outages, and reject only if they cannot continue.

async function followSettings(): Promise<void> {
  const mirror = await storedSettings.mirror(); // It ignores invalid values, and the client warns about them.
  settings = mirror;
  const [error] = await once(mirror, 'error');
  throw error;
}

async function followOrders(): Promise<void> {
  for await (const update of await orders.subscribe()) {
    if (update.type !== 'message') continue;
    if (update.error) console.warn(update.error.message);
    else lastOrder = update.value.product;
  }
}

async function stayRegistered(): Promise<void> {
  const registration = await instances.register(instance, `http://${HOST}:${PORT}`);
  const [error] = await once(registration, 'error');
  throw error;
}

async function sweepWhileLeading(): Promise<void> {
  await shop.lead('sweeper', { value: instance }, async (term) => {
    leadership = term;
    for (;;) {
      const run = new Date().toISOString();
      console.log(`sweep ${run} started`);
      await sleep(800); // Do the work that only one copy may do here. A shutdown lets this run finish.
      const sweptAt = new Date().toISOString();
      console.log(`sweep ${run} ended at ${sweptAt}`);
      await shop.atomic(
        [
          { put: 'sweeper/swept-at', value: sweptAt },
          { put: `sweeper/runs/${run}`, value: instance, ttlMs: DAY_MS },
        ],
        { fence: term },
      );
      await sleep(200, undefined, { signal: term.signal });
    }
  });
}

async function updateRates(): Promise<void> {
  // For a nightly job, pass { cron: '30 2 * * *', timeZone: 'Europe/Berlin' }.
  await shop.schedule('rates', { everyMs: 1000 }, async (run) => {
    const time = run.scheduledAt.toISOString(); // Fetch the exchange rates here.
    await shop.put('rates/updated-at', time, { fence: run });
    console.log(`updated the rates for ${time}`);
  });
}

async function bill(): Promise<void> {
  // If a run fails, another copy retries it before the next one is due.
  await shop.schedule('billing', { everyMs: 5000, retryDelaysMs: [250] }, async (run) => {
    const time = run.scheduledAt.toISOString(); // Compute the invoice here. docs/guide/schedules.md shows a charge.
    const total = new Intl.NumberFormat('en', { style: 'currency', currency: CURRENCY }).format(4);
    await shop.put(`invoices/${time}`, total, { fence: run, ttlMs: DAY_MS });
    console.log(`billed for ${time}`);
  });
}

async function countStock(): Promise<void> {
  await shop.distribute('warehouses', WAREHOUSES, async (warehouse, ownership) => {
    ownerships.set(warehouse, ownership);
    for (;;) {
      const countedAt = new Date().toISOString(); // Poll the warehouse here.
      await stock.put(warehouse, countedAt, { fence: ownership });
      await sleep(1000, undefined, { signal: ownership.signal });
    }
  });
}

const stopSignal = new Promise((resolve) => process.on('SIGTERM', resolve).on('SIGINT', resolve));
const server = app.listen(Number(PORT), HOST);
// During a shutdown, each response ends its keep-alive connection, which server.close() would continue to serve.
const responses = new Set<ServerResponse>();
server.prependListener('request', (_request, response) => {
  if (!server.listening) response.setHeader('Connection', 'close');
  responses.add(response.on('close', () => responses.delete(response)));
});
await once(server, 'listening');
console.log(`listening on http://${HOST}:${PORT}`);
try {
  const tasks = [
    followSettings(),
    followOrders(),
    stayRegistered(),
    sweepWhileLeading(),
    updateRates(),
    bill(),
    countStock(),
  ];
  await Promise.race([stopSignal, ...tasks]);
} finally {
  for (const response of responses) if (!response.headersSent) response.setHeader('Connection', 'close');
  // Requests in flight get half a second. Draining then signals the leader's and the warehouses' loops, waits for
  // the current runs and the pending writes, and closes the client.
  await Promise.race([once(server.close(), 'close'), sleep(500)]);
  await kv.drain({ timeoutMs: 5000 });
  server.closeAllConnections();
}
