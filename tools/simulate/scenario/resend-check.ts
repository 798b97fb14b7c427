/** Checks that a write counts once if it is resent before its entry commits (R22), which random faults rarely cause. */
import { RunPart } from './run-part.ts';

/** How long the other nodes pause. It is long enough for a nearby client to reconnect, and too short for a failover. */
const PAUSE_MS = 350;
const TIMEOUT_MS = 20_000;

export class ResendCheck extends RunPart {
  /** Pauses the other nodes, and resets a client's connections once the primary has appended its write. */
  async mustApplyOnce(): Promise<void> {
    const { cluster, world, load } = this;
    const key = load.names.of('resent');
    const id = load.names.partitionOf(key);
    const sim = cluster.clients.find(({ process }) => process.state === 'running');
    const seat = cluster.seats.find(({ node }) => node?.context.primaries[id]?.writable);
    const log = seat?.node?.context.primaries[id]?.log;
    if (sim === undefined || log === undefined) return;

    const { next } = log;
    const others = cluster.seats.filter((other) => other !== seat);
    for (const { process } of others) process?.pause();
    let isDone = false;
    const increment = async (): Promise<void> => {
      const sum = await sim.client.incr(key, 1, { timeoutMs: TIMEOUT_MS });
      const stored = await sim.client.get(key, { timeoutMs: TIMEOUT_MS, reads: 'strict' });
      if (sum !== 1n || stored !== '1')
        world.fail('R22', `one increment of '${key}' returned ${sum} and stored ${stored}`);
    };
    void load.attempt('resend', increment).then(() => {
      isDone = true;
    });
    const untilMs = world.nowMs + PAUSE_MS;
    if (await world.run(PAUSE_MS, () => log.next > next))
      for (const { host } of cluster.seats) cluster.network.reset(sim.process.host, host);
    await world.run(untilMs - world.nowMs);
    for (const { process } of others) process?.resume();
    await this.runUntil('progress', 3 * TIMEOUT_MS, () => (isDone ? null : `a request for '${key}' has no reply`));
  }
}
