/** The real I/O of gossip: the UDP socket, the cipher and the advertised addresses. */
import test from 'ava';
import { formatAddress } from '../../../src/base/address.ts';
import { ownAddresses } from '../../../src/io/net/gossip-addresses.ts';
import { systemCipher } from '../../../src/io/net/gossip-cipher.ts';
import { openGossipSocket } from '../../../src/io/net/gossip-socket.ts';

test('a UDP datagram still arrives if its socket is closed right after sending', async (t) => {
  const here = { host: '127.0.0.1', port: 0 };
  const { promise, resolve } = Promise.withResolvers();
  const receiver = await openGossipSocket(here, (...heard) => resolve(heard));
  t.teardown(() => receiver.close());
  const sender = await openGossipSocket(here, () => undefined);
  const to = formatAddress(receiver.address);
  for (const nowhere of ['', '127.0.0.1:0', `[::1]:${receiver.address.port}`]) sender.send(Uint8Array.of(0), nowhere);
  sender.send(Uint8Array.of(1), to);
  await sender.close();
  sender.send(Uint8Array.of(2), to);
  t.deepEqual(await promise, [Uint8Array.of(1), formatAddress(sender.address)]);
});

test('the gossip cipher rejects a message that is corrupt or was encrypted with another key or nonce', (t) => {
  const key = new Uint8Array(32).fill(1);
  const counter = 2 ** 40 + 1;
  const sealed = systemCipher.seal(key, counter, Uint8Array.of(1, 2, 3));
  t.deepEqual(systemCipher.open(key, counter, sealed), Uint8Array.of(1, 2, 3));
  t.is(systemCipher.open(key, 1, sealed), null);
  t.is(systemCipher.open(key.with(0, 2), counter, sealed), null);
  for (const [at, byte] of sealed.entries()) {
    t.is(systemCipher.open(key, counter, sealed.with(at, byte ^ 1)), null);
    t.is(systemCipher.open(key, counter, sealed.subarray(0, at)), null);
  }
});

test('a gossip member that listens on a wildcard address advertises external addresses before loopback', (t) => {
  const interfaces = {
    lo: [{ address: '::1', internal: true }],
    docker0: [{ address: '172.17.0.1', internal: false }],
    eth0: ['fe80::1', 'fd00::1', '10.0.0.1'].map((address) => ({ address, internal: false })),
  };
  const of = (host: string): string => ownAddresses({ host, port: 1 }, interfaces).join(' ');
  t.is(of('::'), '10.0.0.1:1 [fd00::1]:1 172.17.0.1:1 127.0.0.1:1');
  t.is(of('0.0.0.0'), '10.0.0.1:1 172.17.0.1:1 127.0.0.1:1');
  t.is(of('10.0.0.1'), '10.0.0.1:1');
});
