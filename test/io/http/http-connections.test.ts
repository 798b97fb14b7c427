import type { Socket } from 'node:net';
import { PassThrough } from 'node:stream';
import test from 'ava';
import { defaultHttpLimits, HttpConnection, HttpConnections } from '../../../src/io/http/http-connections.ts';

/** Returns the time until the connection is closed. It counts sweeps, of which there are four per second. */
function secondsAllowed(phase: 'body' | 'response', bytesMoved: number): number {
  const facts = { isTls: false, certificateName: null, isPlainRejected: false };
  const socket = new PassThrough() as unknown as Socket;
  const connection = new HttpConnection(new HttpConnections(defaultHttpLimits), socket, facts);
  connection.enter(phase);
  connection.onTransferred(bytesMoved);
  let sweeps = 0;
  for (; !connection.isClosed; sweeps += 1) connection.sweep();
  return Math.floor(sweeps / 4);
}

test('the time allowed for sending an HTTP response grows with its size, but the time for receiving a request body is fixed', (t) => {
  t.deepEqual(
    [0, 160_000, 2 ** 26].map((bytes) => secondsAllowed('response', bytes)),
    [30, 40, 270],
  );
  t.is(secondsAllowed('body', 2 ** 26), 10);
});
