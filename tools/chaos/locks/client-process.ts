/**
 * The main function of a client process in the lock and recipes scenarios. Clients run in separate processes, so that
 * they can be killed, paused and disconnected. The configuration is passed as a command-line argument.
 */
import type { Client } from '../../../src/index.ts';
import { clockFrom } from '../../loadgen/clock.ts';
import { connectFrom, type Login } from '../client.ts';
import { retryUntil } from '../retry.ts';
import { Journal } from './journal.ts';

const CONNECT_MS_MAX = 120_000;
const CONNECT_AGAIN_MS = 200;

export interface ProgramTask {
  readonly endpoints: readonly string[];
  /** The source address of the client. */
  readonly host: string;
  /** The name of the process. For example, `p2.5` is client number 2 after its fifth start. */
  readonly name: string;
  /** The number of this process, which is unique in the run. */
  readonly life: number;
  readonly leaseMs: number;
  readonly loops: number;
  readonly hotKeys: number;
  readonly seed: number;
  readonly journal: string;
  /** `process.hrtime` at the beginning of the run, in decimal digits. */
  readonly originNs: string;
  readonly login?: Login | undefined;
}

/**
 * A message from the parent process. `tell` asks the client to report the next lock that it acquires and to hold it
 * briefly. `end` asks it to finish.
 */
export type ProgramRequest = 'tell' | 'end';
export type ProgramAnswer = 'connected' | 'holding' | 'ended';

type Workload = (client: Client, journal: Journal, task: ProgramTask, control: Control) => Promise<void>;

export interface Control {
  /** Aborts when the process must finish. */
  readonly signal: AbortSignal;
  /**
   * Call this after acquiring a lock. It returns true if the parent process is waiting to kill or pause this process
   * while it holds a lock. The caller should then delay the release.
   */
  reportGrant(): boolean;
}

/**
 * Connects and runs the workload. Notifies the parent process once connected, and again when the workload has ended.
 */
export async function runClientProcess(workload: Workload): Promise<void> {
  const reply = (answer: ProgramAnswer): void => void process.send?.(answer);
  const task = JSON.parse(process.argv[2] as string) as ProgramTask;
  const { endpoints, host, name, life, leaseMs, login } = task;
  process.once('disconnect', () => process.exit());
  const journal = new Journal({ path: task.journal, life, nowNs: clockFrom(BigInt(task.originNs)) });
  const connect = (): Promise<Client> => connectFrom(host, endpoints, name, { leaseMs, login });
  const client = await retryUntil(connect, performance.now() + CONNECT_MS_MAX, CONNECT_AGAIN_MS);
  if (client === null) throw new Error('no node accepted the connection');
  const end = new AbortController();
  let isGrantAwaited = false;
  process.on('message', (request: ProgramRequest) => {
    if (request === 'end') end.abort();
    else isGrantAwaited = true;
  });
  const reportGrant = (): boolean => {
    if (!isGrantAwaited) return false;
    isGrantAwaited = false;
    reply('holding');
    return true;
  };
  reply('connected');
  await workload(client, journal, task, { signal: end.signal, reportGrant });
  await client.close();
  journal.close();
  reply('ended');
  process.disconnect?.();
}
