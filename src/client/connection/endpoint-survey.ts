/**
 * Finds out whether the endpoints passed to `connect` lead to separate clusters (R25), and chooses among them,
 * because two clients that use different clusters can hold the same exclusive lock.
 *
 * The survey records the logins that the client makes anyway, and holds the first ones back until it has chosen. Later,
 * it adds one login, a probe, only at an endpoint that is not a member's address and has neither named its cluster nor
 * rejected the client.
 */
import type { TimerHandle } from '../../base/ports.ts';
import { KeyvalError } from '../../errors.ts';
import type { Welcome } from '../../protocol/hello-codec.ts';
import { type ConnectionParts, NodeConnection } from './node-connection.ts';

/** The delay of a client's probes. It spares short-lived clients, and lets the first logins make probes unnecessary. */
const PROBE_DELAY_MS = 1000;
const PROBE_TIMEOUT_MS = 1000;
/** How long the choice waits for silent endpoints, from the first login. */
const CHOICE_WAIT_MS = 1000;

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
  /** The error with which logins are rejected while the endpoints disagree and no cluster has a majority. */
  conflict: KeyvalError | null = null;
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
  /** The endpoints whose first login the choice still waits for. Null unless a cluster is being chosen. */
  #awaited: Set<string> | null = null;
  /** The functions that resume the logins that wait for the choice, by endpoint. */
  readonly #held: Map<string, () => void> = new Map();
  /** For each endpoint that was unreachable before the first login, the function that dials it again. */
  readonly #redials: Map<string, () => void> = new Map();
  #preferredId = '';
  #choiceTimer: TimerHandle | null = null;

  constructor(endpoints: readonly string[], parts: ConnectionParts, currentCluster: () => ClusterIdentity) {
    this.#endpoints = endpoints;
    this.#parts = parts;
    this.#currentCluster = currentCluster;
  }

  /**
   * Makes the client's first logins wait until a cluster has been chosen. Call it before the first login.
   * @param preferredId A cluster that wins without a majority, because another session of the client already uses it.
   */
  startChoice(preferredId = ''): void {
    if (this.#endpoints.length > 1) this.#awaited = new Set(this.#endpoints);
    this.#preferredId = preferredId;
  }

  get isChoosing(): boolean {
    return this.#awaited !== null;
  }

  /** Calls `resume`, possibly immediately, when a cluster has been chosen or there is a `conflict`. */
  hold(endpoint: string, resume: () => void): void {
    this.#held.set(endpoint, resume);
    // The nodes may have started after the client, so their earlier failures prove nothing.
    this.#redials.delete(endpoint);
    for (const other of this.#redials.keys()) this.#awaited?.add(other);
    const redials = [...this.#redials.values()];
    this.#redials.clear();
    this.#awaited?.delete(endpoint);
    this.#choose();
    if (!this.isChoosing || this.#choiceTimer !== null) return;
    for (const redial of redials) redial();
    this.#choiceTimer = this.#parts.ports.timers.after(CHOICE_WAIT_MS, () => this.stopWaiting());
    this.#choiceTimer.keepProcess?.(false);
  }

  /** Forgets a held login whose connection has been closed. Its cluster still counts until a new attempt fails. */
  dropHeld(endpoint: string): void {
    this.#held.delete(endpoint);
  }

  /**
   * Leaves an endpoint out of the choice until its next login, because a round of connection attempts has failed.
   * @param redial Starts another round immediately. It is null if the node has rejected the login.
   */
  onUnreachable(endpoint: string, redial: (() => void) | null): void {
    if (this.#awaited === null) return;
    if (redial !== null && this.#choiceTimer === null) this.#redials.set(endpoint, redial);
    else this.#redials.delete(endpoint);
    this.#awaited.delete(endpoint);
    if (isCluster(this.#outcomes.get(endpoint))) this.#outcomes.delete(endpoint);
    this.#choose();
  }

  /** Chooses without the silent endpoints, unless all have been silent. */
  stopWaiting(): void {
    if (this.#choiceTimer === null) return;
    this.#awaited?.clear();
    this.#choose();
  }

  /** Resumes the held logins if the outstanding replies cannot change the outcome. */
  #choose(): void {
    if (this.#awaited === null || this.#held.size === 0) return;
    const votes = this.#votes(this.#awaited);
    const named = votes.filter((vote) => vote !== null);
    const preferred = named.find(({ id }) => id !== '' && id === this.#preferredId);
    if (preferred === undefined && this.#preferredId !== '' && votes.includes(null)) return;
    const winner =
      preferred ?? named.find((one) => 2 * named.filter((other) => isSameCluster(one, other)).length > votes.length);
    let first: string | undefined;
    if (winner !== undefined) {
      // The client rejects other clusters only once it is connected to the winner.
      const isWinner = (outcome?: ClusterIdentity | KeyvalError): boolean =>
        isCluster(outcome) && isSameCluster(outcome, winner);
      first = [...this.#held.keys()].find((endpoint) => isWinner(this.#outcomes.get(endpoint)));
      if (first === undefined) return;
    } else if (votes.length > 1 && votes.includes(null)) return; // A single vote cannot disagree with any other.
    const problem = winner === undefined ? separateClustersText(this.result()) : null;
    this.conflict = problem === null ? null : new KeyvalError('KV_WRONG_CLUSTER', problem);
    if (this.conflict === null) {
      this.#awaited = null;
      this.#choiceTimer?.cancel();
    }
    if (first !== undefined) this.#held.get(first)?.();
    for (const resume of this.#held.values()) resume();
  }

  /**
   * Returns the cluster of each endpoint that has one, and null for each endpoint that is still awaited. A member needs
   * no login if a node that was reached at its own address lists it, and no other login contradicts that list.
   */
  #votes(awaited: ReadonlySet<string>): (ClusterIdentity | null)[] {
    const logins = new Map(
      [...this.#outcomes].filter((entry): entry is [string, ClusterIdentity] => isCluster(entry[1])),
    );
    const lists = [...logins].flatMap(([endpoint, cluster]) =>
      cluster.members.includes(endpoint) &&
      cluster.members.every((member) => isSameCluster(cluster, logins.get(member) ?? cluster))
        ? [cluster]
        : [],
    );
    return this.#endpoints.flatMap(
      (endpoint) =>
        logins.get(endpoint) ??
        lists.find(({ members }) => members.includes(endpoint)) ??
        (awaited.has(endpoint) ? [null] : []),
    );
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

  /** Cancels the choice, and the scheduled and the pending probes. */
  stop(): void {
    this.#choiceTimer?.cancel();
    this.#awaited = null;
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
    'Clients that use different ones see different keys and can hold the same lock. ' +
    'List the endpoints of only one cluster, or let the other nodes join it after moving their state directories aside, which leaves their keys behind'
  );
}
