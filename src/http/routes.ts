/**
 * The table of all authenticated HTTP routes. It drives request dispatch, permission checks and the OpenAPI document.
 */

import { digits, flag, limitUpTo, text } from '../documents/schema.ts';
import type { Right } from '../node/access/user.ts';
import { metricsText } from '../node/admin/metrics-text.ts';
import { PERMITS_MAX } from '../protocol/write.ts';
import { postAtomic } from './atomic.ts';
import type { Call } from './call.ts';
import { publishMessage, subscribeToChannel, subscribeToPrefix } from './channels.ts';
import { deletedKeysRoute } from './deleted-keys.ts';
import { getHistory, postRollback } from './history.ts';
import { limitRoute } from './limits.ts';
import { lockAdminRoutes } from './lock-admin.ts';
import { acquireLock, releaseLock, renewLock } from './locks.ts';
import type { RouteDescription } from './openapi.ts';
import { deletePrefix, listPrefix } from './prefixes.ts';
import { getKey } from './reads.ts';
import { sendBytes, sendJson } from './responses.ts';
import { scheduleRoutes } from './schedules.ts';
import { getHotKeys, getPartitions, getStatus, whoami } from './status/routes.ts';
import { recentSchedules } from './status/schedule-survey.ts';
import { topRoute } from './top.ts';
import { usageRoute } from './usage.ts';
import { deleteVineKey, getVineKey, listVine, putVineKey } from './vine.ts';
import { watchKey, watchPrefix } from './watches.ts';
import { deleteKey, patchTtl, postForm, postKey, putKey } from './writes.ts';

export interface Route extends RouteDescription {
  /** The permission required for the request's key or prefix, or null if the gateway does not check one. */
  readonly right: Right | null;
  readonly watch?: Route;
  serve(call: Call): Promise<void> | void;
}

/** The routes of one path, keyed by HTTP method. HEAD requests use the GET route. */
export type Methods = Readonly<Record<string, Route>>;

const FENCE = ['Fencing-Token', 'Fencing-Key'] as const;
const CONDITION = ['If-Match', 'If-None-Match'] as const;
/** Matches a query string whose parameter `watch` is present and not false. */
const WATCH = /(?:^|&)watch(?:=(?!(?:false|0)(?:&|$))|&|$)/;

const watched = {
  right: 'read',
  query: ['watch', 'after', 'values'],
  headers: ['Last-Event-ID'],
  responses: { 200: 'events' },
} as const;

const key: Methods = {
  GET: {
    summary: 'Read a value',
    right: 'read',
    serve: getKey,
    query: ['local', 'details', 'values', 'watch'],
    headers: CONDITION,
    responses: { 200: 'value', 304: 'nothing', 404: 'Error', 412: 'Error' },
    watch: { ...watched, summary: 'With watch, stream the changes to a key', serve: watchKey },
  },
  PUT: {
    summary: 'Store a value',
    right: 'write',
    serve: putKey,
    query: ['ttlMs', 'ephemeral'],
    headers: ['X-TTL', ...CONDITION, ...FENCE],
    body: 'bytes',
    responses: { 200: 'Stored', 412: 'Error', 413: 'Error' },
  },
  POST: {
    summary: 'Create a key',
    right: 'write',
    serve: postKey,
    query: ['ttlMs'],
    headers: ['X-TTL', ...FENCE],
    body: 'bytes',
    responses: { 201: 'Stored', 409: 'Error', 412: 'Error', 413: 'Error' },
  },
  PATCH: {
    summary: 'Set or remove the TTL of a key',
    right: 'write',
    serve: patchTtl,
    query: ['ttlMs', 'persist'],
    headers: ['X-TTL', 'If-Match', ...FENCE],
    responses: { 200: 'Updated', 404: 'Error', 412: 'Error' },
  },
  DELETE: {
    summary: 'Delete a key',
    right: 'write',
    serve: deleteKey,
    query: ['strict'],
    headers: [...CONDITION, ...FENCE],
    responses: { 200: 'Deleted', 404: 'Error', 412: 'Error' },
  },
};

const prefix: Methods = {
  GET: {
    summary: 'List keys in byte order',
    right: 'read',
    serve: listPrefix,
    query: [
      'from',
      'to',
      'reverse',
      'limit',
      'after',
      'afterHash',
      'delimiter',
      'delimiters',
      'details',
      'values',
      'local',
      'watch',
    ],
    responses: { 200: 'Listing' },
    watch: { ...watched, summary: 'With watch, stream the changes to all keys with a prefix', serve: watchPrefix },
  },
  DELETE: {
    summary: 'Delete all keys with a prefix, not atomically',
    right: 'write',
    serve: deletePrefix,
    query: ['all', 'strict'],
    responses: { 200: 'Deleted', 404: 'Error' },
  },
};

