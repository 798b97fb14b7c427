/**
 * Finds out whether the endpoints passed to `connect` lead to separate clusters (R25). A client uses the cluster that
 * replies first, so two clients with such a list can hold the same exclusive lock.
 *
 * The survey records the logins that the client makes anyway. It adds one login, a probe, only at an endpoint that is
 * not a member's address and has neither named its cluster nor rejected the client.
 */
import type { TimerHandle } from '../../base/ports.ts';
import { KeyvalError } from '../../errors.ts';
import type { Welcome } from '../../protocol/hello-codec.ts';
import { type ConnectionParts, NodeConnection } from './node-connection.ts';

/** The delay of a client's probes. It spares short-lived clients, and lets the first logins make probes unnecessary. */
const PROBE_DELAY_MS = 1000;
const PROBE_TIMEOUT_MS = 1000;

export interface ClusterIdentity {
  /** Empty if the node had no cluster at the login. */
  readonly id: string;
  /** The addresses that the members advertise. */
  readonly members: readonly string[];
}

export interface SurveyResult {
  /** The clusters with the endpoints that lead to them, starting with the one that the client uses. */
  readonly clusters: readonly (ClusterIdentity & { readonly endpoints: readonly string[] })[];
  /** The other endpoints. `error` is null if the node belongs to no cluster yet. */
  readonly unidentified: readonly { readonly endpoint: string; readonly error: KeyvalError | null }[];
}

export class EndpointSurvey {
  readonly #endpoints: readonly string[];
  readonly #parts: ConnectionParts;
  readonly #currentCluster: () => ClusterIdentity;
  /** The outcome of the latest login at each endpoint. */
  readonly #outcomes: Map<string, ClusterIdentity | KeyvalError> = new Map();
  /** The functions that end the pending probes. */
  readonly #probes: Set<() => void> = new Set();
  #timer: TimerHandle | null = null;
  /** True once the probes have started or the client has closed. */
  #isSpent = false;

  constructor(endpoints: readonly string[], parts: ConnectionParts, currentCluster: () => ClusterIdentity) {
    this.#endpoints = endpoints;
    this.#parts = parts;
    this.#currentCluster = currentCluster;
  }

  onWelcome(endpoint: string, { clusterId, table }: Welcome): void {
    if (!this.#endpoints.includes(endpoint)) return;
    const members = table.version > 0 ? table.members.filter((address) => address !== '') : [];
    this.#outcomes.set(endpoint, { id: clusterId, members });
  }

  /** Records a failed login, so that no probe repeats it. An endpoint that has named its cluster retains it. */
  onFailure(endpoint: string, error: KeyvalError): void {
    if (this.#endpoints.includes(endpoint) && !isCluster(this.#outcomes.get(endpoint)))
      this.#outcomes.set(endpoint, error);
  }

  /** Discards the logins at a cluster that the client has left, because it may have been bootstrapped again. */
  forget(clusterId: string): void {
    for (const [endpoint, outcome] of this.#outcomes)
      if (isCluster(outcome) && outcome.id === clusterId) this.#outcomes.delete(endpoint);
  }

  /** Probes in the background, and calls `warn` if there are separate clusters. Only the first call has an effect. */
  schedule(warn: (warning: KeyvalError) => void): void {
    if (this.#endpoints.length < 2 || this.#timer !== null || this.#isSpent) return;
    this.#timer = this.#parts.ports.timers.after(PROBE_DELAY_MS, async () => {
      await this.probe({ isAwaited: false });
      const problem = separateClustersText(this.result());
      if (problem !== null) warn(new KeyvalError('KV_WRONG_CLUSTER', problem));
    });
    this.#timer.keepProcess?.(false);
  }

  /**
   * Probes the endpoints whose cluster is unknown, instead of the scheduled probes. It never rejects.
   * @param isAwaited If true, the call keeps the process alive and takes at most a second. Otherwise, that limit applies
   *   only to the dial, because Node.js cannot exit during one.
   */
  async probe({ isAwaited }: { isAwaited: boolean }): Promise<void> {
    if (this.#isSpent) return;
    this.stop();
    const { members } = this.#currentCluster();
    const unknown = this.#endpoints.filter((endpoint) => {
      const outcome = this.#outcomes.get(endpoint);
      return !members.includes(endpoint) && !isCluster(outcome) && !(outcome instanceof KeyvalError);
    });
    await Promise.all(unknown.map((endpoint) => this.#logIn(endpoint, isAwaited)));
  }

  #logIn(endpoint: string, isAwaited: boolean): Promise<void> {
    const { promise, resolve } = Promise.withResolvers<void>();
    const end = (error?: KeyvalError): void => {
      if (error !== undefined) this.onFailure(endpoint, error);
      this.#probes.delete(end);
      timer.cancel();
      connection.abandon();
      resolve();
    };
    const timer = this.#parts.ports.timers.after(PROBE_TIMEOUT_MS, () =>
      end(new KeyvalError('KV_UNREACHABLE', `${endpoint}: no reply within ${PROBE_TIMEOUT_MS} ms`)),
    );
    timer.keepProcess?.(isAwaited);
    const connection = new NodeConnection({ endpoint }, this.#parts, {
      onConnected: () => {
        if (!isAwaited) timer.cancel();
      },
      onWelcome: (_, welcome) => {
        this.onWelcome(endpoint, welcome);
        end();
      },
      onFailure: (_, { error }) => end(error),
    });
    this.#probes.add(end);
    void connection.dial();
    return promise;
  }

