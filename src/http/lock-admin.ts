/**
 * Serves the routes under `/locks`, which list, inspect and break locks as `keyval locks` does (L14).
 *
 * Reading requires the `lock` or `admin` permission for the key or the entire prefix. Breaking requires `admin`, and is
 * safe to repeat. Listings show a permit with the mode `concurrent-write`, and a read lock with `protected-read`.
 */

import * as v from 'valibot';
import type { ClusterAdmin } from '../client/admin/cluster-admin.ts';
import { formatKey } from '../client/input/key-in-errors.ts';
import { bytesField } from '../documents/key-json.ts';
import {
  type BrokenLockDocument,
  type LockListDocument,
  type LockStateDocument,
  lockDocument,
  lossDocument,
  missingNodes,
} from '../documents/lock-json.ts';
import { digits, limitUpTo, text } from '../documents/schema.ts';
import { type KeyvalError, usage } from '../errors.ts';
import { queryAllowanceMs } from '../node/peers/peer.ts';
import { LOCKS_LISTED_MAX } from '../protocol/lock-facts.ts';
import { SEARCH_LENGTH_MAX } from '../protocol/lock-search.ts';
import { actorOf } from './audit.ts';
import { type Call, requirePermission } from './call.ts';
import { graphDocument } from './lock-graph.ts';
import { parseRevision } from './parameters.ts';
import { sendJson } from './responses.ts';
import type { Methods } from './routes.ts';

const LOCKS_DEFAULT_LIMIT = 100;
/** A node that takes longer to reply to one page of a listing is reported as missing. */
const PAGE_TIMEOUT_MS = 1500;
/** The query for one lock waits long enough for a failover. */
const LOCK_TIMEOUT_MS = 3000;
/** The graph is built on the node's main thread, so the number of its holders and waiters must be bounded. */
const GRAPH_OWNERS_MAX = 20_000;
/** Identical listings share one result for this long. */
const REUSE_MS = 500;
/** A large graph is reused for longer, which bounds the share of the CPU time that polling it takes. */
const REUSE_MS_PER_EDGE = 1;
const REUSE_MS_MAX = 10_000;
const NO_PREFIX: Buffer = Buffer.alloc(0);

const limitSchema = limitUpTo(LOCKS_LISTED_MAX, LOCKS_DEFAULT_LIMIT);
const prefixParameter = { schema: text, description: 'Includes only the locks whose key starts with this prefix.' };

/** The rows of the route table for `/locks`. The read routes accept `lock` or `admin`, which their handlers check. */
export const lockAdminRoutes: Readonly<Record<string, Methods>> = {
  '/locks': {
    GET: {
      summary: 'List the held locks, those with the most waiters first',
      right: null,
      serve: listLocks,
      query: ['prefix', 'search', 'limit'],
      parameters: {
        prefix: prefixParameter,
        search: {
          schema: v.pipe(text, v.maxLength(SEARCH_LENGTH_MAX)),
          description: 'Lists only the locks with this text in the key, a label or a client name, ignoring case.',
        },
        limit: { schema: limitSchema, description: 'The maximum number of locks to return.' },
      },
      responses: { 200: 'LockQuery' },
    },
  },
  '/locks?key': {
    GET: {
      summary: 'Show the holders, waiters and recent losses of a lock',
      right: null,
      serve: showLock,
      query: ['key'],
      responses: { 200: 'LockQuery' },
    },
    DELETE: {
      summary: 'Break a lock',
      right: 'admin',
      serve: breakLock,
      query: ['key', 'token'],
      parameters: { token: { schema: digits, description: 'The fencing token of the holder that loses the lock.' } },
      responses: { 200: 'BrokenLock', 409: 'Error' },
    },
  },
  '/locks/graph': {
    GET: {
      summary: 'Read the wait-for graph and its cycles',
      right: null,
      serve: getWaitGraph,
      query: ['prefix', 'limit'],
      parameters: {
        prefix: prefixParameter,
        limit: { schema: limitSchema, description: 'The maximum number of edges to return.' },
      },
      responses: { 200: 'WaitGraph' },
    },
  },
};

