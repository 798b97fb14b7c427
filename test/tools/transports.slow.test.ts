/** Checks that `npm run test:transport` cannot pass without using its transport. */
import { execFile, spawn } from 'node:child_process';
import { once } from 'node:events';
import { type AddressInfo, createServer } from 'node:net';
import { promisify } from 'node:util';
import test from 'ava';
import { Certificates } from '../../tools/certificates.ts';

/** The starts of a TLS handshake and of a WebSocket upgrade. */
const FIRST_BYTES = { tls: '\x16\x03', websocket: 'GE' };

for (const [mode, expected] of Object.entries(FIRST_BYTES)) {
  test(`the preloaded module makes a client with default options use ${mode}`, async (t) => {
    t.timeout(120_000);
    using certificates = new Certificates();
    const server = createServer().listen(0, '127.0.0.1');
    t.teardown(() => server.close());
    await once(server, 'listening');
    const program = `(await import('./src/client.ts')).connect('127.0.0.1:${(server.address() as AddressInfo).port}')`;
    const env = { ...process.env, TEST_TRANSPORT: mode, TEST_TLS_OPTIONS: JSON.stringify(certificates.options) };
    const child = spawn(process.execPath, ['--import=./tools/transports/preload.ts', '-e', program], { env });
    t.teardown(() => child.kill('SIGKILL'));
    const [socket] = await once(server, 'connection');
    const [bytes] = await once(socket, 'data');
    socket.destroy();
    t.is(bytes.toString('latin1', 0, 2), expected);
  });
}

test('the relay mode fails if its tests pass without a connection through a relay', async (t) => {
  t.timeout(120_000);
  const run = promisify(execFile)(process.execPath, ['tools/transports/run.ts', 'relay', 'test/errors.test.ts']);
  const { code, stdout } = await run.catch((error) => error);
  t.is(code, 1);
  t.regex(stdout, /tests passed\s+0 connections went through a relay/);
});
