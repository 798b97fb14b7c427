/** The checks that a node applies to WebSocket upgrade requests. */
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { get } from 'node:http';
import { json, text } from 'node:stream/consumers';
import test from 'ava';
import { type ClientOptions, WebSocket } from 'ws';
import { Certificates } from '../../tools/certificates.ts';
import { frame, hello } from '../helpers/bodies.ts';
import { readyNode } from '../helpers/node.ts';

/** Returns the opcode of the reply to a HELO that is split over two messages, or the status and code of the rejection. */
function logIn(url: string, options: ClientOptions = {}): Promise<string> {
  const webSocket = new WebSocket(url, options);
  return new Promise<string>((resolve, reject) => {
    webSocket.on('error', reject).on('open', () => {
      const bytes = frame('HELO', 0, hello({}));
      webSocket.send(bytes.subarray(0, 5));
      webSocket.send(bytes.subarray(5));
    });
    webSocket.on('message', (message: Buffer) => resolve(/WLCM|FAIL/.exec(message.toString('latin1'))?.[0] ?? '?'));
    webSocket.on('unexpected-response', async (_, response) => {
      resolve(`${response.statusCode} ${((await json(response)) as { code: string }).code}`);
    });
  }).finally(() => webSocket.terminate());
}

test('a WebSocket handshake gets 403 unless both its Origin and its Host are allowed', async (t) => {
  const { address } = await readyNode(t, { httpHosts: ['kv.example'], httpOrigins: ['https://app.example'] });
  const url = `ws://${address}/`;
  t.is(await logIn(url), 'WLCM');
  t.is(await logIn(url, { origin: 'https://app.example' }), 'WLCM');
  t.is(await logIn(url, { headers: { host: 'kv.example' } }), 'WLCM');
  const rejected: ClientOptions[] = [
    { origin: 'https://other.example' },
    { origin: `http://${address}` },
    { origin: 'null' },
    { origin: 'https://other.example', protocolVersion: 8 },
    { headers: { host: 'rebound.example' } },
  ];
  for (const options of rejected) t.is(await logIn(url, options), '403 KV_FORBIDDEN', JSON.stringify(options));
});

test('a node that requires TLS accepts wss:// connections and rejects ws:// with 403', async (t) => {
  using certificates = new Certificates();
  const { address } = await readyNode(t, certificates.options);
  t.is(await logIn(`ws://${address}/`), '403 KV_TLS');
  t.is(await logIn(`wss://${address}/`, { ca: readFileSync(certificates.options.tlsCa) }), 'WLCM');
});

test('a request to upgrade to a protocol other than WebSocket is served as plain HTTP', async (t) => {
  const node = await readyNode(t);
  await using kv = await node.client();
  await kv.put('k', 'v');
  const request = get(`http://${node.address}/kv/k`, { headers: { connection: 'Upgrade', upgrade: 'h2c' } });
  const [response] = await once(request, 'response');
  t.deepEqual([response.statusCode, await text(response)], [200, 'v']);
});
