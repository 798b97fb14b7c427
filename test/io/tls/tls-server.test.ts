/** The limits on TLS handshakes. Sockets are in-memory streams, so that event-loop turns can be counted. */
import { execFile } from 'node:child_process';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import type { Socket } from 'node:net';
import { Duplex } from 'node:stream';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { connect } from 'node:tls';
import { promisify } from 'node:util';
import test, { type ExecutionContext } from 'ava';
import { listen } from '../../../src/io/net/acceptor.ts';
import type { SocketChannel } from '../../../src/io/net/socket-channel.ts';
import { HANDSHAKES_MAX, TlsServer } from '../../../src/io/tls/tls-server.ts';
import { Certificates } from '../../../tools/certificates.ts';

const own = new Certificates();
test.after.always(() => own[Symbol.dispose]());
const read = (file: string): string => readFileSync(file, 'utf8');
const texts = { cert: read(own.options.tlsCert), key: read(own.options.tlsKey) };

function silentCaller(t: ExecutionContext, server: TlsServer, remoteAddress: string): Duplex {
  const socket = Object.assign(new Duplex({ read: () => undefined }), { remoteAddress });
  t.teardown(() => socket.destroy());
  server.secure(socket as Socket, {} as SocketChannel, () => t.fail('the caller has said nothing'));
  return socket;
}

/** Starts an echo server and returns the options for connecting to it. */
async function echoing(t: ExecutionContext, server: TlsServer) {
  const acceptor = await listen(
    { host: '127.0.0.1', port: 0 },
    (channel) => ({ received: (chunk) => void channel.write(chunk), drained: () => undefined, ended: () => undefined }),
    null,
    null,
    server,
  );
  t.teardown(() => acceptor.close());
  return { ...acceptor.address, ca: read(own.options.tlsCa) };
}

test('the server starts one TLS handshake per event-loop iteration and alternates between client hosts', async (t) => {
  const server = new TlsServer(texts, true);
  const sockets = ['crowd', 'crowd', 'crowd', 'other'].map((host) => silentCaller(t, server, host));
  for (const begun of [[0], [0, 3], [0, 1, 3], [0, 1, 2, 3]]) {
    await nextTurn();
    t.deepEqual(
      sockets.flatMap((socket, at) => (socket.listenerCount('data') > 0 ? at : [])),
      begun,
    );
  }
});

test('when too many TLS handshakes are pending, the server closes the oldest pending one', async (t) => {
  const server = new TlsServer(texts, true);
  const finished = connect(await echoing(t, server));
  t.teardown(() => finished.destroy());
  const echoes = finished[Symbol.asyncIterator]();
  finished.write('1');
  await echoes.next();

  const sockets = Array.from({ length: HANDSHAKES_MAX + 2 }, () => silentCaller(t, server, 'crowd'));
  for (const _ of sockets) await nextTurn();
  t.deepEqual(
    sockets.flatMap(({ destroyed }, at) => (destroyed ? at : [])),
    [0, 1],
  );
  finished.write('2');
  t.is(`${(await echoes.next()).value}`, '2');
});

for (const maxVersion of ['TLSv1.2', 'TLSv1.3'] as const) {
  test(`${maxVersion} session resumption is disabled if the server requests client certificates`, async (t) => {
    const resumes = async (server: TlsServer): Promise<boolean> => {
      const options = { ...(await echoing(t, server)), maxVersion };
      const first = connect(options).resume();
      const [session] = await once(first, 'session');
      await once(first.end(), 'close');
      const second = connect({ ...options, session });
      t.teardown(() => second.destroy());
      await once(second, 'secureConnect');
      return second.isSessionReused();
    };
    t.true(await resumes(new TlsServer(texts, true)));
    const mutual = { ...texts, ca: read(own.options.tlsCa) };
    const server = new TlsServer(mutual, true);
    t.false(await resumes(server));
    server.use(mutual);
    t.false(await resumes(server));
  });
}

test('a TLS server fails at its start if Node.js lacks a private field that it needs', async (t) => {
  const start = (removal: string): Promise<unknown> => {
    const program = `import tls from 'node:tls';
      const { TlsServer } = await import('${new URL('../../../src/io/tls/tls-server.ts', import.meta.url)}');
      ${removal}
      new TlsServer(${JSON.stringify({ ...texts, ca: read(own.options.tlsCa) })}, true);`;
    return promisify(execFile)(process.execPath, ['--input-type=module', '--eval', program]);
  };
  await t.notThrowsAsync(start(''));
  const init = `const { _init } = tls.TLSSocket.prototype;
    tls.TLSSocket.prototype._init = function (...args) { _init.apply(this, args); delete this._parent; };`;
  await t.throwsAsync(start(init), { message: /cannot serve TLS, because this runtime lacks TLSSocket\._parent/ });
  const context = 'delete Object.getPrototypeOf(tls.createSecureContext().context).setAllowPartialTrustChain;';
  await t.throwsAsync(start(context), {
    message: /cannot serve TLS, because this runtime lacks setAllowPartialTrustChain/,
  });
});