const history: Methods = {
  GET: {
    summary: 'List the previous versions of a key, or read the value of one',
    right: 'read',
    serve: getHistory,
    query: ['revision', 'values'],
    parameters: {
      revision: { schema: digits, description: 'Returns the saved value of this revision as raw bytes.' },
      values: { schema: flag, description: 'Adds values of up to 64 KiB each, and 1 MiB in total.' },
    },
    responses: { 200: 'versions', 404: 'Error' },
  },
};

const rollback: Methods = {
  POST: {
    summary: 'Restore a previous version of a key',
    right: 'write',
    serve: postRollback,
    query: ['to'],
    parameters: {
      to: { schema: digits, required: true, description: 'The revision to restore. 0 deletes the key.' },
    },
    headers: [...CONDITION, ...FENCE],
    responses: { 200: 'RolledBack', 404: 'Error', 412: 'Error' },
  },
};

/**
 * Settings shared by the routes that renew and release a lock. They need no permission, because the session is bound to
 * its user and key. As in the binary protocol, a holder keeps its lock if its permission is revoked.
 */
const withSession = { right: null, query: ['session'], headers: ['Lock-Session'] } as const;

const lock: Methods = {
  POST: {
    summary: 'Acquire a lock, or a permit of a semaphore',
    right: 'lock',
    serve: acquireLock,
    query: ['wait', 'lease', 'mode', 'limit', 'label'],
    parameters: {
      limit: {
        schema: limitUpTo(PERMITS_MAX),
        description: 'Acquires one permit of a semaphore that admits this many holders.',
      },
    },
    responses: { 200: 'Lock', 409: 'Error' },
  },
  PUT: { ...withSession, summary: 'Renew a lock', serve: renewLock, responses: { 200: 'Lock', 409: 'Error' } },
  DELETE: {
    ...withSession,
    summary: 'Release a lock',
    serve: releaseLock,
    responses: { 200: 'Released', 409: 'Error' },
  },
};

const limiter: Methods = { POST: limitRoute };

const subscribed = {
  right: 'read',
  query: ['after'],
  parameters: { after: { schema: text, description: 'The cursor to resume after.' } },
  headers: ['Last-Event-ID'],
  responses: { 200: 'messages' },
} as const;

const channel: Methods = {
  GET: { ...subscribed, summary: 'Stream the messages of a channel', serve: subscribeToChannel },
  POST: {
    summary: 'Publish a message to a channel',
    right: 'write',
    serve: publishMessage,
    headers: FENCE,
    body: 'bytes',
    responses: { 200: 'Published', 412: 'Error', 413: 'Error' },
  },
};

const channelPrefix: Methods = {
  GET: { ...subscribed, summary: 'Stream the messages of all channels with a prefix', serve: subscribeToPrefix },
};

const vineKey: Methods = {
  GET: {
    summary: "Read a value from this node's copy of the gossiped map",
    right: 'read',
    serve: getVineKey,
    responses: { 200: 'gossiped', 404: 'Error' },
  },
  PUT: {
    summary: 'Store a value in the gossiped map without waiting for other nodes',
    right: 'write',
    serve: putVineKey,
    body: 'gossiped',
    responses: { 200: 'Accepted', 413: 'Error' },
  },
  DELETE: {
    summary: 'Delete a key of the gossiped map without waiting for other nodes',
    right: 'write',
    serve: deleteVineKey,
    responses: { 200: 'Accepted' },
  },
};

const vinePrefix: Methods = {
  GET: {
    summary: "List keys in this node's copy of the gossiped map",
    right: 'read',
    serve: listVine,
    query: ['limit', 'after', 'values'],
    responses: { 200: 'Listing' },
  },
};

const form: Methods = {
  POST: {
    summary: 'Create or overwrite a key from a form',
    right: null,
    serve: postForm,
    query: ['ttlMs', 'overwrite'],
    headers: ['X-TTL', ...CONDITION, ...FENCE],
    body: 'form',
    responses: { 200: 'Stored', 201: 'Stored', 409: 'Error', 412: 'Error', 413: 'Error' },
  },
};

const atomic: Methods = {
  POST: {
    summary: 'Check, read and write several keys atomically',
    right: null,
    serve: postAtomic,
    headers: FENCE,
    body: 'Transaction',
    responses: { 200: 'Committed', 409: 'Error', 412: 'Error', 413: 'Error' },
  },
};

/** The query parameter that names a key or a prefix in place of the path. Proxies do not rewrite the query. */
export type Selector = 'key' | 'prefix';

function selectedBy(selector: Selector, methods: Methods): Methods {
  const select = (route: Route): Route => ({
    ...route,
    query: [selector, ...(route.query ?? [])],
    ...(route.watch && { watch: select(route.watch) }),
  });
  return Object.fromEntries(Object.entries(methods).map(([name, route]) => [name, select(route)]));
}

