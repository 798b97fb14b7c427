import type { Client } from '../../../../src/client/client.ts';
import type { ScheduledRun, ScheduleOptions } from '../../../../src/client/recipes/schedule.ts';
import type { TestCluster } from '../../../../src/testing/index.ts';

/** Records what the processes of the schedule `{app}/job` do. */
export class Recorder {
  readonly runs: ScheduledRun[] = [];
  readonly warnings: string[] = [];

  get times(): number[] {
    return this.runs.map(({ scheduledAt }) => scheduledAt.getTime());
  }

  /** Returns the code with which the call ends. */
  start(client: Client, options: ScheduleOptions, body?: (run: ScheduledRun) => unknown): Promise<string> {
    client.on('warning', ({ message }) => this.warnings.push(message));
    return client
      .namespace('{app}/')
      .schedule('job', options, (run) => this.runs.push(run) && body?.(run))
      .catch(({ code }) => code);
  }
}

export function shiftClock(client: Client, byMs: number): Client {
  const { clock } = client.dispatcher.ports;
  const { unixMs } = clock;
  clock.unixMs = () => unixMs() + byMs;
  return client;
}

/** Makes the schedules of new clients sleep as in production, with jitter and checks of the clock. */
export function useRealSleeps(cluster: TestCluster): void {
  const connect = cluster.client.bind(cluster);
  Reflect.set(cluster, 'client', async () => {
    const client = await connect();
    Object.assign(client.dispatcher.ports.timers, { pauses: undefined });
    return client;
  });
}
