/** Tests the multicast datagrams with which nodes discover each other. */
import test from 'ava';
import { systemCrypto } from '../../src/io/process/random.ts';
import { decodeDatagram, encodeDatagram, QUESTION_BYTES } from '../../src/protocol/multicast-codec.ts';
import fc from '../helpers/fast-check.ts';

const secret = new TextEncoder().encode('a secret of some length');
const nonce = fc.uint8Array({ minLength: 16, maxLength: 16 });
const address = fc.option(fc.stringMatching(/^[a-z0-9.]{1,250}:1$/), { nil: null });
const cluster = fc.stringMatching(/^[A-Za-z0-9._-]{1,64}$/);
const datagrams = fc.record({ nonce, cluster, address });

test('a multicast discovery datagram decodes only if the receiver has the same secret as the sender', async (t) => {
  await fc.assert(
    fc.property(datagrams, fc.constantFrom(secret, null), (datagram, key) => {
      const bytes = encodeDatagram(datagram, key, systemCrypto);
      t.deepEqual(decodeDatagram(bytes, key, systemCrypto), datagram);
      t.is(decodeDatagram(bytes, key === null ? secret : null, systemCrypto), null);
      t.true(datagram.address === null ? bytes.length === QUESTION_BYTES : bytes.length < QUESTION_BYTES);
    }),
  );
});

test('a trailing line ending in the secret is ignored when a discovery datagram is verified', (t) => {
  const bytes = encodeDatagram({ nonce: new Uint8Array(16), cluster: 'kv', address: null }, secret, systemCrypto);
  const ofFile = new TextEncoder().encode('a secret of some length\r\n');
  t.not(decodeDatagram(bytes, ofFile, systemCrypto), null);
});

test('random bytes are not accepted as a discovery datagram', async (t) => {
  await fc.assert(
    fc.property(fc.uint8Array({ maxLength: 600 }), fc.boolean(), (noise, isMarked) => {
      if (isMarked) noise.set(new TextEncoder().encode('KVIAM').subarray(0, noise.length));
      t.is(decodeDatagram(noise, secret, systemCrypto), null);
    }),
  );
});
