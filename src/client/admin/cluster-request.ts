/** Sends cluster administration requests (CLUS), either to one node or to any node that can answer them. */
import { hasTrait, type KeyvalError, rejectWithCaller } from '../../errors.ts';
import type { ClusterRequest, MembersAnswer, PartitionsAnswer } from '../../protocol/cluster-facts.ts';
import type { NodeLink } from '../connection/node-link.ts';
import { combineSignals } from '../requests/aborts.ts';
import { type Bounds, NO_PARTITION, nodesOf, requestJson } from '../requests/body-request.ts';
import type { Dispatcher } from '../requests/dispatcher.ts';

/** The time after which a node that has not replied counts as slow. It may be frozen, so the call continues without it. */
const SLOW_MS = 500;

/** The reply to a request, and the connection to the node that sent it. */
export interface NodeReply<T> {
  readonly answer: T;
  readonly by: NodeLink;
}

/** Selects the nodes and the reply of `requestAny`. */
interface Choice<T> {
  /** The node that is queried first. The default is `anyLink`. */
  readonly first?: NodeLink;
  /** Returns the map version of a reply that may be outdated, or null for a reply that the call can use. */
  readonly outdatedVersionOf?: (answer: T) => number | null;
}

/** Sends a request to one node and parses the JSON reply. */
export function requestCluster<T>(
  dispatcher: Dispatcher,
  link: NodeLink,
  request: ClusterRequest,
  bounds: Bounds,
): Promise<T> {
  return requestJson(dispatcher, request, {
    partition: NO_PARTITION,
    link,
    ...bounds,
    changes: changesCluster(request),
  });
}

/** Returns true if the request may change the cluster, so that its outcome is unknown when the reply is lost. */
function changesCluster(request: ClusterRequest): boolean {
  if (request.command === 'reform') return !request.isTrial;
  return request.command !== 'status' && request.command !== 'members' && request.command !== 'partitions';
}

/** Returns the connection to a node, and prefers one that is established. */
export function anyLink(dispatcher: Dispatcher): NodeLink {
  const links = nodesOf(dispatcher);
  return links.find(({ up }) => up) ?? (links[0] as NodeLink);
}

/**
 * Sends a repeatable request to one node, and returns the first usable reply. If that node is slow, unavailable or
 * outdated, all other nodes are queried too. If none of them sends a usable reply in time, the call returns the newest
 * outdated one.
 * @throws KeyvalError the error of the first node, if it is permanent or no node replies; KV_ABORTED.
 */
export async function requestAny<T>(
  dispatcher: Dispatcher,
  request: ClusterRequest,
  { signal, ...limits }: Bounds,
  { first = anyLink(dispatcher), outdatedVersionOf }: Choice<T> = {},
): Promise<NodeReply<T>> {
  const { timers } = dispatcher.ports;
  const over = new AbortController();
  const bounds = { ...limits, signal: combineSignals(signal, over.signal) };
  const { promise, resolve } = Promise.withResolvers<NodeReply<T>>();
  let pending = 0;
  let hasWidened = false;
  let newest: { readonly reply: NodeReply<T>; readonly version: number } | undefined;
  let firstError: KeyvalError | undefined;
  let lastWait: { cancel(): void } | undefined;

  const giveUp = (): void => {
    if (newest === undefined) rejectWithCaller(resolve, firstError as KeyvalError);
    else resolve(newest.reply);
  };
  const queryOthers = (): void => {
    if (hasWidened) return;
    hasWidened = true;
    for (const link of nodesOf(dispatcher)) if (link !== first) void query(link);
  };
  const query = async (by: NodeLink): Promise<void> => {
    pending += 1;
    try {
      const reply = { by, answer: await requestCluster<T>(dispatcher, by, request, bounds) };
      const version = outdatedVersionOf?.(reply.answer) ?? null;
      if (version === null) return resolve(reply);
      if (newest === undefined || version > newest.version) newest = { reply, version };
    } catch (caught) {
      const error = caught as KeyvalError;
      if (by === first) firstError = error;
      const isFinal = by === first && newest === undefined && !hasTrait(error.code, 'retried');
      if (isFinal || error.code === 'KV_ABORTED') return rejectWithCaller(resolve, error);
    }
    if (over.signal.aborted) return;
    queryOthers();
    pending -= 1;
    // After an outdated reply or a rejection, the call has a result, so a frozen node must not delay it any longer.
    const hasResult = newest !== undefined || (firstError !== undefined && !hasTrait(firstError.code, 'unanswered'));
    if (pending === 0) giveUp();
    else if (hasResult) lastWait ??= timers.after(SLOW_MS, giveUp);
  };

  void query(first);
  const firstWait = timers.after(SLOW_MS, queryOthers);
  try {
    return await promise;
  } finally {
    firstWait.cancel();
    lastWait?.cancel();
    over.abort();
  }
}

/**
 * Works like `requestAny` for a query of the cluster map. A reply counts as outdated if its node has no commander, or
 * if the client has already seen a newer map. Both are true of a node that is cut off from its peers.
 */
export function requestCurrent<T extends MembersAnswer | PartitionsAnswer>(
  dispatcher: Dispatcher,
  request: ClusterRequest,
  bounds: Bounds,
): Promise<NodeReply<T>> {
  const knownVersion = dispatcher.router.version;
  const outdatedVersionOf = (answer: T): number | null =>
    answer.bookVersion >= knownVersion && hasCommander(answer) ? null : answer.bookVersion;
  return requestAny(dispatcher, request, bounds, { outdatedVersionOf });
}

function hasCommander(answer: MembersAnswer | PartitionsAnswer): boolean {
  return 'members' in answer ? answer.members.some(({ isCommander }) => isCommander) : !answer.stale;
}
