/** Clients and one node, with TLS on either side or both. */

import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import test from 'ava';
import type { Client, ConnectOptions } from '../../src/index.ts';
import { Certificates } from '../../tools/certificates.ts';
import { until } from '../../tools/until.ts';
import { connect } from '../helpers/connect.ts';
import { readyNode } from '../helpers/node.ts';

const own = new Certificates();
const { authority, options } = own;
const caFile = authority.cert;
test.after.always(() => own[Symbol.dispose]());

function client(endpoint: string, tls?: ConnectOptions['tls']): Promise<Client> {
  const patient = { name: 'test', connectTimeoutMs: 30_000, timeoutMs: 30_000 };
  return connect<string>(endpoint, tls === undefined ? patient : { ...patient, tls });
}

test('a large value is written and read back intact over TLS', async (t) => {
  const { address } = await readyNode(t, options);
  await using kv = await client(`keyvals://${address}`, { ca: readFileSync(caFile) });
  const value = Array.from({ length: 500_000 }, (_, index) => index).join();
  await kv.put('large', value);
  t.true((await kv.get('large')) === value);
});

test('contended transactions of two clients all commit over TLS', async (t) => {
  const { address } = await readyNode(t, options);
  await using first = await client(address, { caFile });
  await using second = await client(address, { caFile });
  const increment = (kv: Client): Promise<void> =>
    kv.transaction(async (tx) => tx.put('counter', `${Number(await tx.get('counter')) + 1}`));
  await Promise.all(Array.from({ length: 100 }, (_, index) => increment(index % 2 === 0 ? first : second)));
  t.is(await first.get('counter'), '100');
});

test('the renewal thread uses the CA loaded at connect time if the CA file is later truncated', async (t) => {
  const { address } = await readyNode(t, { ...options, tls: 'allow' });
  const copy = join(own.folder, 'copy.pem');
  writeFileSync(copy, readFileSync(caFile));
  await using kv = await client(address, { caFile: copy });
  writeFileSync(copy, readFileSync(caFile).subarray(0, 200));
  await using _lock = await kv.lock('k');
  const encrypted = async (): Promise<unknown[]> =>
    (await kv.connections()).flatMap((node) =>
      node.connections.filter(({ role }) => role === 'client').map(({ tls }) => tls),
    );
  await until(async () => (await encrypted()).length === 2);
  t.deepEqual(await encrypted(), [true, true]);
});

test('a TLS-only node rejects plaintext clients but still serves plaintext health probes', async (t) => {
  const { address } = await readyNode(t, options);
  const message = process.env.TEST_TRANSPORT === 'websocket' ? /accepts only TLS.*wss:/ : /accepts only TLS.*keyvals:/;
  await t.throwsAsync(client(address), { code: 'KV_TLS', message });
  t.is((await fetch(`http://${address}/livez`)).status, 200);
});

test('a client that requests TLS never falls back to plaintext', async (t) => {
  const { address } = await readyNode(t);
  const refusal = { code: 'KV_TLS', message: /does not have TLS enabled/ };
  await t.throwsAsync(client(`keyval://${address},keyvals://${address}`), refusal);
  await t.throwsAsync(client(address, { caFile }), refusal);
});

test('an invalid node or client certificate fails with KV_TLS and the reason', async (t) => {
  using foreign = new Certificates();
  const { address } = await readyNode(t, options);
  await t.throwsAsync(client(address, true), { code: 'KV_TLS', message: /node's certificate is not signed/ });
  const bad = [
    [authority.client('expired', 0), /client's certificate has expired/],
    [foreign.authority.client('alice', 1), /client's certificate is not signed/],
    [authority.node(['other'], 1), /client's certificate has the wrong key usage/],
  ] as const;
  await delay(1100);
  for (const [{ cert: certFile, key: keyFile }, message] of bad)
    await t.throwsAsync(client(address, { caFile, certFile, keyFile }), { code: 'KV_TLS', message });
});

test('invalid tls options are explained without revealing the private key', async (t) => {
  const { address } = await readyNode(t, options);
  const key = readFileSync(options.tlsKey, 'utf8');
  const mistakes: readonly (readonly [unknown, RegExp])[] = [
    [false, /keyvals:\/\/ require TLS/],
    [key, /tls must be true, false or an object/],
    [null, /options must be an object/],
    [{ rejectUnauthorized: false }, /unknown option 'rejectUnauthorized'/],
    [{ ca: caFile }, /tls\.ca contains no PEM certificate/],
    [{ ca: '' }, /tls\.ca contains no PEM certificate/],
    [{ ca: '', caFile }, /mutually exclusive/],
    [{ caFile: `${caFile}-not` }, /does not exist/],
    [{ key }, /needs both/],
    [{ certFile: caFile, key }, /tls\.key is not the key of/],
    [{ certFile: caFile, keyFile: key }, /got PEM data/],
  ];
  for (const [tls, message] of mistakes) {
    const error = await t.throwsAsync(client(`keyvals://${address}`, tls as never), { code: 'KV_USAGE', message });
    t.notRegex(error.message, /BEGIN/);
  }
});
