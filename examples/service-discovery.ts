/**
 * HTTP servers that register their addresses, and a client that follows them. See docs/guide/ephemeral-keys.md.
 * Needs Node.js 26 or newer. Run it in a clone, or copy it into a project that depends on keyval. It connects to the
 * nodes in KEYVAL_ENDPOINTS, or to the local node.
 *
 *     node examples/service-discovery.ts serve ada
 *     node examples/service-discovery.ts serve bob
 *     node examples/service-discovery.ts call
 */
import { once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { setTimeout as sleep } from 'node:timers/promises';
import { type Client, connect } from 'keyval';

const PREFIX = 'services/greeter/';
/** Replace this with an address of the machine that the callers can reach. */
const HOST = '127.0.0.1';

/** Serves requests until `signal` aborts. Throws if the instance cannot register, or cannot restore its registration. */
async function serve(kv: Client, name: string, signal: AbortSignal): Promise<void> {
  const server = createServer((_request, response) => response.end(`hello from ${name}`));
  await once(server.listen(0, HOST), 'listening'); // Register only once the server accepts connections.
  try {
    const url = `http://${HOST}:${(server.address() as AddressInfo).port}/`;
    // The wait outlasts the lease of a crashed predecessor, but fails if a running instance has the same name.
    const me = await kv.register(PREFIX + name, url, { leaseMs: 5000, waitMs: 8000, signal });
    console.log(`registered ${url}`);
    me.on('lost', (error) => console.error(`not registered: ${error.message}`));
    me.on('restored', () => console.log('registered again'));
    try {
      const [error] = await once(me, 'error', { signal });
      throw error;
    } finally {
      await me.close(); // Leave the list before the server stops accepting connections.
    }
  } finally {
    server.close();
  }
}

/** Returns the reply of the first instance that responds. A crashed instance is listed until its lease expires. */
async function callAny(urls: string[]): Promise<string> {
  for (const url of urls) {
    try {
      const response = await fetch(url, { signal: AbortSignal.timeout(2000) });
      if (!response.ok) throw new Error(`status ${response.status}`);
      return await response.text();
    } catch (error) {
      console.error(`${url} failed: ${(error as Error).message}`);
    }
  }
  return 'no instance is available';
}

/** Calls the instances in turn until `signal` aborts. While keyval is unavailable, it uses the last known list. */
async function call(kv: Client, signal: AbortSignal): Promise<void> {
  const instances = await kv.mirror(PREFIX, { signal });
  const failure = new AbortController();
  instances.on('error', (error) => failure.abort(error));
  for (let round = 0; ; round += 1) {
    failure.signal.throwIfAborted();
    const urls = [...instances.values()].filter((url) => url !== null);
    const first = round % Math.max(1, urls.length);
    console.log(await callAny([...urls.slice(first), ...urls.slice(0, first)]));
    await sleep(250, undefined, { signal });
  }
}

const stop = new AbortController();
for (const signal of ['SIGTERM', 'SIGINT']) process.once(signal, () => stop.abort());

const [command, name] = process.argv.slice(2);
// A program that starts during an outage waits for the cluster.
const kv = await connect({ startOffline: true });
try {
  if (command === 'serve' && name) await serve(kv, name, stop.signal);
  else if (command === 'call') await call(kv, stop.signal);
  else throw new Error('usage: service-discovery.ts serve NAME | call');
} catch (error) {
  if (!stop.signal.aborted) throw error;
} finally {
  await kv.drain();
}
