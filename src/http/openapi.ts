/** Generates the OpenAPI 3.1 document of the HTTP API from the route table. */
import { codes } from '../errors.ts';
import { LIMIT_MAX, USUAL_LIMIT } from './paging.ts';

export interface Described {
  readonly summary: string;
  readonly query?: readonly string[];
  readonly headers?: readonly string[];
  readonly body?: 'bytes' | 'form' | 'gossiped';
  /** The response body for each status code: `bytes`, `gossiped`, `text`, `nothing`, or the name of a schema. */
  readonly answers: Readonly<Record<number, string>>;
}

type Fields = Readonly<Record<string, { readonly schema: object; readonly description: string }>>;

const text = { type: 'string' };
const flag = { type: 'boolean' };
const count = { type: 'integer', minimum: 0 };
/** The schema of 64-bit integers, which are sent as decimal strings because JSON numbers would lose precision. */
const digits = { type: 'string', pattern: '^[0-9]+$' };
const base64 = { type: 'string', contentEncoding: 'base64' };
const valueType = { enum: ['string', 'json', 'bytes'] };

const parameters: Fields = {
  key: { schema: text, description: 'Any bytes, percent-encoded.' },
  prefix: { schema: text, description: 'The start of the keys. In a path, it includes the slash that follows.' },
  local: { schema: flag, description: "From this node's own copies only, which may be old." },
  ttlMs: { schema: { ...count, minimum: 1 }, description: 'Time to live in milliseconds.' },
  strict: { schema: flag, description: '404 where there was nothing to delete.' },
  all: {
    schema: flag,
    description:
      'Confirms the deletion of every key, or of a prefix in the path on a node with --http-prefix-delete explicit.',
  },
  overwrite: { schema: flag, description: 'Replaces the value if the key exists.' },
  limit: { schema: { ...count, minimum: 1, maximum: LIMIT_MAX, default: USUAL_LIMIT }, description: 'Keys at most.' },
  after: { schema: text, description: 'Only keys behind this one.' },
  afterHash: { schema: text, description: 'Identifies a long key that the Link header has shortened in after.' },
  values: { schema: flag, description: 'Objects with values instead of names.' },
  wait: { schema: text, description: 'How long to wait in line: milliseconds, or like 30s; default 0, at most 1h.' },
  lease: { schema: text, description: 'How long the lock lasts without renewal, 100ms to 60s; default 10s.' },
  session: { schema: text, description: 'In place of the header Lock-Session.' },
  'Lock-Session': { schema: text, description: 'The session that came with the lock.' },
  'X-TTL': { schema: { type: 'number', exclusiveMinimum: 0 }, description: 'Time to live in seconds.' },
  'If-Match': { schema: text, description: 'Only if the key has this ETag; *: only if it exists.' },
  'If-None-Match': { schema: text, description: '*: only if the key is absent. A read also takes ETags.' },
  'Fencing-Token': { schema: digits, description: 'Only while the lock is held under this token.' },
  'Fencing-Key': { schema: text, description: 'The key of that lock, percent-encoded; default: the key written.' },
};

const headers: Fields = {
  ETag: { schema: text, description: 'The revision of the key, in quotes.' },
  'X-TTL': { schema: count, description: 'Seconds that the key has left, rounded up.' },
  'X-Age-Ms': { schema: text, description: 'With local: how old the copy is at most, or "unknown".' },
  'X-Value-Type': { schema: valueType, description: 'The type with which JavaScript callers receive the value.' },
  Link: { schema: text, description: 'The next page, where there is one.' },
  Allow: { schema: text, description: 'With 405: the methods that the target supports.' },
  Location: { schema: text, description: 'The key that was created, unless its URL is longer than 8,000 characters.' },
  'Retry-After': { schema: count, description: 'Seconds until another try is worth it.' },
};

const headersOf: Readonly<Record<string, readonly string[]>> = {
  bytes: ['ETag', 'X-TTL', 'X-Age-Ms'],
  nothing: ['ETag', 'X-TTL', 'X-Age-Ms'],
  gossiped: ['X-Value-Type'],
  Stored: ['ETag', 'Location'],
  Listing: ['Link', 'X-Age-Ms'],
  Error: ['ETag', 'X-Age-Ms', 'Retry-After', 'Allow'],
};

const row = object(
  {},
  {
    key: text,
    key64: base64,
    value: text,
    value64: base64,
    revision: digits,
    ttlMs: count,
    bytes: count,
    type: valueType,
  },
);

const schemas = {
  Error: object({ code: { enum: Object.keys(codes) }, message: text, outcome: { enum: ['not-done', 'unknown'] } }),
  Stored: object({ revision: digits }),
  Accepted: object({ accepted: flag }),
  Deleted: object({ deleted: count }),
  Listing: { type: 'array', items: { oneOf: [text, row] } },
  Lock: object({ token: digits, session: text, leaseMs: count }, { waitedMs: count }),
  Released: object({ released: flag }),
  Health: object({ status: { enum: ['ok', 'no'] } }, { reasons: { type: 'array', items: text } }),
  Description: { type: 'object' },
};

