/** The object that `Vine()` returns. Its methods can be chained immediately, and take effect once the port is bound. */

import { formatAddress } from '../../../base/address.ts';
import { KeyvalError, usage } from '../../../errors.ts';
import { openGossipPort } from '../../../io/net/gossip-port.ts';
import { systemClock, systemTimers } from '../../../io/process/clock.ts';
import { isLoopbackAddress } from '../../core/wire/private-address.ts';
import { MapElections } from '../member/map-elections.ts';
import { MemberMap } from '../member/member-map.ts';
import { SharedVine } from '../shared-vine.ts';
import type { VineReadyOptions } from '../types.ts';
import {
  joinSourceOf,
  type ParsedAddresses,
  type PlaceArgument,
  parseJoinArguments,
  parseListenArguments,
} from './address-arguments.ts';
import {
  DEFAULT_CLUSTER,
  notLoopbackError,
  requireLoopback,
  settingsOf,
  type VineOptions,
  type VineSettings,
} from './options.ts';
import { OwnMember } from './own-member.ts';

/**
 * A vine that runs its own gossip member in this process and needs no keyval cluster. Create one with `Vine()`.
 * To reach other machines, it needs a secret, from the `secret` option or KEYVAL_VINE_SECRET.
 *
 * @example
 * ```ts
 * const vine = await Vine({ name: 'web-1' }).listen(8000).join('10.0.0.2').ready();
 * vine.set('motd', 'hello');
 * ```
 */
export class StandaloneVine extends SharedVine<false> {
  readonly #settings: VineSettings;
  readonly #map: MemberMap;
  readonly #earlyJoins: ParsedAddresses[] = [];
  #member: OwnMember | null = null;
  /** Resolves when binding the port has succeeded or failed, and never rejects. Null until `listen` is called. */
  #starting: Promise<void> | null = null;
  #ending: Promise<void> | null = null;

