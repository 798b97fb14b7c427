/** Resolves a standalone vine's seeds to addresses, using DNS or the same multicast discovery that nodes use. */

import { formatAddress } from '../../../base/address.ts';
import type { Address, Timers } from '../../../base/ports.ts';
import { lookUpsOf } from '../../../io/net/dns.ts';
import { multicastOf } from '../../../io/net/multicast.ts';
import { systemClock, systemTimers } from '../../../io/process/clock.ts';
import { systemCrypto, systemRandom } from '../../../io/process/random.ts';
import { MulticastSearch } from '../../../node/peers/multicast-search.ts';
import { resolveSource } from '../member/resolve.ts';
import { joinSourceOf } from './address-arguments.ts';
import type { VineSettings } from './options.ts';

export class SeedResolver {
  readonly #settings: VineSettings;
  readonly #bound: Address;
  readonly #lookUps: ReturnType<typeof lookUpsOf>;
  readonly #searches = new Map<string, MulticastSearch>();

  constructor(settings: VineSettings, bound: Address) {
    this.#settings = settings;
    this.#bound = bound;
    this.#lookUps = lookUpsOf(settings.dnsServers);
  }

  async resolve(text: string): Promise<string[]> {
    const source = joinSourceOf(text);
    const found =
      source.kind === 'multicast'
        ? (await this.#search(source.group).addresses()).map(formatAddress)
        : await resolveSource(source, this.#lookUps);
    const { host } = this.#bound;
    const usable = found.filter((address) => host === '::' || address.startsWith('[') === host.includes(':'));
    if (usable.length > 0 || found.length === 0) return usable;
    throw new Error(
      `${found[0]} cannot be reached from ${host}; call listen() without a host to use both IPv4 and IPv6`,
    );
  }

  #search(group: Address): MulticastSearch {
    const text = formatAddress(group);
    const search = this.#searches.get(text) ?? this.#newSearch(group);
    this.#searches.set(text, search);
    return search;
  }

  stop(): void {
    this.#lookUps.cancel();
    for (const search of this.#searches.values()) search.stop();
  }

  #newSearch(group: Address): MulticastSearch {
    const { cluster, secret, advertise } = this.#settings;
    const { host, port } = advertise[0] ?? this.#bound;
    const searcher = {
      // A node's cluster name cannot contain a slash, so this prefix keeps nodes and vines from discovering each other.
      settings: {
        cluster: `vine/${cluster}`,
        secret,
        address: formatAddress({ host, port: port || this.#bound.port }),
      },
      ports: {
        clock: systemClock,
        timers: backgroundTimers,
        crypto: systemCrypto,
        multicast: multicastOf(this.#bound.host),
      },
      random: systemRandom,
    };
    return new MulticastSearch(searcher, group, "join('multicast')");
  }
}

/** Timers that do not keep the process alive. */
const backgroundTimers: Pick<Timers, 'after'> = {
  after(ms, run) {
    const timer = systemTimers.after(ms, run);
    timer.keepProcess?.(false);
    return timer;
  },
};
