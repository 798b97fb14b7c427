/** Large values over HTTP, through the node that stores them and through a node that does not. */
import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { get, type IncomingMessage } from 'node:http';
import { buffer } from 'node:stream/consumers';
import test from 'ava';
import { startNode } from '../../src/index.ts';
import { reservePort } from '../../tools/reserve-port.ts';
import { until } from '../../tools/until.ts';
import { type Answer, type Ask, httpOf, RawHttp } from '../helpers/http.ts';

const VALUE = randomBytes(2 ** 24 + 1);
const port = await reservePort();
const peers = [`127.0.0.21:${port}`, `127.0.0.22:${port}`];
const options = { peers, partitions: 1, replicas: 1, logLevel: 'silent', data: 'none', new: true } as const;
const nodes = await Promise.all(peers.map((listen) => startNode({ ...options, listen })));
await Promise.all(nodes.map((node) => node.ready()));
test.after.always(async () => void (await Promise.all(nodes.map((node) => node.close()))));

/** Returns a function that sends a request and retries it while the status is 503. */
function patient(address: string): Ask {
  return async (...request) => {
    const answers: Answer[] = [];
    await until(async () => answers.unshift(await httpOf(address)(...request)) > 0 && answers[0]?.status !== 503);
    return answers[0] as Answer;
  };
}

/** Starts a download, retrying after 503, and returns the response with its body still unread. */
async function beginReading(url: string): Promise<IncomingMessage> {
  for (;;) {
    const [response] = await once(get(url), 'response');
    if (response.statusCode !== 503) return response;
    response.destroy();
  }
}

for (const [index, node] of nodes.entries()) {
  const { address } = node;
  const ask = patient(address);
  const at = `node ${index + 1}`;

  test.serial(`conditional headers, fencing tokens and TTLs also work for large values (via ${at})`, async (t) => {
    const path = `/kv/if${index}`;
    const value = VALUE.subarray(0, 1_100_000);
    const { etag = '' } = (await ask(`POST ${path}?ttlMs=3600000`, value)).headers;
    t.like(await ask(`POST ${path}`, value), { status: 409, headers: { etag } });
    for (const name of ['if-match', 'fencing-token'])
      t.is((await ask(`PUT ${path}`, value, { [name]: '7' })).status, 412);
    t.is((await ask(`GET ${path}`, '', { 'if-none-match': etag })).status, 304);
    t.truthy((await ask(`GET ${path}`)).headers['x-ttl']);
    for (const size of [0, 10, 70_000, 1_200_000]) {
      const { headers } = await ask(`PUT ${path}`, VALUE.subarray(0, size), { 'if-match': '*' });
      t.like((await ask(`HEAD ${path}`)).headers, { etag: headers.etag, 'content-length': `${size}` });
      t.true((await ask(`GET ${path}`)).bytes.equals(VALUE.subarray(0, size)));
    }
  });

  test.serial(
    `a stalled download does not block an overwrite of its key, and still returns the old value (via ${at})`,
    async (t) => {
      const { etag } = (await ask('PUT /kv/slow', VALUE)).headers;
      // These downloads would exceed the memory budget if the node buffered their bodies.
      const begun = Array.from({ length: 17 }, () => beginReading(`http://${address}/kv/slow`));
      const readers = await Promise.all(begun);
      for (const { statusCode, headers } of readers) t.deepEqual([statusCode, headers.etag], [200, etag]);
      await ask('PUT /kv/slow', 'new');
      t.is((await ask('GET /kv/slow')).text, 'new');
      for (const reader of readers.splice(1)) reader.destroy();
      t.true((await buffer(readers[0] as IncomingMessage)).equals(VALUE));
    },
  );

  test.serial(
    `an upload stores nothing if its body is shorter or longer than its Content-Length (via ${at})`,
    async (t) => {
      await using client = await node.client();
      const size = 3_000_000;
      const isUnderWay = async (): Promise<boolean> =>
        (await client.connections()).some(({ connections }) =>
          connections.some(({ memoryBytes }) => memoryBytes >= size),
        );
      for (const rest of ['', 'more than announced']) {
        const begin = () =>
          new RawHttp(
            address,
            `PUT /kv/cut HTTP/1.1\r\nHost: localhost\r\nContent-Length: ${size}\r\n\r\n${'x'.repeat(size - 1)}`,
          );
        let raw = begin();
        await until(() => {
          if (raw.heard.startsWith('HTTP/1.1 503 ')) raw = begin();
          return isUnderWay();
        });
        raw.socket.end(rest);
        t.regex(await raw.closed, /^HTTP\/1.1 (400|503) /);
        await until(async () => !(await isUnderWay()));
        t.is((await ask('GET /kv/cut')).status, 404);
      }
    },
  );
}
