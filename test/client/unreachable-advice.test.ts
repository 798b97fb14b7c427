/** Tests the advice at the end of the error of a `connect` that reaches no node. */
import { once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import test, { type ExecutionContext } from 'ava';
import { connect } from '../../src/client.ts';
import { reservePort } from '../../tools/reserve-port.ts';

const ADVICE = /Start one with: keyval-node$/;

async function failureOf(t: ExecutionContext, endpoint: string): Promise<string> {
  const error = await t.throwsAsync(connect(endpoint, { connectTimeoutMs: 2000 }), { code: 'KV_UNREACHABLE' });
  return error.message;
}

test('connect suggests starting a node if nothing listens on the port', async (t) => {
  t.regex(await failureOf(t, `127.0.0.1:${await reservePort()}`), ADVICE);
});

for (const [scheme, cause] of [
  ['', /is an HTTP server/],
  ['ws://', /expected HTTP status 101/],
] as const) {
  test(`connect to ${scheme}host does not suggest starting a node if an HTTP server replies`, async (t) => {
    const server = createServer((_, response) => response.writeHead(404).end()).listen(0, '127.0.0.1');
    t.teardown(() => void server.close());
    await once(server, 'listening');
    const message = await failureOf(t, `${scheme}127.0.0.1:${(server.address() as AddressInfo).port}`);
    t.regex(message, cause);
    t.notRegex(message, ADVICE);
  });
}
