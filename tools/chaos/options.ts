/** The command line of `npm run chaos -- …`. */
import { flag, seed, someOf, type Tool, text, whole } from '../options.ts';
import type { FaultCounts } from './faults.ts';

export const scenarioNames = ['faults', 'locks', 'planned-stop', 'stale-reads', 'total-loss'] as const;
export type ScenarioName = (typeof scenarioNames)[number];

export interface ChaosOptions extends FaultCounts {
  readonly scenario: readonly ScenarioName[];
  readonly nodes: number;
  readonly losses: number;
  readonly seconds: number;
  readonly rate: number;
  readonly keys: number;
  readonly loops: number;
  readonly lockClients: number;
  readonly lockLoops: number;
  readonly seed: number;
  readonly port: number;
  /** Null: as long as nothing is wrong with them, histories are not kept. */
  readonly history: string | null;
  readonly tls: boolean;
  readonly balancer: boolean;
  readonly verbose: boolean;
}

const NOTES = `Nodes listen on 127.0.0.11 and on, each behind a relay at 127.0.1.11 and on, which delays, cuts and resets.
Scenarios: faults (kills, pauses, partitions and more under load, judged), locks (the same upon nodes,
while programs that hold locks are killed, paused for up to ten leases and cut off; judged), planned-stop
(SIGTERM to each node in turn: no errors), stale-reads (a paused primary wakes behind its successor),
total-loss (all nodes killed at once and restarted).

Ctrl-C and SIGTERM end a run early, with its result.
Exit codes: 0 all held; 1 something did not; 2 wrong options.`;

export const chaosTool: Tool<ChaosOptions> = {
  name: 'chaos',
  about: 'Faults on a cluster of real processes under load: what clients see, and whether all that was promised held.',
  notes: NOTES,
  options: {
    scenario: someOf('what is played', scenarioNames, ['faults']),
    nodes: whole('how many nodes', 5, 3, 20),
    seconds: whole('over how long the faults are spread; those left after twice as long are left out', 900, 1, 86_400),
    rate: whole('operations a second', 5000, 1, 100_000),
    kills: whole('how many kill −9, each with a restart', 100, 0, 10_000),
    losses: whole('how many machines are lost for good, and replaced under other addresses', 0, 0, 100),
    pauses: whole('how many SIGSTOP of 0.7 to 5 s', 30, 0, 10_000),
    partitions: whole('how many partitions of the network, one-way and full', 30, 0, 10_000),
    nuisances: whole('how many delays, clogs and resets of connections, of each', 5, 0, 10_000),
    keys: whole('how many keys at a time', 200, 1, 10_000),
    loops: whole('how many operations may wait at once', 3000, 1, 20_000),
    lockClients: whole('locks: how many programs hold and want locks', 6, 2, 40),
    lockLoops: whole('locks: how many loops in each', 6, 1, 200),
    seed: seed('decides which faults and operations come'),
    port: whole('of nodes and relays, on addresses of their own', 27_360, 1024, 65_535),
    history: text('keep the histories as FILE-1, FILE-2, …, that of locks as FILE-locks, for `npm run judge`', null),
    tls: flag('nodes require TLS, of each other and of clients'),
    balancer: flag('clients dial only one round-robin load balancer, and nodes relay their connections'),
    verbose: flag('a line for every fault'),
  },
};
