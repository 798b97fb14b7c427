/**
 * Simulates machines on one Linux kernel. Each has its own network namespace and disk, so any server program can run on
 * it unchanged. The servers are numbered from 0, and the calling process is one more host, the client.
 */
import { execFileSync } from 'node:child_process';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { compile, configureNetwork } from './system.ts';
import { DEVICE_SETTINGS, Wire } from './wire.ts';

export function ipOf(host: number): string {
  return `10.0.1.${host}`;
}

export class Hosts {
  readonly wire: Wire;
  readonly servers: readonly number[];
  /** The servers and the client. */
  readonly all: readonly number[];
  readonly #folder: string;
  readonly #diskProgram: string;

  /** Creates the hosts, which last until this process exits. It must have been started with `isolation`. */
  static async start(servers: number, folder: string): Promise<Hosts> {
    return new Hosts(await Wire.start(servers + 1, folder), servers, folder);
  }

  private constructor(wire: Wire, servers: number, folder: string) {
    this.wire = wire;
    this.servers = Array.from({ length: servers }, (_, host) => host);
    this.all = [...this.servers, servers];
    this.#folder = folder;
    this.#diskProgram = compile('disk', folder);
    for (const host of this.servers) {
      const namespace = this.#fileOf(host, 'net');
      writeFileSync(namespace, '');
      writeFileSync(this.#fileOf(host, 'disk'), Float64Array.of(0));
      execFileSync('unshare', [`--net=${namespace}`, 'true']);
      configureNetwork([`link set wire${host} netns ${namespace}`]);
      configureNetwork(setUpCommands(host), ['nsenter', `--net=${namespace}`]);
    }
    configureNetwork(setUpCommands(servers));
  }

  /** Returns the command prefix that runs a program on a server. */
  wrapperOf(host: number): string[] {
    return ['nsenter', `--net=${this.#fileOf(host, 'net')}`, this.#diskProgram, this.#fileOf(host, 'disk')];
  }

  /** Sets how long a server's disk takes for a sync, including the one in progress. Infinity makes it hang. */
  setSyncTime(host: number, ms: number): void {
    writeFileSync(this.#fileOf(host, 'disk'), Float64Array.of(ms), { flag: 'r+' });
  }

  #fileOf(host: number, kind: 'net' | 'disk'): string {
    return join(this.#folder, `${kind}-${host}`);
  }
}

/**
 * Returns the `ip` commands that configure a host's network. The route selects the congestion control that most servers
 * have, whatever this machine's default is.
 */
function setUpCommands(host: number): string[] {
  return [
    'link set lo up',
    `link set wire${host} ${DEVICE_SETTINGS}`,
    `address add ${ipOf(host)} dev wire${host}`,
    `route add ${ipOf(0)}/24 dev wire${host} congctl cubic`,
  ];
}
