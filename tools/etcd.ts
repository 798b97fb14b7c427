/** Starts a temporary three-member etcd cluster and its client, for comparison benchmarks. */

import { type ChildProcess, spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { closeSync, mkdtempSync, openSync, readFileSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { Etcd3 } from 'etcd3';
import { reservePort } from './reserve-port.ts';
import { poll } from './until.ts';

const MEMBERS = 3;
const START_TIMEOUT_MS = 60_000;
const POLL_MS = 100;
/** The most operations in one transaction. etcd's default of 128 would make filling a cluster slow. */
export const ETCD_BATCH_OPERATIONS = 1000;

export interface Member {
  readonly name: string;
  readonly clientUrl: string;
  readonly peerUrl: string;
  /** The command to which the member's options are appended. The default is `etcd`. */
  readonly command?: readonly string[];
}

export function isEtcdInstalled(): boolean {
  return spawnSync('etcd', ['--version']).status === 0;
}

export class EtcdCluster implements AsyncDisposable {
  /** A client that is connected to the leader, which saves etcd a forwarding step. */
  readonly client: Etcd3;
  readonly leaderUrl: string;
  readonly #processes: readonly ChildProcess[];
  readonly #cleanUp: () => void;

  /** Resolves when the cluster has a leader. The members store their data in a new folder inside `parentFolder`. */
  static async start(parentFolder: string): Promise<EtcdCluster> {
    const members: Member[] = [];
    const freeUrl = async (): Promise<string> => `http://127.0.0.1:${await reservePort()}`;
    for (let index = 0; index < MEMBERS; index++) {
      members.push({ name: `member-${index}`, clientUrl: await freeUrl(), peerUrl: await freeUrl() });
    }
    const folder = mkdtempSync(join(parentFolder, 'etcd-'));
    const processes = members.map((member) => startMember(member, members, folder));
    const cleanUp = (): void => {
      for (const child of processes) child.kill('SIGKILL');
      rmSync(folder, { recursive: true, force: true, maxRetries: 5 });
      process.off('exit', cleanUp);
    };
    process.once('exit', cleanUp);
    const leader = await findLeader(members, processes);
    if (leader !== null) return new EtcdCluster(leader.clientUrl, processes, cleanUp);
    const logs = members.map(({ name }) => readFileSync(join(folder, `${name}.log`), 'utf8').slice(-1000));
    cleanUp();
    throw new Error(`etcd did not elect a leader. The logs of its members end with:\n${logs.join('\n')}`);
  }

  private constructor(leaderUrl: string, processes: readonly ChildProcess[], cleanUp: () => void) {
    this.client = new Etcd3({ hosts: leaderUrl });
    this.leaderUrl = leaderUrl;
    this.#processes = processes;
    this.#cleanUp = cleanUp;
  }

  get pids(): number[] {
    return this.#processes.map(({ pid }) => pid as number);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.client.close();
    const exits = this.#processes.filter(isRunning).map((child) => once(child, 'exit'));
    this.#cleanUp();
    await Promise.all(exits);
  }
}

/** Starts or restarts a member, whose data and log are in `folder`. */
export function startMember(member: Member, members: readonly Member[], folder: string): ChildProcess {
  const options = {
    name: member.name,
    'data-dir': join(folder, member.name),
    'listen-client-urls': member.clientUrl,
    'advertise-client-urls': member.clientUrl,
    'listen-peer-urls': member.peerUrl,
    'initial-advertise-peer-urls': member.peerUrl,
    'initial-cluster': members.map(({ name, peerUrl }) => `${name}=${peerUrl}`).join(','),
    'max-txn-ops': ETCD_BATCH_OPERATIONS,
  };
  const args = Object.entries(options).map(([name, value]) => `--${name}=${value}`);
  const log = openSync(join(folder, `${member.name}.log`), 'a');
  const [program = 'etcd', ...before] = member.command ?? [];
  try {
    return spawn(program, [...before, ...args], { stdio: ['ignore', log, log] });
  } finally {
    closeSync(log);
  }
}

function isRunning(child: ChildProcess): boolean {
  return child.exitCode === null && child.signalCode === null;
}

/** Returns the leader, or null if a member exits or no leader is elected in time. */
export async function findLeader(
  members: readonly Member[],
  processes: readonly ChildProcess[],
): Promise<Member | null> {
  const look = async (): Promise<Member | null> => {
    for (const member of members) if (await isLeader(member)) return member;
    return null;
  };
  const isOver = (leader: Member | null): boolean => leader !== null || !processes.every(isRunning);
  return await poll(look, isOver, { timeoutMs: START_TIMEOUT_MS, intervalMs: POLL_MS });
}

async function isLeader({ clientUrl }: Member): Promise<boolean> {
  try {
    const signal = AbortSignal.timeout(1000);
    const response = await fetch(`${clientUrl}/v3/maintenance/status`, { method: 'POST', body: '{}', signal });
    const status = (await response.json()) as { leader?: string; header: { member_id: string } };
    return status.leader === status.header.member_id;
  } catch {
    // The status request fails while the etcd member is still starting and not yet listening.
    return false;
  }
}
