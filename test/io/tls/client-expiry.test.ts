/** Tests which client certificates count as expiring, with a manual clock. */
import { PassThrough } from 'node:stream';
import test from 'ava';
import type { Log } from '../../../src/base/ports.ts';
import { ClientExpiry, LOGGED_MAX, RECENT_MAX, RECENT_MS } from '../../../src/io/tls/client-expiry.ts';

const DAY_MS = 86_400_000;

function setUp() {
  const clock = { nowMs: 0 };
  const logged: unknown[] = [];
  const log = { write: (_level, _event, fields) => void logged.push(fields?.subject) } as Log;
  const clients = new ClientExpiry(log, () => clock.nowMs);
  /** Opens a connection with a certificate that is valid between two days, and returns a function that closes it. */
  const open = (subject: string, fromDay: number, toDay: number): (() => void) => {
    const socket = new PassThrough();
    clients.add({ subject, validFromDate: new Date(fromDay * DAY_MS), validToDate: new Date(toDay * DAY_MS) }, socket);
    return () => void socket.emit('close');
  };
  return { clock, logged, clients, open };
}

test('a certificate starts to count while its connection is open, and stops when that closes', (t) => {
  const { clock, logged, clients, open } = setUp();
  const close = open('shop', -275, 90);
  t.is(clients.check(), undefined);
  clock.nowMs = 80 * DAY_MS;
  t.deepEqual(clients.check(), { count: 1, expiresAtMs: 90 * DAY_MS });
  t.deepEqual(logged, ['shop']);
  close();
  t.is(clients.check(), undefined);
});

test('the certificate of a brief connection counts until the client presents a renewed one, or stays away', (t) => {
  const { clock, clients, open } = setUp();
  open('renews', -88, 2)();
  open('leaves', -87, 3)();
  clock.nowMs = RECENT_MS;
  t.deepEqual(clients.check(), { count: 2, expiresAtMs: 2 * DAY_MS });
  open('renews', 0, 90);
  t.deepEqual(clients.check(), { count: 1, expiresAtMs: 3 * DAY_MS });
  clock.nowMs += 1;
  t.is(clients.check(), undefined);
});

test('a renewed certificate does not hide a connected process that still uses the old one', (t) => {
  const { clients, open } = setUp();
  open('shop', -88, 2);
  open('shop', -88, 2);
  open('shop', 0, 90);
  t.deepEqual(clients.check(), { count: 1, expiresAtMs: 2 * DAY_MS });
});

test('a short-lived certificate counts if it is presented late, but not if its connection outlasts it', (t) => {
  const { clock, clients, open } = setUp();
  open('healthy', 0, 1);
  clock.nowMs = 2.99 * DAY_MS;
  t.is(clients.check(), undefined);
  open('late', 2, 3);
  t.deepEqual(clients.check(), { count: 1, expiresAtMs: 3 * DAY_MS });
});

test('a connection that outlasts the automatic renewal of a 90-day certificate does not count', (t) => {
  const { clock, clients, open } = setUp();
  open('shop', 0, 90);
  clock.nowMs = 89 * DAY_MS;
  t.is(clients.check(), undefined);
});

test('many clients cause a bounded number of records and log events', (t) => {
  const { logged, clients, open } = setUp();
  for (let index = 0; index < RECENT_MAX + 10; index++) open(`device ${index}`, -88, 2)();
  t.is(clients.check()?.count, RECENT_MAX);
  t.is(logged.length, LOGGED_MAX);
  clients.logAgain();
  t.is(logged.length, 2 * LOGGED_MAX);
});