  /** Groups the endpoints by cluster. A member's address counts for the current cluster unless it has named another. */
  result(): SurveyResult {
    const current = this.#currentCluster();
    const clusters = [{ ...current, endpoints: [] as string[] }];
    const unidentified: SurveyResult['unidentified'][number][] = [];
    for (const endpoint of this.#endpoints) {
      const outcome = this.#outcomes.get(endpoint);
      const found = isCluster(outcome) ? outcome : current.members.includes(endpoint) ? current : null;
      if (found === null) {
        unidentified.push({ endpoint, error: outcome instanceof KeyvalError ? outcome : null });
        continue;
      }
      const same = clusters.find((cluster) => isSameCluster(cluster, found));
      if (same === undefined) clusters.push({ ...found, endpoints: [endpoint] });
      else Object.assign(same, { id: same.id || found.id, endpoints: [...same.endpoints, endpoint] });
    }
    return { clusters: clusters.filter(isCluster), unidentified };
  }

  /** Cancels the scheduled and the pending probes. */
  stop(): void {
    this.#isSpent = true;
    this.#timer?.cancel();
    for (const end of this.#probes) end();
  }
}

function isCluster(outcome: ClusterIdentity | KeyvalError | undefined): outcome is ClusterIdentity {
  return outcome !== undefined && 'members' in outcome && (outcome.id !== '' || outcome.members.length > 0);
}

/** Compares the IDs if both are known, because nodes on different machines may advertise the same address. */
function isSameCluster(one: ClusterIdentity, other: ClusterIdentity): boolean {
  if (one.id !== '' && other.id !== '') return one.id === other.id;
  return one.members.some((address) => other.members.includes(address));
}

export function clusterText({ id, members, endpoints }: SurveyResult['clusters'][number]): string {
  return `${id || 'one without an ID'} at ${(endpoints.length > 0 ? endpoints : members).join(', ')}`;
}

/** Names the separate clusters and says what to do. Returns null if there is at most one cluster. */
export function separateClustersText({ clusters }: SurveyResult): string | null {
  if (clusters.length < 2) return null;
  return (
    `the endpoints lead to ${clusters.length} separate clusters: ${clusters.map(clusterText).join('; ')}. ` +
    'Each client uses the one that replies first, so clients can see different keys and hold the same lock. ' +
    'List the endpoints of only one cluster, or let the other nodes join it after moving their state directories aside, which leaves their keys behind'
  );
}
