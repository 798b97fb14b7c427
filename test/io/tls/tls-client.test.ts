/** The certificates that a client accepts from a node. */
import { execFileSync } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import test from 'ava';
import type { Address, TlsSettings } from '../../../src/base/ports.ts';
import { listen } from '../../../src/io/net/acceptor.ts';
import { tcpTransportOf } from '../../../src/io/net/tcp-transport.ts';
import type { Issued } from '../../../src/io/tls/certificate-authority.ts';
import { TlsServer } from '../../../src/io/tls/tls-server.ts';
import { Certificates } from '../../../tools/certificates.ts';
import { needs } from '../../helpers/needs.ts';

const own = new Certificates();
const { authority } = own;
test.after.always(() => own[Symbol.dispose]());
const deaf = { received: (): void => undefined, drained: (): void => undefined, ended: (): void => undefined };

/** Connects to a server with this certificate. Plaintext is allowed, but a rejection must never fall back to it. */
async function call({ cert, key }: Issued, as: Partial<Address> = {}, ca = authority.cert): Promise<unknown> {
  const server = new TlsServer({ cert: readFileSync(cert, 'utf8'), key: readFileSync(key, 'utf8') }, false);
  const acceptor = await listen({ host: '127.0.0.1', port: 0 }, () => deaf, null, null, server);
  const tls: TlsSettings = { texts: {}, files: { ca }, allowsPlain: true };
  try {
    const channel = await tcpTransportOf(null, tls).connect({ ...acceptor.address, ...as }, () => deaf, 30_000);
    channel.destroy();
    return channel.isTls;
  } finally {
    acceptor.close();
  }
}

const refusal = (message: RegExp): object => ({ code: 'KV_TLS', message });

test("a client accepts a node's certificate only if it is valid for the node's host or for the DNS name that led the client to the node", async (t) => {
  const issued = authority.node(['localhost', 'kv.test'], 1);
  t.true(await call(issued, { host: 'localhost' }));
  t.true(await call(issued, { foundAs: 'kv.test' }));
  await t.throwsAsync(call(issued), refusal(/is not valid for 127\.0\.0\.1: .*DNS:kv\.test/));
  await t.throwsAsync(call(issued, { foundAs: 'other.test' }), refusal(/is not valid for/));
});

test('a client rejects a certificate that has expired or is signed by another CA', async (t) => {
  using foreign = new Certificates();
  await t.throwsAsync(
    call(foreign.authority.node(['127.0.0.1'], 1)),
    refusal(/not signed by an authority in --tls-ca \(the option tls\.caFile\)/),
  );
  const expired = authority.node(['expired', '127.0.0.1'], 0);
  await delay(1100);
  await t.throwsAsync(call(expired), refusal(/has expired/));
});

needs('openssl')(
  'the client rejects a server whose certificate is only for client authentication, even if the name matches',
  async (t) => {
    const host = 'localhost';
    const issued = authority.client(host, 1);
    await t.throwsAsync(call(issued, { host }), refusal(/wrong key usage/));
    const cert = join(own.folder, 'bare.pem');
    execFileSync('openssl', ['req', '-new', '-x509', '-key', issued.key, '-subj', `/CN=${host}`, '-out', cert]);
    await t.throwsAsync(call({ ...issued, cert }, { host }, cert), refusal(/is not valid for localhost/));
  },
);

test('a TLS handshake times out if the server does not reply', async (t) => {
  const acceptor = await listen({ host: '127.0.0.1', port: 0 }, () => deaf);
  t.teardown(() => acceptor.close());
  const transport = tcpTransportOf(null, { texts: {}, files: { ca: authority.cert }, allowsPlain: true });
  await t.throwsAsync(
    transport.connect(acceptor.address, () => deaf, 200),
    { message: /within 200 ms/ },
  );
});
