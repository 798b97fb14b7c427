/** The rows for the HTTP API. */
import { once } from 'node:events';
import { Agent, type IncomingMessage, type OutgoingHttpHeaders, request } from 'node:http';
import { addressOf, CALLERS, fill, KEYS, keyAt, repeat, SIZES, type Size, textOf } from '../loads.ts';
import { type Job, onBareHttp, onKeyval, type Row, row } from '../row.ts';
import type { System } from '../systems.ts';
import { NATIVE_PUT } from './keys.ts';
import { lockOwnKeys, rateLimiter } from './recipes.ts';

/** Sends a request to the endpoint that `index` selects, and returns the body. Throws if the status is an error. */
type Send = (
  index: number,
  method: string,
  path: string,
  body?: Buffer | string,
  headers?: OutgoingHttpHeaders,
) => Promise<Buffer>;

function openHttp({ endpoints, stack }: System): Send {
  const agent = stack.adopt(new Agent({ keepAlive: true }), (opened) => opened.destroy());
  const addresses = endpoints.map((_, index) => addressOf(endpoints, index));
  return async (index, method, path, body, headers = {}) => {
    const sent = request({ ...addresses[index % addresses.length], agent, method, path, headers }).end(body);
    const [response] = (await once(sent, 'response')) as [IncomingMessage];
    const received = Buffer.concat(await response.toArray());
    if ((response.statusCode as number) >= 300)
      throw new Error(`${method} ${path}: ${response.statusCode} ${received}`);
    return received;
  };
}

function transfer(method: 'GET' | 'PUT', { bytes, callers, keys }: Size): Job {
  return async (system) => {
    const [send, value] = [openHttp(system), Buffer.from(textOf(bytes))];
    if (method === 'GET') await fill((key) => send(0, 'PUT', `/kv/${key}`, value), keys);
    const body = method === 'PUT' ? value : undefined;
    return repeat(callers, (index) => send(index, method, `/kv/${keyAt(index, keys)}`, body));
  };
}

const lock: Job = (system) => {
  const send = openHttp(system);
  return repeat(CALLERS, async (index, loop) => {
    const { session } = JSON.parse(`${await send(index, 'POST', `/lock/http:${loop}?wait=5s`)}`);
    await send(index, 'DELETE', `/lock/http:${loop}`, undefined, { 'Lock-Session': session });
  });
};

const limit: Job = (system) => {
  const send = openHttp(system);
  return repeat(CALLERS, (index) =>
    send(index, 'POST', `/limits/http?id=${index % KEYS}&limit=1000000&windowMs=60000`),
  );
};

const atomic: Job = (system) => {
  const send = openHttp(system);
  return repeat(CALLERS, (index, loop) => {
    const puts = ['a', 'b'].map((name) => ({ put: `{http}${name}${loop}`, value: `${index}` }));
    return send(index, 'POST', '/atomic', JSON.stringify(puts));
  });
};

export const httpRows: readonly Row[] = [
  ...SIZES.flatMap((size) =>
    (['GET', 'PUT'] as const).map((method) =>
      row(`http ${method} ${size.label}`, transfer(method, size), onBareHttp(transfer(method, size))),
    ),
  ),
  row('http lock', lock, onKeyval('native lock', lockOwnKeys())),
  row('http rate limiter', limit, onKeyval('native limiter', rateLimiter('fixed-window'))),
  row('http atomic of two puts', atomic, NATIVE_PUT),
];