const meanings: Readonly<Record<string, string>> = {
  200: 'Done.',
  201: 'Created.',
  304: 'The key has the ETag that was named.',
  400: 'The request has a mistake.',
  401: 'The login is missing or wrong.',
  403: 'The user, host or origin is not allowed.',
  404: 'There is no such key.',
  405: 'The method needs another parameter: key or prefix.',
  409: 'The key exists, or the lock is busy or not held.',
  412: 'A condition or a fence does not hold.',
  413: 'The body is too large.',
  429: 'Too much at once; certainly not done.',
  503: 'Not served at present; certainly not done.',
  504: 'The request may or may not have taken effect.',
};

const USUAL_ERRORS = { 400: 'Error', 401: 'Error', 403: 'Error', 429: 'Error', 503: 'Error', 504: 'Error' };

export function openApi(routes: ReadonlyMap<string, Readonly<Record<string, Described>>>, version: string): object {
  const probe = (summary: string): object => ({
    get: { summary, security: [], responses: responsesOf([{ 200: 'Health', 503: 'Health' }], true) },
  });
  // OpenAPI has one operation per path and method, so the routes that differ only in their query are merged.
  const variants = Map.groupBy(routes, ([target]) => target.replace(/\?.*/, ''));
  return {
    openapi: '3.1.0',
    info: { title: 'keyval', version },
    security: [{ basic: [] }, { bearer: [] }, { certificate: [] }],
    paths: {
      ...Object.fromEntries([...variants].map(([path, entries]) => [path, pathItemOf(path, entries)])),
      '/livez': probe('Whether the process replies and the node has not failed'),
      '/readyz': probe('Whether the node serves'),
    },
    components: {
      schemas,
      headers,
      securitySchemes: {
        basic: { type: 'http', scheme: 'basic' },
        bearer: { type: 'http', scheme: 'bearer', bearerFormat: 'NAME:PASSWORD, or :SECRET' },
        certificate: { type: 'mutualTLS' },
      },
    },
  };
}

type Entry = readonly [target: string, methods: Readonly<Record<string, Described>>];

function pathItemOf(path: string, entries: readonly Entry[]): object {
  const all = entries.flatMap(([, methods]) =>
    Object.entries({ ...methods, ...(methods.GET && { HEAD: methods.GET }) }),
  );
  const errors = entries.length > 1 ? { ...USUAL_ERRORS, 405: 'Error' } : USUAL_ERRORS;
  const operations = [...Map.groupBy(all, ([method]) => method)].map(([method, found]) => {
    const variants = found.map(([, route]) => route);
    return [method.toLowerCase(), operationOf(variants, errors, method !== 'HEAD')];
  });
  return { parameters: parametersIn('path', path.match(/(?<=\{)\w+/g) ?? []), ...Object.fromEntries(operations) };
}

function operationOf(variants: readonly Described[], errors: Described['answers'], hasContent: boolean): object {
  const query = variants.flatMap((route) => route.query ?? []);
  const headers = variants.flatMap((route) => route.headers ?? []);
  const bodies = variants.flatMap((route) => route.body ?? []);
  return {
    summary: variants.map(summaryOf).join('. '),
    parameters: [...parametersIn('query', query), ...parametersIn('header', headers)],
    requestBody: bodies.length > 0 ? { content: Object.assign({}, ...bodies.map(bodyContentOf)) } : undefined,
    responses: responsesOf([errors, ...variants.map(({ answers }) => answers)], hasContent),
  };
}

function summaryOf({ summary, query = [] }: Described): string {
  const selector = query.find((name) => name === 'key' || name === 'prefix');
  return selector === undefined ? summary : `${summary} (with the parameter ${selector})`;
}

function parametersIn(place: string, names: readonly string[]): object[] {
  return [...new Set(names)].map((name) => ({ name, in: place, required: place === 'path', ...parameters[name] }));
}

function responsesOf(variants: readonly Described['answers'][], hasContent: boolean): object {
  const byStatus = Map.groupBy(variants.flatMap(Object.entries<string>), ([status]) => status);
  const responses = [...byStatus].map(([status, found]) => {
    const kinds = found.map(([, kind]) => kind);
    const names = kinds.flatMap((kind) => headersOf[kind] ?? []);
    const named = names.map((name) => [name, { $ref: `#/components/headers/${name}` }]);
    const content = hasContent && !kinds.includes('nothing') ? Object.assign({}, ...kinds.map(contentOf)) : undefined;
    return [status, { description: meanings[status], headers: Object.fromEntries(named), content }];
  });
  return Object.fromEntries(responses);
}

function bodyContentOf(kind: string): object {
  return { ...contentOf(kind), ...(kind === 'gossiped' && { 'text/plain': {}, 'application/json': {} }) };
}

function contentOf(kind: string): object {
  if (kind === 'bytes' || kind === 'gossiped') return { 'application/octet-stream': {} };
  if (kind === 'text') return { 'text/plain': {} };
  if (kind !== 'form') return { 'application/json': { schema: { $ref: `#/components/schemas/${kind}` } } };
  const form = { schema: object({ key: text, value: text }) };
  return { 'application/x-www-form-urlencoded': form, 'multipart/form-data': form };
}

function object(required: object, optional: object = {}): object {
  return { type: 'object', required: Object.keys(required), properties: { ...required, ...optional } };
}
