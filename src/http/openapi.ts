/** Generates the OpenAPI 3.1 document of the HTTP API from the route table and the schemas in documents/. */

import { type ConversionConfig, toJsonSchemaDefs } from '@valibot/to-json-schema';
import * as v from 'valibot';
import { ATOMIC_SCHEMAS } from '../documents/atomic-json.ts';
import { ERROR_SCHEMAS } from '../documents/error-json.ts';
import { KEY_SCHEMAS } from '../documents/key-json.ts';
import { LIMIT_SCHEMAS } from '../documents/limit-json.ts';
import { LOCK_SCHEMAS } from '../documents/lock-json.ts';
import { QUOTA_SCHEMAS } from '../documents/quota-json.ts';
import { SCHEDULE_SCHEMAS } from '../documents/schedule-json.ts';
import { count, digits, flag, limitUpTo, positive, positiveCount, text } from '../documents/schema.ts';
import { STATUS_SCHEMAS } from '../documents/status-json.ts';
import { TOP_SCHEMAS } from '../documents/top-json.ts';
import { USAGE_SCHEMAS } from '../documents/usage-json.ts';
import { WATCH_SCHEMAS } from '../documents/watch-json.ts';
import { DEFAULT_LIMIT, LIMIT_MAX } from './paging.ts';

export interface RouteDescription {
  readonly summary: string;
  readonly query?: readonly string[];
  /** Describes the query parameters that are specific to this route or have a different meaning in it. */
  readonly parameters?: Fields;
  readonly headers?: readonly string[];
  readonly body?: 'bytes' | 'form' | 'gossiped' | 'Transaction';
  /**
   * The response body for each status code: `value`, `versions`, `gossiped`, `events`, `messages`, `text`, `nothing` or
   * a schema.
   */
  readonly responses: Readonly<Record<number, string>>;
  /** The route that replaces this one if the request has the parameter `watch`. */
  readonly watch?: RouteDescription;
}

type Field = { readonly schema: v.GenericSchema; readonly description: string; readonly required?: boolean };
type Fields = Readonly<Record<string, Field>>;

const DOCUMENTS = [
  ERROR_SCHEMAS,
  ATOMIC_SCHEMAS,
  WATCH_SCHEMAS,
  KEY_SCHEMAS,
  LOCK_SCHEMAS,
  LIMIT_SCHEMAS,
  SCHEDULE_SCHEMAS,
  USAGE_SCHEMAS,
  QUOTA_SCHEMAS,
  TOP_SCHEMAS,
  STATUS_SCHEMAS,
];

const valueType = KEY_SCHEMAS.row.entries.type;

