/** The membership scenarios in which an operator rolls an upgrade back (H36), or clones and moves machines (H37). */
import type { Prng } from '../../../src/base/prng.ts';
import { PROTOCOL_VERSION, PROTOCOL_VERSION_OLDEST } from '../../../src/protocol/limits.ts';
import { type Build, CURRENT_BUILD, HELD_BUILD, PREVIOUS_BUILD } from '../../../src/testing/cluster/builds.ts';
import type { Seat } from '../../../src/testing/cluster/sim-cluster.ts';
import { chance, pick } from '../../../src/testing/cluster/swarm.ts';
import type { DrillSteps } from './drill-steps.ts';

const REPLACE_AFTER_MS = 2000;
/** A clone must have marked itself after this time, which allows for its clock's drift and its retries. */
const CLONE_EXIT_MS = 16_000;

/**
 * Upgrades all nodes, of which one or all hold the version. The first of them then stays down for longer than an upgrade
 * would wait. Finally, all nodes return to the previous release, and are upgraded without the hold.
 */
export async function rollBack(steps: DrillSteps, random: Prng): Promise<void> {
  const { cluster } = steps;
  const { seats, world } = cluster;
  const [holder, ...others] = seats as [Seat, ...Seat[]];
  const versionProblem = (wanted: number): string | null => {
    const found = steps.clusterMap?.settings.clusterVersion;
    return found === wanted ? null : `the cluster version is ${found} instead of ${wanted}`;
  };
  await steps.replaceAfter(REPLACE_AFTER_MS);
  await restart(steps, holder, HELD_BUILD);
  const build = chance(random, 0.5) ? HELD_BUILD : CURRENT_BUILD;
  for (const seat of others) await restart(steps, seat, build);
  await steps.untilHealthy();
  cluster.crashNode(holder, chance(random, 0.5));
  await world.run(4 * REPLACE_AFTER_MS);
  await steps.until('H36: the hold of a member that is down was ignored', () =>
    versionProblem(PROTOCOL_VERSION_OLDEST),
  );
  cluster.startNode(holder);
  for (const seat of [...others, holder]) await restart(steps, seat, PREVIOUS_BUILD);
  await steps.until('H36: no rollback', () => versionProblem(PROTOCOL_VERSION_OLDEST));
  steps.counters.count('rollbacks');
  for (const seat of seats) await restart(steps, seat, CURRENT_BUILD);
  await steps.until('H19: no upgrade', () => versionProblem(PROTOCOL_VERSION));
  await steps.untilHealthy();
}

async function restart(steps: DrillSteps, seat: Seat, build: Build): Promise<void> {
  await steps.untilHealthy();
  await stop(steps, seat);
  seat.build = build;
  steps.cluster.startNode(seat);
}

async function stop(steps: DrillSteps, seat: Seat): Promise<void> {
  steps.cluster.stopNode(seat);
  await steps.until('progress', () => (seat.node === null ? null : `${seat.host} does not stop`));
}

/**
 * Starts a clone of a running machine, which a supervisor restarts while the original is down. Then moves a machine,
 * whose copy must join without an operator.
 */
export async function cloneAndMove(steps: DrillSteps, random: Prng): Promise<void> {
  const { cluster } = steps;
  const { world } = cluster;
  await steps.untilHealthy();
  const original = pick(random, cluster.seats);
  const clone = cluster.cloneSeat(original);
  cluster.startNode(clone);
  await steps.until('H37: no exit', () => (clone.node === null ? null : `${clone.host} runs`), CLONE_EXIT_MS);
  if (chance(random, 0.5)) await stop(steps, original);
  else cluster.crashNode(original, chance(random, 0.5));
  await world.run(CLONE_EXIT_MS);
  if (clone.node !== null || steps.clusterMap?.members.some((member) => member?.address === clone.address))
    world.fail('H37', `the clone ${clone.host} has replaced ${original.host}`);
  clone.isRetired = true;
  steps.counters.count('clonesStopped');
  cluster.startNode(original);
  await steps.untilHealthy();

  const moved = pick(random, cluster.seats);
  await stop(steps, moved);
  cluster.moveSeat(moved);
  await steps.untilHealthy();
}
