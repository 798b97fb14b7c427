/**
 * Runs etcd on simulated hosts, for comparison. It gets its best case: pre-vote is on, the client uses only a healthy
 * member, and a lock is one transaction on an existing lease. Deadlines and leases equal keyval's defaults.
 */
import type { ChildProcess } from 'node:child_process';
import { once } from 'node:events';
import { Etcd3 } from 'etcd3';
import { findLeader, type Member, startMember } from '../../etcd.ts';
import { type Hosts, ipOf } from '../../hosts/hosts.ts';
import { DEADLINE_MS, LEASE_MS } from '../client.ts';
import type { Role } from './cases.ts';
import type { SetAside, System, SystemClient } from './system.ts';

/**
 * The number of key prefixes. etcd has no partitions, but gets the same keys and number of locks as three keyval nodes.
 */
const PREFIXES = 32;
const ARGS = ['--pre-vote', `--quota-backend-bytes=${8 * 1024 ** 3}`];
const DAY_SECONDS = 86_400;

export class EtcdSystem implements System {
  readonly endpoints: readonly string[];
  readonly complaints: readonly string[] = [];
  readonly setAside: readonly SetAside[] = [];
  readonly #members: readonly Member[];
  readonly #folder: string;
  readonly #processes: ChildProcess[] = [];

  constructor(hosts: Hosts, folder: string) {
    this.#members = hosts.servers.map((host) => ({
      name: `member-${host}`,
      clientUrl: `http://${ipOf(host)}:2379`,
      peerUrl: `http://${ipOf(host)}:2380`,
      command: [...hosts.wrapperOf(host), 'etcd', ...ARGS],
    }));
    this.endpoints = this.#members.map(({ clientUrl }) => clientUrl);
    this.#folder = folder;
    for (const host of hosts.servers) this.launch(host);
  }

  async #leader(): Promise<number> {
    const leader = await findLeader(this.#members, this.#processes);
    if (leader === null) throw new Error('etcd did not elect a leader');
    return this.#members.indexOf(leader);
  }

  async arrange(role: Role): Promise<number> {
    const leader = await this.#leader();
    return role === 'backup' ? this.partnerOf(leader, role) : leader;
  }

  async roleOf(host: number): Promise<Role> {
    return host === (await this.#leader()) ? 'primary+commander' : 'backup';
  }

  async partnerOf(host: number, role: 'primary' | 'backup'): Promise<number> {
    const leader = await this.#leader();
    if (role === 'primary' && leader !== host) return leader;
    return this.#members.findIndex((_, other) => other !== host && other !== leader);
  }

  async connect(sick: number): Promise<SystemClient> {
    const etcd = new Etcd3({
      hosts: this.endpoints[await this.partnerOf(sick, 'primary')] as string,
      grpcOptions: { 'grpc.enable_http_proxy': 0 },
      defaultCallOptions: (call) => (call.isStream ? {} : { deadline: Date.now() + DEADLINE_MS }),
      // The client's default circuit breaker would fail calls that etcd itself could serve.
      faultHandling: { host: () => ({ execute: async (call: () => unknown) => call() }) as never },
    });
    const session = await etcd.lease(DAY_SECONDS).grant();
    return {
      prefixes: Array.from({ length: PREFIXES }, (_, index) => `{${index}}`),
      get: (key) => etcd.get(key).string(),
      put: (key, value) => etcd.put(key).value(value).exec(),
      lockAndRelease: async (key) => {
        await etcd.if(key, 'Create', '==', 0).then(etcd.put(key).lease(session)).commit();
        await etcd.delete().key(key);
      },
      hold: async (key) => {
        const lease = etcd.lease(LEASE_MS / 1000);
        let isHeld = true;
        const onLost = (): void => {
          isHeld = false;
        };
        const expiry = setTimeout(onLost, LEASE_MS);
        lease.on('lost', onLost).on('keepaliveSucceeded', () => expiry.refresh());
        await lease.put(key).exec();
        return () => isHeld;
      },
    };
  }

  signal(host: number, signal: NodeJS.Signals): void {
    this.#processes[host]?.kill(signal);
  }

  kill(host: number): Promise<unknown> {
    this.signal(host, 'SIGKILL');
    return once(this.#processes[host] as ChildProcess, 'exit');
  }

  launch(host: number): void {
    this.#processes[host] = startMember(this.#members[host] as Member, this.#members, this.#folder);
  }

  /** Returns a member's number of keys from its metrics, because counting a range would cost it CPU time. */
  async countKeys(host: number): Promise<number> {
    const metrics = await fetch(`${this.endpoints[host]}/metrics`)
      .then((response) => response.text())
      .catch(() => '');
    return Number(/^etcd_debugging_mvcc_keys_total (\S+)/m.exec(metrics)?.[1] ?? 0);
  }
}