const parameters: Fields = {
  offset: { schema: count, description: 'The number of matching entries to skip.' },
  unhealthy: { schema: flag, description: 'Lists only the partitions that lack a primary or a replica.' },
  key: {
    schema: text,
    description: 'The key, or the name of the channel or rate limiter: any bytes, percent-encoded.',
  },
  prefix: {
    schema: text,
    description: 'The prefix of the keys or channels. In a path, it includes the trailing slash.',
  },
  local: { schema: flag, description: "Reads only from this node's replicas, which may be stale." },
  ttlMs: { schema: positiveCount, description: 'Time to live in milliseconds.' },
  persist: { schema: flag, description: 'Removes the time to live.' },
  strict: { schema: flag, description: 'Responds with 404 if there was nothing to delete.' },
  all: {
    schema: flag,
    description: 'Confirms the deletion of a prefix that is in the path, or of every key.',
  },
  overwrite: { schema: flag, description: 'Replaces the value if the key exists.' },
  limit: {
    schema: limitUpTo(LIMIT_MAX, DEFAULT_LIMIT),
    description: 'The maximum number of entries to return.',
  },
  from: { schema: text, description: 'Lists only this key and greater ones.' },
  to: { schema: text, description: 'Lists only keys that are less than this key.' },
  reverse: { schema: flag, description: 'Lists the keys in descending order.' },
  after: {
    schema: text,
    description:
      'Lists only keys that follow this key in the order of the listing. With watch, the cursor to resume after.',
  },
  afterHash: { schema: text, description: 'Identifies a long key that the Link header has shortened in after.' },
  delimiter: { schema: text, description: 'Groups keys that have these bytes after the prefix into folders.' },
  delimiters: { schema: text, description: 'Like delimiter, but each of these bytes ends a folder, as in /:' },
  details: { schema: flag, description: 'Returns the size, revision and TTL of each key as JSON.' },
  values: {
    schema: flag,
    description:
      'Returns objects with keys and values instead of only the keys. With details of one key, adds a value of up to 64 KiB. A watch includes values unless this is false.',
  },
  watch: { schema: flag, description: 'Streams the current keys and then their changes as server-sent events.' },
  healthy: { schema: flag, description: 'Also fails while the node is set aside and a healthy node is up.' },
  ephemeral: {
    schema: flag,
    description: 'Deletes the key when its lock is released or lost. Requires Fencing-Token.',
  },
  'Last-Event-ID': { schema: text, description: 'The cursor after which a stream resumes. It overrides after.' },
  wait: {
    schema: text,
    description: 'How long to wait for the lock, in milliseconds or as a duration such as 30s; default 0, at most 1h.',
  },
  lease: { schema: text, description: 'How long the lock lasts without renewal, 100ms to 60s; default 10s.' },
  mode: { schema: v.picklist(['exclusive', 'read']), description: 'Readers share the lock; default exclusive.' },
  label: { schema: text, description: 'A text of up to 255 bytes that lock listings show with the request.' },
  session: { schema: text, description: 'An alternative to the Lock-Session header.' },
  'Lock-Session': { schema: text, description: 'The session returned when the lock was acquired.' },
  'X-TTL': { schema: positive, description: 'Time to live in seconds.' },
  'If-Match': { schema: text, description: 'Requires the key to have this ETag or, with *, to exist.' },
  'If-None-Match': {
    schema: text,
    description: 'With *, requires that the key does not exist. Reads also accept ETags.',
  },
  'Fencing-Token': { schema: digits, description: 'Performs the write only while the lock is held with this token.' },
  'Fencing-Key': {
    schema: text,
    description:
      'The key of the lock that Fencing-Token refers to, percent-encoded; default: the key being written. A transaction or message has no default.',
  },
};

const headers: Fields = {
  ETag: { schema: text, description: 'The revision of the key, in quotes.' },
  'X-TTL': { schema: count, description: 'The remaining time to live in seconds, rounded up.' },
  'X-Age-Ms': {
    schema: text,
    description: 'For local reads, the maximum staleness of the replica in milliseconds, or "unknown".',
  },
  'X-Value-Type': { schema: valueType, description: 'The type with which JavaScript callers receive the value.' },
  Link: { schema: text, description: 'The URL of the next page, if there is one.' },
  Allow: { schema: text, description: 'With 405: the methods that the target supports.' },
  Location: { schema: text, description: 'The URL of the created key, unless it is longer than 8,000 characters.' },
  'X-Accel-Buffering': { schema: v.picklist(['no']), description: 'Stops nginx from buffering server-sent events.' },
  'Retry-After': { schema: count, description: 'The number of seconds to wait before retrying.' },
};

const headersOf: Readonly<Record<string, readonly string[]>> = {
  value: ['ETag', 'X-TTL', 'X-Age-Ms'],
  nothing: ['ETag', 'X-TTL', 'X-Age-Ms'],
  gossiped: ['X-Value-Type'],
  events: ['X-Accel-Buffering'],
  messages: ['X-Accel-Buffering'],
  Stored: ['ETag', 'Location'],
  RolledBack: ['ETag'],
  Listing: ['Link', 'X-Age-Ms'],
  DeletedKeys: ['Link'],
  Error: ['ETag', 'X-Age-Ms', 'Retry-After', 'Allow'],
};

