/**
 * Reads the state of a cluster during a backup or restore, in order to detect data loss. Failovers and restarts are
 * tolerated as long as one replica of each partition is up at all times; otherwise the partition may have been reset to
 * empty during the operation.
 */

import type { TimerHandle } from '../../base/ports.ts';
import type { ClusterAdmin } from '../../client/admin/cluster-admin.ts';
import { KeyvalError } from '../../errors.ts';
import { systemTimers } from '../../io/process/clock.ts';
import type { MemberFacts, PartitionFacts } from '../../protocol/cluster-facts.ts';
import { Attempts, type LoaderOptions } from '../bulk/attempts.ts';
import type { BytesClient } from '../shared/connection.ts';

export interface ClusterState {
  readonly id: string;
  readonly members: readonly MemberFacts[];
  /** The partitions, indexed by partition number. */
  readonly partitions: readonly PartitionFacts[];
}

/** The maximum timeout for querying a node's view of the cluster, so that a hung node does not block the command. */
const QUERY_MS = 5000;
const REFRESH_MS = 1000;

export function clusterStateOf(client: BytesClient, options: LoaderOptions): Promise<ClusterState> {
  const attempts = new Attempts({ ...options, timeoutMs: Math.min(options.timeoutMs, QUERY_MS) });
  return attempts.run('reading the cluster map', ({ timeoutMs }) => newestState(client.admin({ timeoutMs })));
}

/** Returns the cluster state from the reachable node that has the newest cluster map. */
async function newestState(admin: ClusterAdmin): Promise<ClusterState> {
  const [newest] = (await admin.views())
    .flatMap((view) =>
      'answer' in view && view.answer.cluster !== null ? { ...view.answer.cluster, endpoint: view.endpoint } : [],
    )
    .sort((one, other) => other.bookVersion - one.bookVersion);
  if (newest === undefined)
    throw new KeyvalError('KV_NO_QUORUM', 'no cluster member responded; run keyval cluster to see why');
  const node = admin.at(newest.endpoint);
  return {
    id: newest.id,
    members: (await node.members()).members,
    partitions: await node.partitions(),
  };
}

/**
 * Follows the cluster's state during a backup or restore. It rereads the state periodically, so that a rolling restart,
 * which eventually replaces every replica, does not count as data loss.
 */
export class DataLossWatch implements Disposable {
  readonly #client: BytesClient;
  readonly #options: LoaderOptions;
  #timer: TimerHandle;
  /** The latest state up to which every partition is known to have retained its data. */
  #intact: ClusterState;
  #isRefreshing = false;

  constructor(client: BytesClient, options: LoaderOptions, initial: ClusterState) {
    this.#client = client;
    this.#options = options;
    this.#intact = initial;
    this.#timer = this.#scheduleRefresh();
  }

  #scheduleRefresh(): TimerHandle {
    return systemTimers.after(REFRESH_MS, () => {
      this.#timer = this.#scheduleRefresh();
      void this.refresh();
    });
  }

  /** Rereads the cluster's state. It leaves errors and data loss for `check` to report, and never throws. */
  async refresh(): Promise<void> {
    if (this.#isRefreshing) return;
    this.#isRefreshing = true;
    const state = await newestState(this.#client.admin({ timeoutMs: QUERY_MS })).catch(() => null);
    // The state of a lost partition lists no replicas, so it could not reveal a later loss.
    const isUsable = state?.partitions.every(({ lost }) => lost === null) === true;
    if (isUsable && possibleLoss(this.#intact, state) === null) this.#intact = state;
    this.#isRefreshing = false;
  }

  /**
   * Checks that no partition has lost all its replicas since the watch started.
   * @throws KeyvalError KV_RESTARTED otherwise, with `consequence` appended to the message.
   */
  async check(consequence: string): Promise<void> {
    const before = this.#intact;
    const loss = possibleLoss(before, await clusterStateOf(this.#client, this.#options));
    if (loss !== null) throw new KeyvalError('KV_RESTARTED', `${loss}: ${consequence}`);
  }

  [Symbol.dispose](): void {
    this.#timer.cancel();
  }
}

/** Describes a partition of which no replica has stayed up between two states. Returns null if there is none. */
function possibleLoss(before: ClusterState, { members }: ClusterState): string | null {
  const now = new Set(members.map(({ incarnation }) => incarnation));
  const survivors = new Set(
    before.members.filter(({ incarnation }) => now.has(incarnation)).map(({ address }) => address),
  );
  for (const { partition, inSync, eligible } of before.partitions) {
    const holders = [...new Set([...inSync, ...eligible])];
    if (holders.length === 0 || holders.some((address) => survivors.has(address))) continue;
    return `every node that held partition ${partition} (${holders.join(', ')}) was restarted or removed during the operation`;
  }
  return null;
}
