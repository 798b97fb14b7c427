/** The OpenAPI 3.1 description, made from the table of routes. */
import { codes } from '../errors.ts';
import { LIMIT_MAX, USUAL_LIMIT } from './prefixes.ts';

export interface Described {
  readonly summary: string;
  readonly query?: readonly string[];
  readonly headers?: readonly string[];
  readonly body?: 'bytes' | 'form';
  /** By status: `bytes`, `text`, `nothing`, or the name of a schema. */
  readonly answers: Readonly<Record<number, string>>;
}

type Fields = Readonly<Record<string, { readonly schema: object; readonly description: string }>>;

const text = { type: 'string' };
const flag = { type: 'boolean' };
const count = { type: 'integer', minimum: 0 };
/** 64 bits do not fit a number of JSON. */
const digits = { type: 'string', pattern: '^[0-9]+$' };
const base64 = { type: 'string', contentEncoding: 'base64' };

const parameters: Fields = {
  key: { schema: text, description: 'Any bytes, percent-encoded.' },
  prefix: { schema: text, description: 'With the slash behind it: how the keys begin.' },
  local: { schema: flag, description: "From this node's own copies only, which may be old." },
  ttlMs: { schema: { ...count, minimum: 1 }, description: 'Time to live in milliseconds.' },
  strict: { schema: flag, description: '404 where there was nothing to delete.' },
  all: { schema: flag, description: 'Needed to delete every key.' },
  limit: { schema: { ...count, minimum: 1, maximum: LIMIT_MAX, default: USUAL_LIMIT }, description: 'Keys at most.' },
  after: { schema: text, description: 'Only keys behind this one.' },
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
  Link: { schema: text, description: 'The next page, where there is one.' },
  Location: { schema: text, description: 'The key that was created.' },
  'Retry-After': { schema: count, description: 'Seconds until another try is worth it.' },
};

const headersOf: Readonly<Record<string, readonly string[]>> = {
  bytes: ['ETag', 'X-TTL', 'X-Age-Ms'],
  nothing: ['ETag', 'X-TTL', 'X-Age-Ms'],
  Stored: ['ETag', 'Location'],
  Listing: ['Link', 'X-Age-Ms'],
  Error: ['ETag', 'X-Age-Ms', 'Retry-After'],
};

const row = object(
  {},
  { key: text, key64: base64, value: text, value64: base64, revision: digits, ttlMs: count, bytes: count },
);

const schemas = {
  Error: object({ code: { enum: Object.keys(codes) }, message: text, outcome: { enum: ['not-done', 'unknown'] } }),
  Stored: object({ revision: digits }),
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
    get: { summary, security: [], responses: responsesOf({ 200: 'Health', 503: 'Health' }, true) },
  });
  return {
    openapi: '3.1.0',
    info: { title: 'keyval', version },
    security: [{ basic: [] }, { bearer: [] }, { certificate: [] }],
    paths: {
      ...Object.fromEntries([...routes].map(([path, methods]) => [path, pathItemOf(path, methods)])),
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

function pathItemOf(path: string, methods: Readonly<Record<string, Described>>): object {
  const all = Object.entries({ ...methods, ...(methods.GET && { HEAD: methods.GET }) });
  return {
    parameters: parametersIn('path', path.match(/(?<=\{)\w+/g) ?? []),
    ...Object.fromEntries(all.map(([method, route]) => [method.toLowerCase(), operationOf(route, method !== 'HEAD')])),
  };
}

function operationOf({ summary, query = [], headers = [], body, answers }: Described, hasContent: boolean): object {
  return {
    summary,
    parameters: [...parametersIn('query', query), ...parametersIn('header', headers)],
    requestBody: body && { content: contentOf(body) },
    responses: responsesOf({ ...USUAL_ERRORS, ...answers }, hasContent),
  };
}

function parametersIn(place: string, names: readonly string[]): object[] {
  return names.map((name) => ({ name, in: place, required: place === 'path', ...parameters[name] }));
}

function responsesOf(answers: Described['answers'], hasContent: boolean): object {
  const responses = Object.entries(answers).map(([status, kind]) => {
    const named = (headersOf[kind] ?? []).map((name) => [name, { $ref: `#/components/headers/${name}` }]);
    const content = hasContent && kind !== 'nothing' ? contentOf(kind) : undefined;
    return [status, { description: meanings[status], headers: Object.fromEntries(named), content }];
  });
  return Object.fromEntries(responses);
}

function contentOf(kind: string): object {
  if (kind === 'bytes') return { 'application/octet-stream': {} };
  if (kind === 'text') return { 'text/plain': {} };
  if (kind !== 'form') return { 'application/json': { schema: { $ref: `#/components/schemas/${kind}` } } };
  const form = { schema: object({ key: text, value: text }) };
  return { 'application/x-www-form-urlencoded': form, 'multipart/form-data': form };
}

function object(required: object, optional: object = {}): object {
  return { type: 'object', required: Object.keys(required), properties: { ...required, ...optional } };
}
