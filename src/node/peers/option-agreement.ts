/**
 * Exchanges with the other nodes the options that must agree, and reports the differences in the log and in the node's
 * status (H25). A difference is not rejected, because a rolling restart is how these options are changed.
 */

import { hexOf } from '../../base/bytes.ts';
import { FIRST_VERSION } from '../../cluster/bootstrap-map.ts';
import { NO_MEMBER } from '../../cluster/cluster-map.ts';
import { NO_STORE } from '../../durable/store-url.ts';
import type { OptionMismatch } from '../../protocol/node-facts.ts';
import { OPTS } from '../../protocol/opcode.ts';
import { type AnnouncedOptions, decodeOptions, encodeOptions } from '../../protocol/options-codec.ts';
import type { NodeContext } from '../context.ts';
import type { SharedWatch } from '../durable/shared-watch.ts';
import { COMPARED_OPTIONS, type ComparedOption, OTHER_DATABASE, plainOptionsOf, SQLITE } from './compared-options.ts';
import type { Peer } from './peer.ts';

/** A difference that may settle by itself, such as a users file that is being distributed, is logged after this time. */
const SETTLE_MS = 5000;
/** How long an initial member waits for the options of another one that it cannot reach. */
const FIRST_OPTIONS_MS = 5000;

/** The options that a peer has announced since it last started. */
interface Announcement {
  readonly incarnation: Uint8Array;
  readonly options: AnnouncedOptions;
  readonly receivedAtMs: number;
  differing: readonly ComparedOption[];
  /** The time at which each current difference is due to be logged, or infinity once it has been. */
  logAtMs: Map<ComparedOption, number>;
}

export class OptionAgreement {
  /** Null unless this node has a shared store. */
  heartbeats: SharedWatch | null = null;
  readonly #context: NodeContext;
  readonly #announcements: WeakMap<Peer, Announcement> = new WeakMap();
  /** The two inputs of this node's announcement that change while it runs, as they were last announced. */
  #usersDigest: Uint8Array | null = null;
  #isBeating = false;
  #awaitsOptionsUntilMs: number = Number.NEGATIVE_INFINITY;

  constructor(context: NodeContext) {
    this.#context = context;
  }

  /** Sends this node's options to a peer, if the peer is connected. */
  announceTo({ control }: Peer): void {
    if (control === null) return;
    const { access, incarnation } = this.#context;
    const heartbeat = this.#isBeating ? { heartbeat: 'yes' } : {};
    control.frames.begin(OPTS, 0);
    encodeOptions(control.frames, {
      ...plainOptionsOf(this.#context),
      ...access.fingerprints(incarnation),
      ...heartbeat,
      'max-memory': `${this.#context.memory.limits.writes}`,
      // Release 0.5.0 counts this node's reserve only if it is announced.
      'stand-ins': 'yes',
    });
    control.frames.end();
  }

  /** Handles an OPTS frame. Returns false if it is malformed. */
  frame(peer: Peer, body: Uint8Array): boolean {
    const options = decodeOptions(body);
    const { incarnation } = peer;
    if (options === null || incarnation === null) return false;
    peer.memoryLimitBytes = Number(options['max-memory'] ?? 0);
    const logAtMs = this.#announcementOf(peer)?.logAtMs ?? new Map();
    const differing = this.#compare(options, incarnation);
    this.#announcements.set(peer, { incarnation, options, receivedAtMs: this.#context.nowMs, differing, logAtMs });
    this.#log(peer);
    return true;
  }

  /** Announces changes of this node's options, and logs the differences that are due. */
  tick(): void {
    const { access, peers } = this.#context;
    const isBeating = this.heartbeats?.isBeating === true;
    const hasChanged = access.usersDigest !== this.#usersDigest || isBeating !== this.#isBeating;
    this.#usersDigest = access.usersDigest;
    this.#isBeating = isBeating;
    for (const peer of peers) {
      if (hasChanged) {
        const known = this.#announcements.get(peer);
        if (known !== undefined) known.differing = this.#compare(known.options, known.incarnation);
        this.announceTo(peer);
      }
      this.#log(peer);
    }
  }

  /** Returns true if the peer's current incarnation has announced its options. */
  hasAnnounced(peer: Peer): boolean {
    return this.#announcementOf(peer) !== null;
  }

  /** Returns the latest announcement of the peer's current incarnation, if it is a member or may become one. */
  #announcementOf(peer: Peer): Announcement | null {
    const known = this.#announcements.get(peer);
    const isRelevant = peer.slot !== NO_MEMBER || (peer.control !== null && !peer.forgotten);
    return isRelevant && known?.incarnation === peer.incarnation ? known : null;
  }

