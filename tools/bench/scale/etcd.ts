/** Three etcd members that can be killed, replaced and restarted, for the scale benchmark. */
import type { ChildProcess } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { Etcd3 } from 'etcd3';
import { findLeader, type Member, startMember } from '../../etcd.ts';
import { reservePort } from '../../reserve-port.ts';
import { until } from '../../until.ts';
import type { DataSet } from '../store/data-set.ts';
import { fillEtcd } from '../store/systems.ts';
import { type Place, STEP_TIMEOUT_MS, type System } from './system.ts';

/**
 * The default quota of 2 GiB is too small for ten million keys. With the default snapshot count, a member would also
 * retain the entire import in its Raft log, and count it as memory.
 */
const COMMAND = ['etcd', `--quota-backend-bytes=${8 * 2 ** 30}`, '--snapshot-count=100'];
const REQUEST_TIMEOUT_MS = 250;

export class EtcdSystem implements System {
  readonly name = 'etcd';
  readonly #members: readonly Member[];
  readonly #folder: string;
  readonly #processes: Map<Member, ChildProcess> = new Map();
  readonly #kill = (): void => {
    for (const child of this.#processes.values()) child.kill('SIGKILL');
  };
  /** A client of the member that was the leader most recently. */
  client: Etcd3 = new Etcd3();
  #leader: Member;

  static async open({ folder }: Place): Promise<EtcdSystem> {
    const freeUrl = async (): Promise<string> => `http://127.0.0.1:${await reservePort()}`;
    const members: Member[] = [];
    for (const name of ['a', 'b', 'c'])
      members.push({ name, clientUrl: await freeUrl(), peerUrl: await freeUrl(), command: COMMAND });
    const system = new EtcdSystem(members, mkdtempSync(join(folder, 'etcd-')));
    await system.start();
    return system;
  }

  private constructor(members: readonly Member[], folder: string) {
    this.#members = members;
    this.#leader = members[0] as Member;
    this.#folder = folder;
    process.once('exit', this.#kill);
  }

  get endpoints(): string[] {
    return this.#members.map(({ clientUrl }) => clientUrl);
  }

  get pids(): number[] {
    return [...this.#processes.values()].map(({ pid }) => pid as number);
  }

  get(key: string): Promise<string | null> {
    return this.client.get(key).string();
  }

  fill(data: DataSet): Promise<void> {
    return fillEtcd(this, data);
  }

  countKeys(): Promise<number> {
    return this.client.getAll().prefix('key').count();
  }

  countLocks(): Promise<number> {
    return this.client.getAll().prefix('lock/').count();
  }

  async failOver(): Promise<void> {
    await this.#connectToLeader();
    await this.#end(this.#leader, 'SIGKILL');
    const [survivor] = this.#processes.keys();
    await untilAccepted(survivor as Member, 'kv/put', { key: btoa('probe') });
    await this.#connectToLeader();
  }

  async rebuild(): Promise<void> {
    const lost = this.#members.find((member) => !this.#processes.has(member)) as Member;
    const { members } = await this.client.cluster.memberList({});
    await untilAccepted(this.#leader, 'cluster/member/remove', {
      ID: members.find(({ name }) => name === lost.name)?.ID,
    });
    await untilAccepted(this.#leader, 'cluster/member/add', { peerURLs: [lost.peerUrl] });
    rmSync(join(this.#folder, lost.name), { recursive: true });
    const joining = { ...lost, command: [...COMMAND, '--initial-cluster-state=existing'] };
    this.#processes.set(lost, startMember(joining, this.#members, this.#folder));
    await untilAccepted(lost, 'kv/range', { key: btoa('probe') });
  }

  async stop(): Promise<void> {
    await Promise.all(this.#members.map((member) => this.#end(member, 'SIGTERM')));
  }

  async start(): Promise<void> {
    for (const member of this.#members) this.#processes.set(member, startMember(member, this.#members, this.#folder));
    for (const member of this.#members) await untilAccepted(member, 'kv/range', { key: btoa('probe') });
    await this.#connectToLeader();
  }

  async #connectToLeader(): Promise<void> {
    const leader = await findLeader([...this.#processes.keys()], [...this.#processes.values()]);
    if (leader === null) throw new Error(`etcd has no leader; see the logs in ${this.#folder}`);
    this.#leader = leader;
    this.client.close();
    this.client = new Etcd3({ hosts: leader.clientUrl });
  }

  async #end(member: Member, signal: NodeJS.Signals): Promise<void> {
    const child = this.#processes.get(member);
    this.#processes.delete(member);
    if (child?.kill(signal)) await once(child, 'exit');
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.client.close();
    await Promise.all(this.#members.map((member) => this.#end(member, 'SIGKILL')));
    process.off('exit', this.#kill);
    rmSync(this.#folder, { recursive: true });
  }
}

/** Repeats a request to etcd's JSON gateway until the member accepts it. */
function untilAccepted({ name, clientUrl }: Member, path: string, body: object): Promise<void> {
  const timeoutMs = path.startsWith('kv/') ? REQUEST_TIMEOUT_MS : STEP_TIMEOUT_MS;
  const send = async (): Promise<boolean> => {
    const options = { method: 'POST', body: JSON.stringify(body), signal: AbortSignal.timeout(timeoutMs) };
    const response = await fetch(`${clientUrl}/v3/${path}`, options).catch(() => null);
    await response?.body?.cancel();
    return response?.ok === true;
  };
  return until(send, { goal: `etcd's member ${name} accepts ${path}`, timeoutMs: STEP_TIMEOUT_MS, intervalMs: 50 });
}