/** All routes, keyed by path. An entry such as `/kv?key` applies to requests that have that query parameter. */
export const routes: ReadonlyMap<string, Methods> = new Map(
  Object.entries<Methods>({
    '/kv/{key}': key,
    '/kv/{prefix}/': prefix,
    '/kv/': prefix,
    '/kv': form,
    '/kv?key': selectedBy('key', key),
    '/kv?prefix': selectedBy('prefix', prefix),
    '/atomic': atomic,
    '/history/{key}': history,
    '/history?key': selectedBy('key', history),
    '/rollback/{key}': rollback,
    '/rollback?key': selectedBy('key', rollback),
    '/deleted-keys': { GET: deletedKeysRoute },
    '/lock/{key}': lock,
    '/lock?key': selectedBy('key', lock),
    ...lockAdminRoutes,
    '/limits/{key}': limiter,
    '/limits?key': selectedBy('key', limiter),
    '/channel/{key}': channel,
    '/channel/{prefix}/': channelPrefix,
    '/channel/': channelPrefix,
    '/channel?key': selectedBy('key', channel),
    '/channel?prefix': selectedBy('prefix', channelPrefix),
    '/vine/{key}': vineKey,
    '/vine/{prefix}/': vinePrefix,
    '/vine/': vinePrefix,
    '/vine?key': selectedBy('key', vineKey),
    '/vine?prefix': selectedBy('prefix', vinePrefix),
    '/status': {
      GET: {
        summary: 'The health of the cluster, its nodes and warnings',
        right: null,
        serve: getStatus,
        responses: { 200: 'Status' },
      },
    },
    '/partitions': {
      GET: {
        summary: 'The primary and replicas of each partition',
        right: null,
        serve: getPartitions,
        query: ['offset', 'limit', 'unhealthy'],
        responses: { 200: 'Partitions' },
      },
    },
    ...scheduleRoutes,
    '/usage': { GET: usageRoute },
    '/hot-keys': {
      GET: { summary: 'The most frequently read keys', right: null, serve: getHotKeys, responses: { 200: 'HotKeys' } },
    },
    '/top': { GET: topRoute },
    '/whoami': {
      GET: { summary: "The caller's name and permissions", right: null, serve: whoami, responses: { 200: 'Whoami' } },
    },
    '/metrics': { GET: { summary: 'Metrics for Prometheus', right: null, serve: metrics, responses: { 200: 'text' } } },
    '/openapi.json': {
      GET: { summary: 'This OpenAPI document', right: null, serve: describe, responses: { 200: 'Description' } },
    },
  }),
);

/**
 * Looks up the routes for a request. Also returns the still encoded key or prefix from the path, and the name of the
 * query parameter if the key or prefix is given there instead. Only a literal slash at the end of the path denotes a
 * prefix; `%2F` does not.
 */
export function routeOf(
  path: string,
  search: string,
): readonly [methods: Methods | undefined, key: string, selector?: Selector] {
  if (path.startsWith('/kv/')) return [path.endsWith('/') ? prefix : key, path.slice('/kv/'.length)];
  if (path.startsWith('/lock/') && path !== '/lock/') return [lock, path.slice('/lock/'.length)];
  if (path.startsWith('/limits/') && path !== '/limits/') return [limiter, path.slice('/limits/'.length)];
  if (path.startsWith('/channel/'))
    return [path.endsWith('/') ? channelPrefix : channel, path.slice('/channel/'.length)];
  if (path.startsWith('/vine/')) return [path.endsWith('/') ? vinePrefix : vineKey, path.slice('/vine/'.length)];
  if (path.startsWith('/history/') && path !== '/history/') return [history, path.slice('/history/'.length)];
  if (path.startsWith('/rollback/') && path !== '/rollback/') return [rollback, path.slice('/rollback/'.length)];
  const selector = /(?:^|&)(key|prefix)(?:[=&]|$)/.exec(search)?.[1] as Selector | undefined;
  const selected = selector && routes.get(`${path}?${selector}`);
  return selected ? [selected, '', selector] : [routes.get(path), ''];
}

/** Returns the route's variant for watches if the query string requests it, and otherwise the route. */
export function variantOf(route: Route | undefined, search: string): Route | undefined {
  return route?.watch !== undefined && WATCH.test(search) ? route.watch : route;
}

/** Returns true if a GET request for this target asks for server-sent events. */
export function isStreamTarget(path: string, search: string): boolean {
  return WATCH.test(search) || path === '/channel' || path.startsWith('/channel/');
}

async function metrics(call: Call): Promise<void> {
  const body = metricsText(call.node, call.caller, await recentSchedules(call));
  sendBytes(call.exchange, 200, 'text/plain; version=0.0.4; charset=utf-8', Buffer.from(body));
}

async function describe({ exchange, node }: Call): Promise<void> {
  const { openApi } = await import('./openapi.ts');
  sendJson(exchange, 200, openApi(routes, node.context.settings.version));
}