  /** Returns the options that both nodes announce with different values. */
  #compare(theirs: AnnouncedOptions, incarnation: Uint8Array): ComparedOption[] {
    const expected = this.#context.access.expectedFingerprints(incarnation, theirs['secret-file']);
    const ours: AnnouncedOptions = { ...plainOptionsOf(this.#context), ...expected };
    return COMPARED_OPTIONS.filter(
      ({ option }) => option in ours && option in theirs && ours[option] !== theirs[option],
    );
  }

  #differencesOf(peer: Peer, { options, differing, incarnation, receivedAtMs }: Announcement): ComparedOption[] {
    const settings = this.#context.clusterMap?.settings;
    const found = differing.filter(({ isOverridden }) => settings === undefined || isOverridden?.(settings) !== true);
    const isBeating = peer.healthy && 'heartbeat' in options;
    if (isBeating && this.heartbeats?.lacks(hexOf(incarnation), receivedAtMs)) found.push(OTHER_DATABASE);
    return found;
  }

  /** Logs each difference from a peer once for as long as it lasts. */
  #log(peer: Peer): void {
    const known = this.#announcementOf(peer);
    if (known === null) return;
    const { log, nowMs } = this.#context;
    const differences = this.#differencesOf(peer, known);
    for (const compared of known.logAtMs.keys()) if (!differences.includes(compared)) known.logAtMs.delete(compared);
    for (const compared of differences) {
      const dueMs = known.logAtMs.get(compared) ?? nowMs + (compared.maySettle ? SETTLE_MS : 0);
      known.logAtMs.set(compared, nowMs < dueMs ? dueMs : Number.POSITIVE_INFINITY);
      if (nowMs >= dueMs)
        log.write('warn', 'option differs between nodes', { ...this.#describe(compared, peer, known) });
    }
  }

  #describe(compared: ComparedOption, peer: Peer, { options }: Announcement): OptionMismatch {
    const { option, effect, fix, isSecret } = compared;
    const ours = plainOptionsOf(this.#context)[option] as string;
    const values = isSecret || compared === OTHER_DATABASE ? {} : { ours, theirs: options[option] as string };
    return { option: `--${option}`, peer: peer.name, ...values, effect, fix };
  }

  /** Returns the current differences between this node and the others. */
  mismatches(): OptionMismatch[] {
    return this.#context.peers.flatMap((peer) => {
      const known = this.#announcementOf(peer);
      return known === null ? [] : this.#differencesOf(peer, known).map((one) => this.#describe(one, peer, known));
    });
  }

  /** Starts the wait for the options of the other initial members. Call it when this node has bootstrapped a cluster. */
  onBootstrapped(): void {
    this.#awaitsOptionsUntilMs = this.#context.nowMs + FIRST_OPTIONS_MS;
  }

  /** Returns the address of a member that has named a store, or null if none is known. */
  memberWithStore(): string | null {
    return this.#memberWhose(({ store = NO_STORE }) => store !== NO_STORE);
  }

  /** Returns the address of a member that runs with PostgreSQL or without a store, or null if none is known. */
  memberWithoutSqlite(): string | null {
    return this.#memberWhose(({ store = SQLITE }) => store !== SQLITE);
  }

  /** Returns the address of a member that was started with `--store-mode behind`, or null if none is known. */
  memberInBehindMode(): string | null {
    return this.#memberWhose((options) => options['store-mode'] === 'behind');
  }

  #memberWhose(test: (options: AnnouncedOptions) => boolean): string | null {
    const matches = (peer: Peer): boolean => peer.slot !== NO_MEMBER && test(this.#announcementOf(peer)?.options ?? {});
    return this.#context.peers.find(matches)?.name ?? null;
  }

  /** True if the cluster has just been bootstrapped, and an initial data member has yet to announce its options. */
  get awaitsInitialMembers(): boolean {
    const { clusterMap, members, nowMs } = this.#context;
    if (clusterMap === null || nowMs >= this.#awaitsOptionsUntilMs) return false;
    return clusterMap.members.some((member) => {
      if (member?.role !== 'data' || member.joinedAt !== FIRST_VERSION || member.health !== 'up') return false;
      const peer = members.anyPeerOf(member.slot);
      return peer !== null && !this.hasAnnounced(peer);
    });
  }
}
