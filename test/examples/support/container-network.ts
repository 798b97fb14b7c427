/**
 * A stand-in for a container runtime: network namespaces on one bridge, with no route out. Each has its own /etc/hosts in
 * place of the runtime's DNS. A TCP relay publishes a port, and a volume is a directory whose path is substituted.
 */
import { type ChildProcess, execFile, spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { promisify } from 'node:util';
import type { ExecutionContext } from 'ava';
import { programEntry } from '../../../tools/cluster/checkout.ts';
import { PATH_WITH_SBIN } from '../../../tools/test/requirements.ts';
import { present, type Version } from '../../../tools/upgrade/versions.ts';

export type Environment = Readonly<Record<string, string>>;

export interface ContainerSpec {
  readonly args: readonly string[];
  readonly env: Environment;
  /** Maps mount points in the container to directories of the test. */
  readonly volumes: Environment;
}

const WAIT_MS = 45_000;
/** The variables of every process. The compile cache of the test run shortens each start. */
const BASE_ENV = { PATH: PATH_WITH_SBIN, NODE_COMPILE_CACHE: process.env.NODE_COMPILE_CACHE };
/** Keeps namespaces alive until its standard input is closed, so it cannot outlive the test. */
const HOLD = ['sh', '-c', 'echo; exec cat'];
const RELAY = `
  const net = require('node:net');
  const [port, host, targetPort] = process.argv.slice(1);
  net.createServer((client) => {
    const target = net.connect(targetPort, host);
    require('node:stream').pipeline(client, target, client, () => {});
  }).listen(port, '127.0.0.1', () => console.log('listening'));`;

export class Program {
  output = '';
  readonly child: ChildProcess;
  readonly ended: Promise<unknown>;

  constructor(child: ChildProcess) {
    this.child = child;
    this.ended = once(child, 'close');
    for (const stream of [child.stdout, child.stderr]) {
      stream?.on('data', (chunk) => {
        this.output += chunk;
      });
    }
  }

  /** Resolves once the output matches. Rejects with the output if the program ends first or takes too long. */
  async printed(pattern: RegExp): Promise<void> {
    const deadline = Date.now() + WAIT_MS;
    while (!pattern.test(this.output)) {
      const hasEnded = await Promise.race([this.ended.then(() => true), sleep(50, false)]);
      if ((hasEnded || Date.now() > deadline) && !pattern.test(this.output))
        throw new Error(`expected ${pattern} in:\n${this.output}`);
    }
  }

  serving(): Promise<void> {
    return this.printed(/"msg":"serving"/);
  }

  async stop(signal: NodeJS.Signals = 'SIGTERM'): Promise<void> {
    this.child.kill(signal);
    await this.ended;
  }
}

/** One network namespace and one mount namespace. */
export class Machine {
  readonly ip: string;
  readonly pid: number;
  readonly #network: ContainerNetwork;

  constructor(network: ContainerNetwork, ip: string, pid: number) {
    this.#network = network;
    this.ip = ip;
    this.pid = pid;
  }

  /** The arguments of `nsenter` that run a command here. */
  get entry(): string[] {
    return [
      `--target=${this.pid}`,
      '--user',
      '--net',
      '--mount',
      '--preserve-credentials',
      `--wd=${this.#network.folder}`,
    ];
  }

  /** Sets the names that resolve here, as lines of /etc/hosts. */
  setHosts(lines: readonly string[]): void {
    writeFileSync(join(this.#network.folder, `hosts-${this.ip}`), ['127.0.0.1 localhost', ...lines, ''].join('\n'));
  }

  /** Runs a command to its end and returns its trimmed standard output. Rejects if it fails. */
  async exec(command: readonly string[], env: Environment = {}): Promise<string> {
    const options = { env: { ...BASE_ENV, ...env }, timeout: WAIT_MS };
    const { stdout } = await promisify(execFile)('nsenter', [...this.entry, ...command], options);
    return stdout.trim();
  }

  sh(script: string): Promise<string> {
    return this.exec(['sh', '-ec', script]);
  }

  keyval(args: readonly string[], env: Environment = {}, version: Version = present): Promise<string> {
    return this.exec([process.execPath, programEntry('keyval', version.root), ...args], env);
  }

  /** Returns the status code of a GET request. */
  async httpStatus(url: string): Promise<number> {
    const script = 'fetch(process.argv[1]).then((reply) => console.log(reply.status))';
    return Number(await this.exec([process.execPath, '-e', script, url]));
  }

  startNode(args: readonly string[], env: Environment = {}, version: Version = present): Program {
    const entry = programEntry('keyval-node', version.root);
    return this.#network.spawn('nsenter', [...this.entry, process.execPath, entry, ...args], env);
  }

  startContainer({ args, env, volumes }: ContainerSpec): Program {
    const mounted = (text: string): string => text.replace(/(?<=^|[=:])\/\w+(?=\/|$)/, (path) => volumes[path] ?? path);
    const variables = Object.entries(env).map(([name, value]) => [name, mounted(value)]);
    return this.startNode(args.map(mounted), Object.fromEntries(variables));
  }
}

export class ContainerNetwork {
  /** The working directory of all programs. */
  readonly folder: string = mkdtempSync(join(tmpdir(), 'keyval-containers-'));
  readonly #programs: Program[] = [];
  #host: Machine | null = null;
  #machines = 0;

  static async create(t: ExecutionContext): Promise<ContainerNetwork> {
    const network = new ContainerNetwork();
    t.teardown(() => network.#close());
    t.timeout(4 * WAIT_MS);
    writeFileSync(join(network.folder, 'resolv.conf'), 'nameserver 127.0.0.1\n');
    const host = await network.#newMachine('unshare', ['--user', '--map-root-user']);
    await host.sh(`ip link add br0 type bridge; ip address add ${host.ip}/24 dev br0; ip link set br0 up`);
    network.#host = host;
    return network;
  }

  /** The machine that has the bridge and the published ports. */
  get host(): Machine {
    return this.#host as Machine;
  }

  /** Adds a container with the interface eth0 on the bridge. */
  async add(): Promise<Machine> {
    const machine = await this.#newMachine('nsenter', [...this.host.entry, 'unshare']);
    const { ip, pid } = machine;
    await this.host.sh(`ip link add v${pid} type veth peer name eth0 netns ${pid}; ip link set v${pid} master br0 up`);
    await machine.sh(`ip address add ${ip}/24 dev eth0; ip link set eth0 up
      until ip link show eth0 | grep -q 'state UP'; do sleep 0.05; done`);
    return machine;
  }

  /** Publishes a port of `container`, given as `127.0.0.1:HOST_PORT:CONTAINER_PORT`. Returns the address on the host. */
  async publish(mapping: string, container: Machine): Promise<string> {
    const [, port, targetPort] = /^127\.0\.0\.1:(\d+):(\d+)$/.exec(mapping) ?? [];
    if (port === undefined || targetPort === undefined) throw new Error(`${mapping} is not published on loopback only`);
    const relay = [process.execPath, '-e', RELAY, port, container.ip, targetPort];
    await this.spawn('nsenter', [...this.host.entry, ...relay]).printed(/listening/);
    return `127.0.0.1:${port}`;
  }

  /** Starts a program that is killed at the end of the test. */
  spawn(command: string, args: readonly string[], env: Environment = {}): Program {
    const program = new Program(spawn(command, args, { env: { ...BASE_ENV, ...env } }));
    this.#programs.push(program);
    return program;
  }

  async #newMachine(command: string, args: readonly string[]): Promise<Machine> {
    this.#machines += 1;
    const ip = `192.0.2.${this.#machines}`;
    const holder = this.spawn(command, [...args, '--net', '--mount', ...HOLD]);
    await holder.printed(/^\n/);
    const machine = new Machine(this, ip, holder.child.pid as number);
    machine.setHosts([]);
    await machine.sh(`ip link set lo up
      mount --bind ${this.folder}/hosts-${ip} /etc/hosts; mount --bind ${this.folder}/resolv.conf /etc/resolv.conf`);
    return machine;
  }

  async #close(): Promise<void> {
    await Promise.all(this.#programs.map((program) => program.stop('SIGKILL')));
    rmSync(this.folder, { recursive: true, force: true });
  }
}
