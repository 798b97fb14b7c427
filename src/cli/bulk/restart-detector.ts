/**
 * Detects node restarts and failures that may have lost data while an import or export runs.
 *
 * Every acknowledged write is on at least `min` nodes, so the command continues while fewer than `min` nodes have
 * restarted or stopped. A restarted node has a new incarnation (a per-process ID), which it reports at login, so the
 * client sees a restart before it receives any reply from the new process.
 */
import { smallestOf } from '../../base/arrays.ts';
import type { ClusterStatus } from '../../client/admin/cluster-status.ts';
import { KeyvalError, usage } from '../../errors.ts';
import { parseObstacle } from '../../protocol/error-texts.ts';
import type { BytesClient } from '../shared/connection.ts';
import { Attempts } from './attempts.ts';
import type { Interruption } from './interruption.ts';

/** Identifies a cluster and its node processes. It is saved in progress files to detect restarts before a resume. */
export interface ClusterIdentity {
  readonly cluster: string;
  /** The incarnation (per-process ID) of each connected node, keyed by address. */
  readonly nodes: Readonly<Record<string, string>>;
}

/** The timeout of the status queries and pings at the start and end of the command. */
const PROBE_MS = 3000;

type DetectorClient = Pick<BytesClient, 'admin' | 'incarnations' | 'status' | 'ping' | 'on' | 'off'>;

export class RestartDetector {
  /** The status message of a restarted node whose partitions reject writes, or null if no node reports that. */
  readonly restartMessage: string | null;
  readonly #client: DetectorClient;
  readonly #cluster: string;
  /** The minimum number of nodes that hold an acknowledged write. */
  readonly #copiesMin: number;
  readonly #known: Map<string, string>;
  readonly #restarted: Set<string> = new Set();

  private constructor(client: DetectorClient, cluster: string, restartMessage: string | null, copiesMin: number) {
    this.#copiesMin = copiesMin;
    this.#client = client;
    this.#cluster = cluster;
    this.#known = new Map(client.incarnations);
    this.restartMessage = restartMessage;
  }

  /** Records the current incarnations of all reachable nodes. */
  static async of(client: DetectorClient, timeoutMs: number): Promise<RestartDetector> {
    const options = { timeoutMs: Math.min(timeoutMs, PROBE_MS) };
    const [status, views] = await Promise.all([client.status(options), client.admin(options).views()]);
    const minimums = views.flatMap((view) => ('answer' in view ? (view.answer.cluster?.settings.min ?? []) : []));
    const copiesMin = minimums.length === 0 ? 1 : smallestOf(minimums);
    return new RestartDetector(client, status.cluster, findRestartMessage(status), copiesMin);
  }

  get identity(): ClusterIdentity {
    return { cluster: this.#cluster, nodes: Object.fromEntries(this.#known) };
  }

  /**
   * Adopts the incarnations saved by an interrupted run, so that nodes that connect later are checked against them too.
   */
  adopt(before: ClusterIdentity): void {
    for (const [node, incarnation] of Object.entries(before.nodes)) this.#known.set(node, incarnation);
  }

  /** True if enough nodes have restarted that acknowledged writes may be lost. */
  get restarted(): boolean {
    return this.#restarted.size >= this.#copiesMin;
  }

  /**
   * Runs `work` and interrupts it as soon as restarts may have lost data. Returns the result of `work`.
   *
   * `confirmForMs` is how long to wait for unreachable nodes at the end, or null to not require a reply from them.
   * `consequence` is appended to the error message.
   * @throws KeyvalError KV_RESTARTED if data may be lost, KV_UNREACHABLE if too many nodes stay unreachable, and any
   *   error of `work`.
   */
  async during(
    work: () => Promise<boolean>,
    interruption: Interruption,
    consequence: string,
    confirmForMs: number | null,
  ): Promise<boolean> {
    const onStatus = (): void => {
      this.#checkIncarnations();
      if (this.restarted) interruption.stop();
    };
    this.#client.on('status', onStatus);
    try {
      onStatus();
      const isComplete = await work();
      if (isComplete) await this.#confirm(confirmForMs, interruption.signal);
      if (!this.restarted) return isComplete;
    } catch (error) {
      if (!this.restarted) throw error;
    } finally {
      this.#client.off('status', onStatus);
    }
    throw await this.#restartedError(consequence);
  }

  #checkIncarnations(): void {
    for (const [node, incarnation] of this.#client.incarnations) {
      const known = this.#known.get(node);
      if (known === undefined) this.#known.set(node, incarnation);
      else if (known !== incarnation) this.#restarted.add(node);
    }
  }

