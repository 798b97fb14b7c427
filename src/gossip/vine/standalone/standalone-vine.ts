/** What `Vine()` gives: a vine whose member is its own. Calls chain at once, and take effect when the port is bound. */

import { KeyvalError } from '../../../errors.ts';
import { openGossipPort } from '../../../io/net/gossip-port.ts';
import { systemClock, systemTimers } from '../../../io/process/clock.ts';
import { usage } from '../call-options.ts';
import { MapElections } from '../member/map-elections.ts';
import { MemberMap } from '../member/member-map.ts';
import { SharedVine } from '../shared-vine.ts';
import type { VineReadyOptions } from '../types.ts';
import { DEFAULT_CLUSTER, settingsOf, type VineOptions, type VineSettings } from './options.ts';
import { OwnMember } from './own-member.ts';
import { joinPlacesOf, joinSourceOf, listenPlaceOf, type PlaceArgument, type Places } from './places.ts';

/** A member of a gossiping group; it needs no cluster. */
export class StandaloneVine extends SharedVine<false> {
  readonly #settings: VineSettings;
  readonly #map: MemberMap;
  readonly #earlyJoins: Places[] = [];
  #member: OwnMember | null = null;
  /** Never rejects. */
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
        // A vote can only be handed over once the member exists.
        end: () => Promise.resolve(this.#starting).then(() => elections.end()),
      },
      timers: systemTimers,
      unixMs: systemClock.unixMs,
    });
    this.#map = map;
    this.#settings = settingsOf(options, (error) => this.report(error));
  }

  /** The default name is known once the vine listens. */
  get name(): string | undefined {
    return this.#member?.gossip.name ?? this.#settings.name;
  }

  /** Where the vine listens; null until it does. */
  address(): { host: string; port: number } | null {
    return this.#member === null ? null : { ...this.#member.address };
  }

  /**
   * Binds one port for UDP and TCP; by default a free one, on all interfaces. If that fails the vine ends, and the error goes to
   * `ready()` and the event `error`.
   */
  listen(...place: PlaceArgument[]): this {
    this.mustBeOpen();
    const { host, port, callback } = listenPlaceOf(place);
    if (this.#starting !== null)
      throw usage('the vine listens already; call listen once, before join or right after it');
    this.#starting = this.#start(host, port).catch((error) => this.fail(error));
    this.#callAfter(this.#starting, callback);
    return this;
  }

  /**
   * Keeps looking for members at an address, a host name, `dns:NAME`, `srv:NAME` or by `multicast`. The port is by default this
   * vine's own, the host this machine. The callback runs when the vine is ready.
   */
  join(...place: (PlaceArgument | readonly string[])[]): this {
    this.mustBeOpen();
    const places = joinPlacesOf(place);
    const sources = places.hosts.map((host) => joinSourceOf(host));
    const { cluster, secret } = this.#settings;
    const isAnonymous = cluster === DEFAULT_CLUSTER && secret === null; // V10
    if (isAnonymous && sources.some(({ kind }) => kind === 'multicast'))
      throw usage(
        "join('multicast') needs Vine({ cluster }) or Vine({ secret }), or the maps of strangers in this network would merge",
      );
    if (this.#member === null) this.#earlyJoins.push(places);
    else this.#member.join(places);
    systemTimers.atTurnEnd(() => this.#listenIfJoining());
    if (places.callback !== undefined) this.#callAfter(this.#map.ready(), places.callback);
    return this;
  }

  override async ready(options?: VineReadyOptions): Promise<this> {
    this.mustBeOpen();
    if (this.#starting === null && this.#earlyJoins.length === 0) throw usage('ready: call listen or join first');
    return super.ready(options);
  }

  /** Also says good-bye and frees the port; nothing of the vine keeps the process alive afterwards. */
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
    const member = new OwnMember(this.#settings, await openGossipPort(host, port), this.#map);
    this.#member = member;
    for (const places of this.#earlyJoins.splice(0)) member.join(places);
    this.#map.attach(member.gossip);
  }

  /** `step` only rejects when the vine ends, and then no callback runs. */
  #callAfter(step: Promise<void>, callback: (() => unknown) | undefined): void {
    Promise.allSettled([step])
      .then(() => this.#ending === null && callback?.())
      .catch((error) => this.report(error));
  }
}