const statusDescriptions: Readonly<Record<string, string>> = {
  200: 'The request succeeded.',
  201: 'Created.',
  304: 'The key still has the ETag given in If-None-Match.',
  400: 'The request is invalid.',
  401: 'The credentials are missing or invalid.',
  403: 'The user, host or origin is not allowed.',
  404: 'The key, version or schedule does not exist.',
  405: 'The method needs another parameter: key or prefix.',
  409: 'The key exists or does not hold an integer, the lock is busy or not held, or the schedule cannot accept the run.',
  412: 'A precondition or check failed, the fencing token is no longer valid, or the key is ephemeral.',
  413: 'The body is too large.',
  429: 'The node is overloaded, or a memory limit or quota has been reached. The request had no effect.',
  503: 'The service is currently unavailable. The request had no effect.',
  504: 'The request may or may not have taken effect.',
};

const COMMON_ERRORS = { 400: 'Error', 401: 'Error', 403: 'Error', 429: 'Error', 503: 'Error', 504: 'Error' };

/**
 * The published schemas describe what a client sends, before any transformation. They leave custom checks and unknown
 * fields to the node. Their unions are `oneOf`, which rejects an operation that has two keys.
 */
const CONVERSION: ConversionConfig = {
  target: 'draft-2020-12',
  typeMode: 'input',
  ignoreActions: ['check'],
  overrideRef: ({ referenceId }) => `#/components/schemas/${referenceId}`,
  overrideSchema: ({ jsonSchema: { anyOf, additionalProperties: _, ...rest }, errors }) =>
    errors ? undefined : { ...rest, ...(anyOf && { oneOf: anyOf }) },
};

export function openApi(
  routes: ReadonlyMap<string, Readonly<Record<string, RouteDescription>>>,
  version: string,
): object {
  const probe = (summary: string, query: readonly string[] = []): object => ({
    get: {
      summary,
      security: [],
      parameters: parametersIn('query', query),
      responses: responsesOf([{ 200: 'Health', 503: 'Health' }], true),
    },
  });
  // OpenAPI has one operation per path and method, so the routes that differ only in their query are merged.
  const variants = Map.groupBy(routes, ([target]) => target.replace(/\?.*/, ''));
  return {
    openapi: '3.1.0',
    info: { title: 'keyval', version },
    security: [{ basic: [] }, { bearer: [] }, { certificate: [] }],
    paths: {
      ...Object.fromEntries([...variants].map(([path, entries]) => [path, pathItemOf(path, entries)])),
      '/livez': probe('Check that the process responds and the node has not failed'),
      '/readyz': probe('Check that the node is ready to serve requests', ['healthy']),
    },
    components: {
      schemas: schemas(),
      headers: Object.fromEntries(Object.entries(headers).map(([name, header]) => [name, fieldOf(header)])),
      securitySchemes: {
        basic: { type: 'http', scheme: 'basic' },
        bearer: { type: 'http', scheme: 'bearer', bearerFormat: 'NAME:PASSWORD, or :SECRET' },
        certificate: { type: 'mutualTLS' },
      },
    },
  };
}

function schemas(): object {
  const components = DOCUMENTS.flatMap(Object.entries).filter(([name]) => /^[A-Z]/.test(name));
  return { ...toJsonSchemaDefs(Object.fromEntries(components), CONVERSION), Description: { type: 'object' } };
}

function jsonSchemaOf(schema: v.GenericSchema): object {
  return toJsonSchemaDefs({ schema }, CONVERSION).schema;
}

function fieldOf(field: Field): object {
  return { ...field, schema: jsonSchemaOf(field.schema) };
}

type Entry = readonly [target: string, methods: Readonly<Record<string, RouteDescription>>];

