/** The gossip member of a standalone vine. Connects the protocol core to real sockets, clocks and cryptography. */

import { hostname } from 'node:os';
import { formatAddress, isWildcard } from '../../../base/address.ts';
import type { Address, Timers } from '../../../base/ports.ts';
import { isWeakSecret, WEAK_SECRET_ADVICE } from '../../../base/weak-secret.ts';
import { isSpacedSecret, SPACED_SECRET, SPACED_SECRET_ADVICE } from '../../../base/white-space.ts';
import { lookUpsOf } from '../../../io/net/dns.ts';
import { ownAddresses } from '../../../io/net/gossip-addresses.ts';
import { systemCipher } from '../../../io/net/gossip-cipher.ts';
import type { GossipPort } from '../../../io/net/gossip-port.ts';
import { multicastOf } from '../../../io/net/multicast.ts';
import { systemClock, systemTimers } from '../../../io/process/clock.ts';
import { systemCrypto, systemRandom } from '../../../io/process/random.ts';
import { MulticastSearch } from '../../../node/peers/multicast-search.ts';
import { Gossip } from '../../core/gossip.ts';
import { ADDRESSES_MAX } from '../../core/limits.ts';
import type { GossipListener } from '../../core/ports.ts';
import { isLoopbackAddress } from '../../core/wire/private-address.ts';
import { resolveSource } from '../member/resolve.ts';
import { joinSourceOf, type ParsedAddresses } from './address-arguments.ts';
import { notLoopbackError, type VineSettings } from './options.ts';

const HOSTNAME_MAX = 63;

export class OwnMember {
  readonly gossip: Gossip;
  readonly address: Address;
  readonly #settings: VineSettings;
  readonly #port: GossipPort;
  readonly #lookUps: ReturnType<typeof lookUpsOf>;
  readonly #searches = new Map<string, MulticastSearch>();
  readonly #fail: (error: Error) => void;

  /** @param fail Ends the vine, because a name passed to `join` leads only to addresses that it must not use. */
  constructor(settings: VineSettings, port: GossipPort, listener: GossipListener, fail: (error: Error) => void) {
    const { cluster, secret, isLoopbackOnly, log } = settings;
    const addresses = advertised(settings, port.address);
    const name = settings.name ?? defaultName(addresses[0] as string);
    this.address = port.address;
    this.#settings = settings;
    this.#port = port;
    this.#fail = fail;
    this.#lookUps = lookUpsOf(settings.dnsServers);
    const ports = {
      clock: systemClock,
      timers: systemTimers,
      random: systemRandom,
      crypto: systemCrypto,
      cipher: systemCipher,
      log,
      transport: port.transport,
      send: port.send,
      resolve: (source: string) => this.#resolve(source),
    };
    this.gossip = new Gossip({ name, cluster, secret, isLoopbackOnly, addresses }, ports, listener);
    port.serve(this.gossip);
    if (secret !== null && isSpacedSecret(secret)) log.write('warn', SPACED_SECRET, { advice: SPACED_SECRET_ADVICE });
    if (secret !== null && isWeakSecret(secret))
      log.write(
        'warn',
        'the secret is short or easily guessed; this makes a good one: head -c 32 /dev/urandom | base64',
        { advice: WEAK_SECRET_ADVICE },
      );
  }

  /**
   * Adds the hosts as seeds. The host defaults to this machine, and the port to the one that this member listens on.
   */
  join({ hosts, port }: ParsedAddresses): void {
    const here = isWildcard(this.address.host) ? '127.0.0.1' : this.address.host;
    for (const host of hosts.length === 0 && port !== undefined ? [here] : hosts)
      this.gossip.join(joinSourceOf(host, port ?? this.address.port).text);
  }

  async end(): Promise<void> {
    await this.gossip.end();
    this.#lookUps.cancel();
    for (const search of this.#searches.values()) search.stop();
    await this.#port.close();
  }

  /** Resolves a seed to addresses, using DNS or the same multicast discovery that nodes use. */
  async #resolve(text: string): Promise<string[]> {
    const source = joinSourceOf(text);
    const found =
      source.kind === 'multicast'
        ? (await this.#search(source.group).addresses()).map(formatAddress)
        : await resolveSource(source, this.#lookUps);
    if (this.#settings.isLoopbackOnly && found.length > 0 && !found.some(isLoopbackAddress)) {
      this.#fail(notLoopbackError('join', `${text} (${found[0]})`));
      return [];
    }
    const { host } = this.address;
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

  #newSearch(group: Address): MulticastSearch {
    const { cluster, secret, advertise } = this.#settings;
    const address = withPort(advertise[0] ?? this.address, this.address.port);
    const searcher = {
      // A node's cluster name cannot contain a slash, so this prefix keeps nodes and vines from discovering each other.
      settings: { cluster: `vine/${cluster}`, secret, address },
      ports: {
        clock: systemClock,
        timers: backgroundTimers,
        crypto: systemCrypto,
        multicast: multicastOf(this.address.host),
      },
      random: systemRandom,
    };
    return new MulticastSearch(searcher, group, "join('multicast')");
  }
}

function advertised({ advertise, isLoopbackOnly }: VineSettings, bound: Address): string[] {
  if (advertise.length > 0) return advertise.map((address) => withPort(address, bound.port));
  const own = ownAddresses(bound);
  return isLoopbackOnly ? own.filter(isLoopbackAddress) : own.slice(0, ADDRESSES_MAX);
}

function withPort({ host, port }: Address, defaultPort: number): string {
  return formatAddress({ host, port: port || defaultPort });
}

/**
 * Builds a member name from the host name and the address. Neither is unique alone: network namespaces on one machine
 * share a host name, and containers on different machines can have the same address.
 */
function defaultName(address: string): string {
  const host = hostname().replaceAll(/[^\w.-]/g, '');
  return `${host.slice(0, HOSTNAME_MAX)}/${address}`;
}

/** Timers that do not keep the process alive. */
const backgroundTimers: Pick<Timers, 'after'> = {
  after(ms, run) {
    const timer = systemTimers.after(ms, run);
    timer.keepProcess?.(false);
    return timer;
  },
};
