/**
 * The election backend of `kv.vine` and `node.vine`. Elections use a dedicated client, which is opened on first use.
 */
import type { ElectionBackend, ElectionListener, ElectionRules, OpenElection } from '../../gossip/vine/backend.ts';
import type { Client } from '../client.ts';
import { runOutsideFlow } from '../locks/flows.ts';
import { ClusterElection, type Voter } from './cluster-election.ts';

export class ClusterElections implements ElectionBackend {
  readonly #voter: Omit<Voter, 'kv'>;
  readonly #openClient: () => Client;
  readonly #running: Map<ClusterElection, Promise<unknown>> = new Map();
  #kv: Client | null = null;

  constructor(voter: Omit<Voter, 'kv'>, openClient: () => Client) {
    this.#voter = voter;
    this.#openClient = openClient;
  }

  open(rules: ElectionRules, listener: ElectionListener): OpenElection {
    this.#kv ??= this.#openClient();
    const election = new ClusterElection({ ...this.#voter, kv: this.#kv }, rules, listener);
    const forget = (): boolean => this.#running.delete(election);
    runOutsideFlow(() => this.#running.set(election, election.run().then(forget)));
    return election;
  }

  /**
   * Ends all elections and closes their client, after writing any pending votes and completed results to the cluster.
   */
  async end(): Promise<void> {
    for (const election of this.#running.keys()) election.end();
    await Promise.all(this.#running.values());
    await this.#kv?.close();
  }
}