function pathItemOf(path: string, entries: readonly Entry[]): object {
  const all = entries.flatMap(([, methods]) =>
    Object.entries({ ...methods, ...(methods.GET && { HEAD: methods.GET }) }),
  );
  const errors = entries.length > 1 ? { ...COMMON_ERRORS, 405: 'Error' } : COMMON_ERRORS;
  const operations = [...Map.groupBy(all, ([method]) => method)].map(([method, found]) => {
    const variants = found.flatMap(([, route]) => (route.watch ? [route, route.watch] : [route]));
    return [method.toLowerCase(), operationOf(variants, errors, method !== 'HEAD')];
  });
  return { parameters: parametersIn('path', path.match(/(?<=\{)\w+/g) ?? []), ...Object.fromEntries(operations) };
}

function operationOf(
  variants: readonly RouteDescription[],
  errors: RouteDescription['responses'],
  hasContent: boolean,
): object {
  const query = variants.flatMap((route) => route.query ?? []);
  const headers = variants.flatMap((route) => route.headers ?? []);
  const own: Fields = Object.assign({}, ...variants.map((route) => route.parameters));
  const bodies = variants.flatMap((route) => route.body ?? []);
  return {
    summary: variants.map(summaryOf).join('. '),
    parameters: [...parametersIn('query', query, own), ...parametersIn('header', headers)],
    requestBody: bodies.length > 0 ? { content: Object.assign({}, ...bodies.map(bodyContentOf)) } : undefined,
    responses: responsesOf([errors, ...variants.map(({ responses }) => responses)], hasContent),
  };
}

function summaryOf({ summary, query = [], parameters: own = {} }: RouteDescription): string {
  const selector = query.find((name) => (name === 'key' || name === 'prefix') && !(name in own));
  return selector === undefined ? summary : `${summary} (with the parameter ${selector})`;
}

function parametersIn(location: string, names: readonly string[], own: Fields = {}): object[] {
  return [...new Set(names)].map((name) => ({
    name,
    in: location,
    required: location === 'path',
    ...fieldOf((own[name] ?? parameters[name]) as Field),
  }));
}

function responsesOf(variants: readonly RouteDescription['responses'][], hasContent: boolean): object {
  const byStatus = Map.groupBy(variants.flatMap(Object.entries<string>), ([status]) => status);
  const responses = [...byStatus].map(([status, found]) => {
    const kinds = found.map(([, kind]) => kind);
    const names = kinds.flatMap((kind) => headersOf[kind] ?? []);
    const named = names.map((name) => [name, { $ref: `#/components/headers/${name}` }]);
    const content = hasContent && !kinds.includes('nothing') ? mergedContentOf(kinds) : undefined;
    return [status, { description: statusDescriptions[status], headers: Object.fromEntries(named), content }];
  });
  return Object.fromEntries(responses);
}

/** Returns the content of a response that has one of several kinds. Kinds with the same media type become a `oneOf`. */
function mergedContentOf(kinds: readonly string[]): object {
  const all = [...new Set(kinds)].flatMap((kind) => Object.entries<{ schema?: object }>({ ...contentOf(kind) }));
  const merged = [...Map.groupBy(all, ([type]) => type)].map(([type, found]) =>
    found.length === 1 ? found[0] : [type, { schema: { oneOf: found.map(([, { schema }]) => schema) } }],
  );
  return Object.fromEntries(merged as [string, object][]);
}

function bodyContentOf(kind: string): object {
  return { ...contentOf(kind), ...(kind === 'gossiped' && { 'text/plain': {}, 'application/json': {} }) };
}

function contentOf(kind: string): object {
  if (kind === 'bytes' || kind === 'gossiped') return { 'application/octet-stream': {} };
  if (kind === 'value') return { ...contentOf('bytes'), ...contentOf('KeyDetails') };
  if (kind === 'versions') return { ...contentOf('bytes'), ...contentOf('History') };
  if (kind === 'text') return { 'text/plain': {} };
  if (kind === 'events' || kind === 'messages') {
    const update = kind === 'events' ? 'WatchUpdate' : 'SubscriptionUpdate';
    const description = `Server-sent events whose data is a ${update}, or an Error in a final event named error.`;
    return { 'text/event-stream': { schema: { type: 'string', description } } };
  }
  if (kind !== 'form') return { 'application/json': { schema: { $ref: `#/components/schemas/${kind}` } } };
  const form = { schema: jsonSchemaOf(v.object({ key: text, value: text })) };
  return { 'application/x-www-form-urlencoded': form, 'multipart/form-data': form };
}