async function listLocks(call: Call): Promise<void> {
  const { query, exchange, clients } = call;
  const prefix = visiblePrefix(call);
  const search = query.text('search') ?? '';
  const limit = query.integer('limit', LOCKS_LISTED_MAX) ?? LOCKS_DEFAULT_LIMIT;
  const read = async (): Promise<LockListDocument> => {
    const list = await listingAdmin(call).locks({ prefix, search, limit });
    const { locks, matching, truncated } = list;
    return { locks: locks.map(lockDocument), matching, truncated, unsearched: 0, ...missingNodes(list) };
  };
  const id = `list ${limit} ${prefix.toString('base64')} ${search}`;
  const scan = () => clients.runScan(call.caller, read);
  sendJson(exchange, 200, await clients.lockReads.share(id, scan, () => REUSE_MS));
}

async function getWaitGraph(call: Call): Promise<void> {
  const { query, exchange, clients, node } = call;
  const { clock } = node.context.ports;
  const prefix = visiblePrefix(call);
  const limit = query.integer('limit', LOCKS_LISTED_MAX) ?? LOCKS_DEFAULT_LIMIT;
  const read = async () => {
    const startMs = clock.monotonicMs();
    const list = await listingAdmin(call).someWaitedLocks(prefix, GRAPH_OWNERS_MAX);
    return graphDocument(list, clock.monotonicMs() - startMs, limit);
  };
  const document = await clients.lockReads.share(
    `graph ${limit} ${prefix.toString('base64')}`,
    () => clients.runScan(call.caller, read),
    ({ waitCount }) => Math.min(REUSE_MS + waitCount * REUSE_MS_PER_EDGE, REUSE_MS_MAX),
  );
  sendJson(exchange, 200, document);
}

async function showLock(call: Call): Promise<void> {
  const { key, exchange, clients } = call;
  requireView(call, key);
  const { partition, lock, losses, lossesKnownMs } = await clients.keys.admin({ timeoutMs: LOCK_TIMEOUT_MS }).lock(key);
  const document: LockStateDocument = {
    ...bytesField('key', key),
    partition,
    lock: lock && lockDocument(lock),
    losses: losses.map(lossDocument),
    lossesKnownMs,
  };
  sendJson(exchange, 200, document);
}

/** The token is required, so that a late or repeated request cannot break the lock of the next holder. */
async function breakLock(call: Call): Promise<void> {
  const { key, query, caller, exchange, clients, node } = call;
  const given = query.text('token') ?? '';
  const token = parseRevision(given);
  if (token === null)
    throw usage(
      `token must be a holder's fencing token from GET /locks?key=KEY, got ${given ? formatKey(given) : 'none'}`,
    );
  const audit = (): void => node.context.audit.record('admin', actorOf(call), 'break-lock', key);
  const { broken, lock } = await clients
    .withUserClient(caller, (client) => client.admin().breakLock(key, { token }))
    .catch((error: KeyvalError) => {
      if (error.outcome === 'unknown') audit();
      throw error;
    });
  audit();
  clients.lockReads.clear();
  const document: BrokenLockDocument = {
    ...bytesField('key', key),
    broken: broken.map(lossDocument),
    lock: lock && lockDocument(lock),
  };
  sendJson(exchange, 200, document);
}

function listingAdmin({ clients, node }: Call): ClusterAdmin {
  return clients.keys.admin({ timeoutMs: PAGE_TIMEOUT_MS + queryAllowanceMs(node.context.peers) });
}

/**
 * Returns the requested prefix. A wider prefix than the caller may see is rejected instead of filtered, so that no count
 * or limit reveals other locks.
 */
function visiblePrefix(call: Call): Buffer {
  const prefix = call.query.bytes('prefix') ?? NO_PREFIX;
  requireView(call, prefix);
  return prefix;
}

function requireView({ caller }: Call, keyOrPrefix: Uint8Array): void {
  if (!caller.maySeeLocks(keyOrPrefix)) requirePermission(caller, 'lock', keyOrPrefix);
}
