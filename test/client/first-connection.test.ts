/** Tests which failures of a login end `connect`. */
import { once } from 'node:events';
import { type AddressInfo, createServer } from 'node:net';
import test from 'ava';
import { connect } from '../../src/client.ts';
import { codes } from '../../src/errors.ts';
import { writeFail } from '../../src/protocol/client-codec.ts';
import { FAIL } from '../../src/protocol/opcode.ts';
import { encoded } from '../helpers/encode.ts';

test('connect retries after the node has timed out a login, and stops at a rejected one', async (t) => {
  let logins = 0;
  const server = createServer((socket) => {
    const { wire } = codes[++logins === 1 ? 'KV_DEADLINE' : 'KV_UNAUTHORIZED'];
    socket.on('error', () => undefined);
    socket.once('data', () => socket.end(encoded((writer) => writeFail(writer, FAIL, 0, wire, 'no login'))));
  }).listen(0, '127.0.0.1');
  t.teardown(() => void server.close());
  await once(server, 'listening');
  const endpoint = `127.0.0.1:${(server.address() as AddressInfo).port}`;
  await t.throwsAsync(connect(endpoint, { connectTimeoutMs: 20_000 }), { code: 'KV_UNAUTHORIZED' });
});