  /** Pings all known nodes until enough of them reply with an unchanged incarnation to rule out data loss. */
  async #confirm(forMs: number | null, signal: AbortSignal): Promise<void> {
    const attempts = new Attempts({ retryForMs: forMs ?? 0, timeoutMs: Number.POSITIVE_INFINITY, signal });
    for (;;) {
      const unreachable = await this.#unreachableNodes();
      this.#checkIncarnations();
      const isSafe = new Set([...this.#restarted, ...unreachable]).size < this.#copiesMin;
      if (this.restarted || isSafe || forMs === null || signal.aborted) return;
      if (attempts.isExhausted) {
        const text = `${unreachable.join(', ')} stopped responding, so it is unknown whether the stored rows were lost; check again after recovery`;
        throw new KeyvalError('KV_UNREACHABLE', text);
      }
      await attempts.backOff();
    }
  }

  async #unreachableNodes(): Promise<string[]> {
    const nodes = [...this.#known.keys()];
    const pings = await Promise.allSettled(nodes.map(async (node) => this.#client.ping(node, { timeoutMs: PROBE_MS })));
    return nodes.filter((_, at) => pings[at]?.status === 'rejected');
  }

  async #restartedError(consequence: string): Promise<KeyvalError> {
    const nodes = [...this.#restarted];
    const restartMessage = findRestartMessage(await this.#client.status({ timeoutMs: PROBE_MS }));
    const text = `${nodes.join(', ')} ${nodes.length === 1 ? 'was' : 'were'} restarted ${consequence}`;
    return new KeyvalError('KV_RESTARTED', restartMessage === null ? text : `${text} (${restartMessage})`);
  }
}

function findRestartMessage({ nodes }: ClusterStatus): string | null {
  for (const node of nodes) {
    if (node.state === 'up' && parseObstacle(node.obstacle)?.kind === 'restarted')
      return `${node.endpoint}: ${node.obstacle}`;
  }
  return null;
}

/**
 * Checks that an interrupted run can be resumed: the cluster is the same and none of its nodes has restarted.
 * @throws KeyvalError KV_USAGE otherwise, with `consequence` appended to the message.
 */
export function checkNoRestart(before: ClusterIdentity, now: ClusterIdentity, consequence: string): void {
  if (before.cluster !== now.cluster) {
    throw usage(`the interrupted run used the cluster '${before.cluster}', not '${now.cluster}'; ${consequence}`);
  }
  const nodes = Object.keys(before.nodes);
  const common = nodes.filter((node) => now.nodes[node] !== undefined);
  const restarted = common.filter((node) => now.nodes[node] !== before.nodes[node]);
  if (restarted.length > 0) {
    throw usage(
      `${restarted.join(', ')} ${restarted.length === 1 ? 'was' : 'were'} restarted since the interrupted run started; ${consequence}`,
    );
  }
  if (common.length === 0) throw usage(`the interrupted run used other nodes: ${nodes.join(', ')}; ${consequence}`);
}

/** Returns true if a value parsed from a progress file is a valid record of the cluster and its node incarnations. */
export function isClusterIdentity(found: unknown): found is ClusterIdentity {
  if (typeof found !== 'object' || found === null) return false;
  const { cluster, nodes } = found as Partial<ClusterIdentity>;
  if (typeof cluster !== 'string' || typeof nodes !== 'object' || nodes === null) return false;
  return Object.values(nodes).every((incarnation) => typeof incarnation === 'string');
}
