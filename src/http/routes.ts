/** Every route behind the login: the one table from which requests are served, rights checked and the description made. */

import type { Right } from '../node/access/user.ts';
import { metricsText } from '../node/metrics/metrics-text.ts';
import { answerBytes, answerJson } from './answers.ts';
import type { Call } from './call.ts';
import { releaseLock, renewLock, takeLock } from './locks.ts';
import { type Described, openApi } from './openapi.ts';
import { deletePrefix, listPrefix } from './prefixes.ts';
import { getKey } from './reads.ts';
import { deleteKey, postForm, postKey, putKey } from './writes.ts';

export interface Route extends Described {
  /** Needed for the key or prefix in the path; null: there is none. */
  readonly right: Right | null;
  serve(call: Call): Promise<void> | void;
}

/** By method; HEAD is served as GET. */
export type Methods = Readonly<Record<string, Route>>;

const FENCE = ['Fencing-Token', 'Fencing-Key'] as const;
const CONDITION = ['If-Match', 'If-None-Match'] as const;

const key: Methods = {
  GET: {
    summary: 'Read a value',
    right: 'read',
    serve: getKey,
    query: ['local'],
    headers: CONDITION,
    answers: { 200: 'bytes', 304: 'nothing', 404: 'Error', 412: 'Error' },
  },
  PUT: {
    summary: 'Store a value',
    right: 'write',
    serve: putKey,
    query: ['ttlMs'],
    headers: ['X-TTL', ...CONDITION, ...FENCE],
    body: 'bytes',
    answers: { 200: 'Stored', 412: 'Error', 413: 'Error' },
  },
  POST: {
    summary: 'Create a key',
    right: 'write',
    serve: postKey,
    query: ['ttlMs'],
    headers: ['X-TTL', ...FENCE],
    body: 'bytes',
    answers: { 201: 'Stored', 409: 'Error', 412: 'Error', 413: 'Error' },
  },
  DELETE: {
    summary: 'Delete a key',
    right: 'write',
    serve: deleteKey,
    query: ['strict'],
    headers: [...CONDITION, ...FENCE],
    answers: { 200: 'Deleted', 404: 'Error', 412: 'Error' },
  },
};

const prefix: Methods = {
  GET: {
    summary: 'List keys in the order of their bytes',
    right: 'read',
    serve: listPrefix,
    query: ['limit', 'after', 'values', 'local'],
    answers: { 200: 'Listing' },
  },
  DELETE: {
    summary: 'Delete keys, one by one',
    right: 'write',
    serve: deletePrefix,
    query: ['all', 'strict'],
    answers: { 200: 'Deleted', 404: 'Error' },
  },
};

/** The session is bound to its user and key: a holder keeps its lock when the right is withdrawn, as over frames. */
const held = { right: null, query: ['session'], headers: ['Lock-Session'] } as const;

const lock: Methods = {
  POST: {
    summary: 'Take a lock',
    right: 'lock',
    serve: takeLock,
    query: ['wait', 'lease'],
    answers: { 200: 'Lock', 409: 'Error' },
  },
  PUT: { ...held, summary: 'Renew a lock', serve: renewLock, answers: { 200: 'Lock', 409: 'Error' } },
  DELETE: { ...held, summary: 'Release a lock', serve: releaseLock, answers: { 200: 'Released', 409: 'Error' } },
};

export const routes: ReadonlyMap<string, Methods> = new Map(
  Object.entries<Methods>({
    '/kv/{key}': key,
    '/kv/{prefix}/': prefix,
    '/kv/': prefix,
    '/kv': {
      POST: { ...(key.POST as Route), summary: 'Create a key from a form', right: null, serve: postForm, body: 'form' },
    },
    '/lock/{key}': lock,
    '/metrics': { GET: { summary: 'Metrics for Prometheus', right: null, serve: metrics, answers: { 200: 'text' } } },
    '/openapi.json': {
      GET: { summary: 'This description', right: null, serve: describe, answers: { 200: 'Description' } },
    },
  }),
);

/** The methods of a path, and its key or prefix, still encoded: only a slash that is written as one ends a prefix. */
export function routeOf(path: string): readonly [methods: Methods | undefined, key: string] {
  if (path.startsWith('/kv/')) return [path.endsWith('/') ? prefix : key, path.slice('/kv/'.length)];
  if (path.startsWith('/lock/') && path !== '/lock/') return [lock, path.slice('/lock/'.length)];
  return [routes.get(path), ''];
}

function metrics({ exchange, node }: Call): void {
  answerBytes(exchange, 200, 'text/plain; version=0.0.4; charset=utf-8', Buffer.from(metricsText(node)));
}

function describe({ exchange, node }: Call): void {
  answerJson(exchange, 200, openApi(routes, node.context.settings.version));
}
