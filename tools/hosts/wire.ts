/** Starts and controls wire.c, which carries the IP packets between simulated hosts. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { writeFileSync } from 'node:fs';
import { networkInterfaces } from 'node:os';
import { join } from 'node:path';
import { compile } from './system.ts';

export interface LinkQuality {
  readonly roundTripMs?: number;
  /** The most that a round trip takes in addition, at random. */
  readonly jitterMs?: number;
  /** The share of the packets that are lost in each direction, from 0 to 1. */
  readonly loss?: number;
}

/** The layout of `Link` in wire.c. */
const LINK_FIELDS = 4;
const GENERATION_FIELD = 3;

/** The arguments of `ip link set` for a device. Jumbo frames, as in a cloud network, save CPU time. */
export const DEVICE_SETTINGS = 'up mtu 9000 txqueuelen 20000';

export class Wire {
  readonly #file: string;
  readonly #count: number;
  readonly #links: Float64Array;

  /**
   * Creates `count` devices with perfect links, which last until this process exits.
   * @throws Error unless this process runs in a new network namespace (see `isolation`)
   */
  static async start(count: number, folder: string): Promise<Wire> {
    const active = Object.keys(networkInterfaces());
    if (active.length > 0) throw new Error(`expected a new network namespace, but found the interfaces ${active}`);
    const wire = new Wire(count, join(folder, 'links'));
    const child = spawn(compile('wire', folder), [wire.#file, `${count}`], {
      stdio: ['pipe', 'pipe', 'inherit'],
      detached: true,
    });
    child.once('exit', (code, signal) => {
      throw new Error(`the simulated network ended with ${signal ?? `code ${code}`}`);
    });
    await once(child.stdout, 'data');
    child.stdout.destroy();
    child.unref();
    return wire;
  }

  private constructor(count: number, file: string) {
    this.#file = file;
    this.#count = count;
    this.#links = new Float64Array(count * count * LINK_FIELDS);
    writeFileSync(file, this.#links);
  }

  /** Sets the quality of the links between each of `hosts` and each of `others`. `{}` makes them perfect. */
  set(hosts: readonly number[], others: readonly number[], quality: LinkQuality): void {
    const { roundTripMs = 0, jitterMs = 0, loss = 0 } = quality;
    this.#update(hosts, others, (offset) => this.#links.set([roundTripMs / 2, jitterMs / 2, loss], offset));
  }

  /** Silently drops all further packets of the open connections among `hosts`, as a restarted firewall does. */
  forgetConnections(hosts: readonly number[]): void {
    this.#update(hosts, hosts, (offset) => (this.#links[offset + GENERATION_FIELD] as number)++);
  }

  #update(hosts: readonly number[], others: readonly number[], change: (offset: number) => void): void {
    const links = hosts.flatMap((a) => others.flatMap((b) => [a * this.#count + b, b * this.#count + a]));
    for (const link of new Set(links)) change(link * LINK_FIELDS);
    writeFileSync(this.#file, this.#links, { flag: 'r+' });
  }
}
