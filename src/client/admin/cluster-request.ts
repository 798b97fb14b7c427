/** Sends cluster administration requests (CLUS), either to one node or to any node with a current cluster map. */
import { type KeyvalError, rejectWithCaller } from '../../errors.ts';
import type { ClusterRequest, MembersAnswer, PartitionsAnswer, PoliciesAnswer } from '../../protocol/cluster-facts.ts';
import type { NodeLink } from '../connection/node-link.ts';
import { combineSignals } from '../requests/aborts.ts';
import { type Bounds, NO_PARTITION, nodesOf, requestJson } from '../requests/body-request.ts';
import type { Dispatcher } from '../requests/dispatcher.ts';

/** The time after which a node that has not replied counts as slow. It may be frozen, so the call continues without it. */
const SLOW_MS = 500;
/** The number of round trips that it may take to connect to another node, log in with TLS, and receive a reply. */
const LOGIN_ROUND_TRIPS = 6;

/** A reply that was read from a node's cluster map. */
export type MapAnswer = MembersAnswer | PartitionsAnswer | PoliciesAnswer;

/** The reply to a request, and the connection to the node that sent it. */
export interface NodeReply<T> {
  readonly answer: T;
  readonly by: NodeLink;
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
  if (request.command === 'reform' || request.command === 'policy') return !request.isTrial;
  if (request.command === 'erase') return request.token !== undefined;
  return !['status', 'members', 'partitions', 'policies'].includes(request.command);
}

/** Returns the connection to a node, and prefers one that is established. */
export function anyLink(dispatcher: Dispatcher): NodeLink {
  const links = nodesOf(dispatcher);
  return links.find(({ up }) => up) ?? (links[0] as NodeLink);
}

/**
 * Queries the cluster map, and returns the first reply from a current map. The query goes to one node. If that node is
 * slow, fails or is outdated, as a node is that has been cut off from its peers, it goes to all other nodes too. If none
 * of them sends a current map in time, the call returns the newest one that it has received.
 *
 * `previous` is the reply with the previous page of a listing. Its node is queried first, and its map counts as current.
 * @throws KeyvalError the error of the first node if no node replies; KV_FORBIDDEN; KV_ABORTED.
 */
export async function requestMap<T extends MapAnswer>(
  dispatcher: Dispatcher,
  request: ClusterRequest,
  { signal, ...limits }: Bounds,
  previous?: NodeReply<T>,
): Promise<NodeReply<T>> {
  const { timers } = dispatcher.ports;
  const first = previous?.by ?? anyLink(dispatcher);
  const knownVersion = previous?.answer.bookVersion ?? dispatcher.router.version;
  const over = new AbortController();
  const bounds = { ...limits, signal: combineSignals(signal, over.signal) };
  const { promise, resolve } = Promise.withResolvers<NodeReply<T>>();
  const queried = new Set<NodeLink>();
  let pending = 0;
  let newest: NodeReply<T> | undefined;
  let firstError: KeyvalError | undefined;
  let lastWait: { cancel(): void } | undefined;

  const isCurrent = ({ answer, by }: NodeReply<T>): boolean =>
    answer.bookVersion >= knownVersion &&
    (previous !== undefined || hasCommander(answer)) &&
    // The link to a load balancer is replaced after the login, so the caller could not send further requests to it.
    nodesOf(dispatcher).includes(by);
  const giveUp = (): void => {
    // A map that is known to be outdated cannot overrule a rejection, such as that of a removed member's address.
    if (newest === undefined || (isRejectedRequest(firstError) && newest.answer.bookVersion < knownVersion))
      rejectWithCaller(resolve, firstError as KeyvalError);
    else resolve(newest);
  };
  const queryOthers = (): void => {
    for (const link of nodesOf(dispatcher)) if (!queried.has(link)) void query(link);
  };
  const query = async (by: NodeLink): Promise<void> => {
    queried.add(by);
    pending += 1;
    try {
      const reply = { by, answer: await requestCluster<T>(dispatcher, by, request, bounds) };
      if (isCurrent(reply)) return resolve(reply);
      if (reply.answer.bookVersion >= (newest?.answer.bookVersion ?? 0)) newest = reply;
    } catch (caught) {
      const error = caught as KeyvalError;
      const isDenied = by === first && error.code === 'KV_FORBIDDEN';
      if (isDenied || error.code === 'KV_ABORTED') return rejectWithCaller(resolve, error);
      if (by === first) firstError = error;
    }
    if (over.signal.aborted) return;
    queryOthers();
    pending -= 1;
    if (pending === 0) return giveUp();
    // Once the call has a result, a frozen node must not delay it until the deadline.
    if (newest === undefined && !isRejectedRequest(firstError)) return;
    const roundTripMs = nodesOf(dispatcher).reduce((most, link) => Math.max(most, link.roundTripMs), 0);
    lastWait ??= timers.after(SLOW_MS + LOGIN_ROUND_TRIPS * roundTripMs, giveUp);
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

function hasCommander(answer: MapAnswer): boolean {
  return 'members' in answer ? answer.members.some(({ isCommander }) => isCommander) : !answer.stale;
}

/** Returns true if a node has rejected the request itself. Another node accepts it only if its map differs. */
function isRejectedRequest(error: KeyvalError | undefined): boolean {
  return error?.code === 'KV_USAGE' || error?.code === 'KV_BAD_REQUEST';
}