  /** @internal */
  constructor(options: VineOptions) {
    const map = new MemberMap(systemTimers);
    const elections = new MapElections(map, { clock: systemClock, timers: systemTimers });
    super({
      map,
      elections: {
        open: (rules, listener) => elections.open(rules, listener),
        // Wait for the member to start, so that a vote cast just before `end` is still written to the map.
        end: () => Promise.resolve(this.#starting).then(() => elections.end()),
      },
      timers: systemTimers,
      unixMs: systemClock.unixMs,
    });
    this.#map = map;
    this.#settings = settingsOf(options, (error) => this.report(error));
  }

  /** The member's name. If the `name` option was not set, it is undefined until the vine is listening. */
  get name(): string | undefined {
    return this.#member?.gossip.name ?? this.#settings.name;
  }

  /**
   * Returns the address on which the vine listens, or null if the port is not bound yet.
   *
   * @example
   * ```ts
   * const first = await Vine().listen('localhost').ready();
   * console.log(first.address()?.port);
   * ```
   */
  address(): { host: string; port: number } | null {
    return this.#member === null ? null : { ...this.#member.address };
  }

  /**
   * Binds one port for both UDP and TCP, and returns the vine. Binding is asynchronous. If it fails, the vine ends,
   * `ready()` rejects and an `error` event is emitted.
   *
   * @param place In any order: a port (default: any free port), a host (default: all interfaces) and a callback that
   *   runs once the port is bound. `'host:port'` and `{ host, port }` are also accepted.
   * @throws KeyvalError KV_USAGE if an argument is invalid or the vine is already listening, or KV_CLOSED if it has
   *   ended. Without a secret or `insecure`, a host that is not a loopback address is invalid.
   * @example
   * ```ts
   * const vine = Vine().listen(8000);
   * ```
   */
  listen(...place: PlaceArgument[]): this {
    this.throwIfEnded();
    const { host, port, callback } = parseListenArguments(place);
    if (this.#starting !== null)
      throw usage('the vine is already listening; call listen() only once, before join() or immediately after it');
    if (host !== null && this.#settings.isLoopbackOnly) requireLoopback('listen', { host, port });
    this.#starting = this.#start(host, port).catch((error) => this.fail(error));
    this.#callAfter(this.#starting, callback);
    return this;
  }

  /**
   * Joins a group through one or more of its members, and returns the vine. The vine keeps retrying in the background,
   * and rejoins after a network partition. If `listen` has not been called by the end of the current event-loop turn,
   * the vine listens on a free port.
   *
   * @param place In any order: a port (default: the vine's own), a host or list of hosts (default: this machine) and a
   *   callback that runs when the vine is ready. A host is an IP address, a host name, `dns:NAME`, `srv:NAME` or
   *   `multicast[:GROUP:PORT]`.
   * @throws KeyvalError KV_USAGE if an argument is invalid or multicast is used with neither the `cluster` nor the
   *   `secret` option, or KV_CLOSED if the vine has ended. Without a secret or `insecure`, multicast and addresses other
   *   than loopback are invalid, and a name that resolves only to such addresses ends the vine with an `error` event.
   * @example
   * ```ts
   * const vine = Vine().listen(8000).join(['10.0.0.2', '10.0.0.3']);
   * ```
   */
  join(...place: (PlaceArgument | readonly string[])[]): this {
    this.throwIfEnded();
    const addresses = parseJoinArguments(place);
    const sources = addresses.hosts.map((host) => joinSourceOf(host));
    const { cluster, secret, isLoopbackOnly } = this.#settings;
    // Unrelated groups with the default settings must not merge (V10).
    const isAnonymous = cluster === DEFAULT_CLUSTER && secret === null;
    if (isAnonymous && sources.some(({ kind }) => kind === 'multicast'))
      throw usage(
        "join('multicast') requires Vine({ secret }), or Vine({ cluster, insecure: true }); otherwise unrelated applications on this network would merge their maps",
      );
    for (const source of isLoopbackOnly ? sources : []) {
      if (source.kind === 'multicast') throw notLoopbackError('join', source.text);
      if (source.kind === 'address') requireLoopback('join', source.address);
    }
    if (this.#member === null) this.#earlyJoins.push(addresses);
    else this.#member.join(addresses);
    systemTimers.atTurnEnd(() => this.#listenIfJoining());
    if (addresses.callback !== undefined) this.#callAfter(this.#map.ready(), addresses.callback);
    return this;
  }

  /**
   * Resolves with the vine once it is listening and, if `join` was called, has received the map from another member.
   * While no member replies, it waits for `timeoutMs`, by default indefinitely.
   *
   * @throws KeyvalError KV_DEADLINE if `timeoutMs` elapses first, in which case the vine keeps running; KV_USAGE if an
   * option is invalid or neither `listen` nor `join` was called; KV_CLOSED if the vine has ended; or the error that
   * prevented the port from being bound.
   * @example
   * ```ts
   * const vine = await Vine().join(8000, '10.0.0.2').ready({ timeoutMs: 5000 });
   * ```
   */
  override async ready(options?: VineReadyOptions): Promise<this> {
    this.throwIfEnded();
    if (this.#starting === null && this.#earlyJoins.length === 0) throw usage('ready: call listen or join first');
    return super.ready(options);
  }

  /**
   * Shuts the vine down within about 2 s. Ends its listeners, iterators and elections, syncs its last writes to another
   * member, announces that it is leaving and closes the port. Afterwards the vine no longer keeps the process alive.
   *
   * @example
   * ```ts
   * await vine.end();
   * ```
   */
  override end(): Promise<void> {
    this.#listenIfJoining();
    this.#ending ??= super.end().then(() => {
      this.#map.close(new KeyvalError('KV_CLOSED', 'the vine has ended'));
      return this.#member?.end();
    });
    return this.#ending;
  }

  #listenIfJoining(): void {
    if (this.#starting === null && this.#earlyJoins.length > 0) this.listen();
  }

  async #start(host: string | null, port: number): Promise<void> {
    const bound = await openGossipPort(host, port);
    if (host !== null && this.#settings.isLoopbackOnly && !isLoopbackAddress(formatAddress(bound.address))) {
      await bound.close();
      throw notLoopbackError('listen', `${host} (${bound.address.host})`);
    }
    const member = new OwnMember(this.#settings, bound, this.#map, (error) => {
      if (this.#ending === null) this.fail(error);
    });
    this.#member = member;
    for (const addresses of this.#earlyJoins.splice(0)) member.join(addresses);
    this.#map.attach(member.gossip);
  }

  /** Runs the user's callback after `step` settles, unless the vine has ended. `step` rejects only if the vine ends. */
  #callAfter(step: Promise<void>, callback: (() => unknown) | undefined): void {
    Promise.allSettled([step])
      .then(() => this.#ending === null && callback?.())
      .catch((error) => this.report(error));
  }
}
