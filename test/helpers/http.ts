/**
 * An HTTP client for tests. It sends paths unmodified, and validates every response against the node's OpenAPI
 * description.
 */

import assert from 'node:assert/strict';
import { once } from 'node:events';
import { type IncomingHttpHeaders, type IncomingMessage, type RequestOptions, request } from 'node:http';
import { connect, type Socket } from 'node:net';
import { buffer } from 'node:stream/consumers';
import { openApi } from '../../src/http/openapi.ts';
import { routes } from '../../src/http/routes.ts';
import { until } from '../../tools/until.ts';

type Json = ReturnType<typeof JSON.parse>;

export interface Answer {
  readonly status: number;
  readonly headers: IncomingHttpHeaders;
  readonly bytes: Buffer;
  readonly text: string;
  readonly json: Json;
}

/** Sends a request. `line` holds the method and the path. */
export type Ask = (line: string, body?: string | Buffer, headers?: Record<string, string>) => Promise<Answer>;

export const description: Json = JSON.parse(JSON.stringify(openApi(routes, '')));
/** The dashboard's files and the redirect to them are not part of the API. */
const DASHBOARD_PATH = /^\/(?:ui(?:\/.*)?)?$/;
const GENERAL_HEADERS =
  /^(content-|access-control-|cache-control|connection|date|server|transfer-encoding|x-content-type-options|www-authenticate)/;

export function httpOf(address: string, options: RequestOptions = {}): Ask {
  return async (line, body = '', sent = {}) => {
    const [method = '', path = ''] = line.split(' ');
    const asked = request(`http://${address}`, { ...options, method, path, headers: sent }).end(body);
    asked.on('error', () => undefined); // the rest of a refused body cannot be written
    const [response] = (await once(asked, 'response')) as [IncomingMessage];
    const { statusCode: status = 0, headers } = response;
    const bytes = await buffer(response);
    const text = bytes.toString();
    const json = headers['content-type'] === 'application/json' && text !== '' ? JSON.parse(text) : undefined;
    const answer = { status, headers, bytes, text, json };
    if (!DASHBOARD_PATH.test(path)) mustBeDescribed(method, path.replace(/\?.*/, ''), answer);
    return answer;
  };
}

function mustBeDescribed(method: string, path: string, { status, headers, text, json }: Answer): void {
  const template = path.replace(/(?<=^\/(?:kv|history|rollback|lock|limits|channel|vine)\/).+/, (rest) =>
    rest.endsWith('/') ? '{prefix}/' : '{key}',
  );
  const operation = description.paths[template]?.[method.toLowerCase()];
  const what = `not described: ${status} to ${method} ${template}`;
  if (operation === undefined) return assert(status >= 400 || method === 'OPTIONS', what);
  const response = operation.responses[status];
  assert(response, what);
  const named = Object.keys(response.headers).map((name) => name.toLowerCase());
  for (const name of Object.keys(headers))
    assert(GENERAL_HEADERS.test(name) || named.includes(name), `${what}: ${name}`);
  if (response.content === undefined) return assert.equal(text, '', what);
  const content = response.content[`${headers['content-type']}`.replace(/;.*/, '')];
  assert(content && (json === undefined || fits(json, content.schema)), `${what}: ${text.slice(0, 200)}`);
}

/** This is stricter than JSON Schema, because it rejects properties that are not described. */
export function fits(value: Json, schema: Json): boolean {
  if (schema === undefined) return false;
  if (schema.$ref) return fits(value, description.components.schemas[schema.$ref.split('/').at(-1)]);
  if (schema.oneOf) return schema.oneOf.filter((one: Json) => fits(value, one)).length === 1;
  if (schema.enum) return schema.enum.includes(value);
  if (schema.type === 'null' || value === null) return schema.type === 'null' && value === null;
  if (schema.type === 'array') return Array.isArray(value) && value.every((item) => fits(item, schema.items));
  if (schema.type === 'integer') return Number.isInteger(value) && value >= schema.minimum;
  if (typeof value !== schema.type) return false;
  if (schema.pattern) return new RegExp(schema.pattern).test(value);
  if (schema.properties === undefined) return true;
  return [...schema.required, ...Object.keys(value)].every((name) => fits(value[name], schema.properties[name]));
}

/** A connection that sends arbitrary bytes. */
export class RawHttp {
  readonly socket: Socket;
  heard = '';
  /** Resolves with everything received when the connection closes. */
  readonly closed: Promise<string>;

  constructor(address: string, bytes: string, localAddress = '127.0.0.1') {
    const { hostname, port } = new URL(`http://${address}`);
    this.socket = connect({ host: hostname, port: Number(port), localAddress }).on('error', () => undefined);
    this.socket.setEncoding('latin1').on('data', (text) => {
      this.heard += text;
    });
    this.closed = new Promise((resolve) => this.socket.on('close', () => resolve(this.heard)));
    this.socket.write(bytes, 'latin1');
  }
}

/**
 * Repeats `GET path` until `holds` accepts the JSON response, and returns it. On a busy machine a node can time out, so
 * a 503 and a lock listing with silent partitions are repeated too. Any other error fails the test.
 */
export async function jsonWhen<T = Json>(
  ask: Ask,
  path: string,
  holds: (json: T) => boolean | Promise<boolean> = () => true,
): Promise<T> {
  let json: Json;
  await until(async () => {
    const answer = await ask(`GET ${path}`);
    if (answer.status === 503) return false;
    assert.equal(answer.status, 200, `GET ${path}: ${answer.text}`);
    json = answer.json;
    return !json.silentPartitions && holds(json);
  });
  return json;
}
