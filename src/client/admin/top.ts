/** Samples the requests of all nodes concurrently, and adds up their counts. */
import { onAbort } from '../../base/abort-listeners.ts';
import { grantorWaitMs } from '../../base/clock-drift.ts';
import { KeyvalError } from '../../errors.ts';
import {
  busiest,
  TOP_KINDS,
  type TopAnswer,
  type TopClient,
  type TopCounts,
  type TopRequest,
} from '../../protocol/top-facts.ts';
import type { NodeLink } from '../connection/node-link.ts';
import { type Bounds, NO_PARTITION, nodesOf, requestJson } from '../requests/body-request.ts';
import type { Dispatcher } from '../requests/dispatcher.ts';

interface TopOptions extends Omit<TopRequest, 'id'> {
  /** The maximum number of rows in each list. */
  readonly limit: number;
  /** How long a node may take to reply after the end of the sample. */
  readonly replyMs: number;
  /** Ends the sample early on all nodes. The call then rejects with the signal's reason. */
  readonly signal?: AbortSignal;
}

type MissingNode = { readonly node: string; readonly code: string; readonly message: string };

export interface ClusterTop extends Omit<TopAnswer, 'clients'> {
  readonly durationMs: number;
  readonly clients: readonly (Omit<TopClient, 'id'> & TopCounts)[] | null;
  readonly missing: readonly MissingNode[];
}

/** Returns the busiest users, clients and keys of the nodes that reply, and names the other nodes. */
export async function sampleCluster(
  dispatcher: Dispatcher,
  { limit, replyMs, signal, ...request }: TopOptions,
): Promise<ClusterTop> {
  signal?.throwIfAborted();
  // Each node measures the duration on its own clock, which may be slower.
  const deadlineMs = dispatcher.ports.clock.monotonicMs() + grantorWaitMs(request.durationMs) + replyMs;
  const results = await Promise.all(
    nodesOf(dispatcher).map((link) => sampleNode(dispatcher, link, request, { deadlineMs, signal })),
  );
  signal?.throwIfAborted();
  const answers = results.filter((result) => 'keys' in result);
  const merge = <Row extends TopCounts>(rows: Row[], identityOf: (row: Row) => unknown): Row[] =>
    busiest([...Map.groupBy(rows, identityOf).values()].map(sumOf), request.by, limit);
  const clients = merge(
    answers.flatMap((answer) => answer.clients ?? []),
    ({ protocol, user, name, id, host }) => `${protocol} ${user ?? ''} ${id ?? host} ${name}`,
  );
  return {
    durationMs: request.durationMs,
    users: merge(
      answers.flatMap(({ users }) => users),
      ({ user }) => user,
    ),
    clients: answers.some((answer) => answer.clients === null) ? null : clients.map(({ id: _, ...row }) => row),
    keys: merge(
      answers.flatMap(({ keys }) => keys),
      ({ key64, truncated }) => `${key64} ${truncated}`,
    ),
    missing: results.filter((result) => 'code' in result),
  };
}

async function sampleNode(
  dispatcher: Dispatcher,
  link: NodeLink,
  request: TopRequest,
  { deadlineMs, signal }: Bounds,
): Promise<TopAnswer | MissingNode> {
  const node = link.endpoint;
  const target = { partition: NO_PARTITION, link, deadlineMs };
  const id = dispatcher.ports.random.u32();
  // If this request fails, the sample still ends with its connection or its duration.
  const stop = (): void => void requestJson(dispatcher, { command: 'top-stop', id }, target).catch(() => undefined);
  const unlisten = signal && onAbort(signal, stop);
  try {
    if (!link.up && link.lastError !== null) throw link.lastError;
    const json = { command: 'top', id, ...request };
    const reply = await requestJson<TopAnswer | { isBusy: true }>(dispatcher, json, { ...target, signal });
    if (!('isBusy' in reply)) return reply;
    return { node, code: 'KV_OVERLOADED', message: 'too many viewers are sampling its requests; try again' };
  } catch (error) {
    if (!(error instanceof KeyvalError)) throw error;
    return { node, code: error.code, message: error.message };
  } finally {
    unlisten?.();
  }
}

function sumOf<Row extends TopCounts>(rows: readonly Row[]): Row {
  const sums = TOP_KINDS.map((kind) => [kind, rows.reduce((sum, row) => sum + row[kind], 0)]);
  return { ...rows[0], ...Object.fromEntries(sums) };
}
