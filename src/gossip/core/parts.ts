/** Wires together the components of a gossip member, and dispatches incoming messages and timer ticks to them. */

import { unreachable } from '../../base/assert.ts';
import { type GossipContext, TICK_MS } from './context.ts';
import { ExchangeSchedule, Exchanges } from './exchanges.ts';
import { Fetches } from './fetches.ts';
import { Joiner } from './joiner.ts';
import { ClusterTime } from './map/cluster-time.ts';
import { compareStamps, type Entry, type Stamp } from './map/entry.ts';
import { GossipMap } from './map/gossip-map.ts';
import { MemberTable } from './members/member-table.ts';
import { ReplicaPlacement } from './members/replica-placement.ts';
import { News } from './news.ts';
import { Prober } from './prober.ts';
import { Datagrams } from './wire/datagrams.ts';
import { Handshake } from './wire/handshake.ts';
import type { Link } from './wire/link.ts';
import type { Message, Reply, Request } from './wire/messages.ts';
import { Requests } from './wire/requests.ts';
import { Streams } from './wire/streams.ts';

/** A gap this long between two ticks means that the process was paused, for example by garbage collection (V8). */
const PAUSE_MS = 500;
const SWEEP_MS = 10_000;

export class Parts {
  readonly context: GossipContext;
  readonly time: ClusterTime;
  readonly map: GossipMap;
  readonly members: MemberTable;
  readonly placement: ReplicaPlacement;
  readonly datagrams: Datagrams;
  readonly streams: Streams;
  readonly requests: Requests;
  readonly schedule: ExchangeSchedule;
  readonly news: News = new News(this);
  readonly exchanges: Exchanges = new Exchanges(this);
  readonly joiner: Joiner = new Joiner(this);
  hasWritten = false;
  isEnding = false;
  readonly #prober = new Prober(this);
  readonly #fetches = new Fetches(this);
  #tickedMs: number;
  #sweptMs: number;

  constructor(context: GossipContext) {
    const handshake = new Handshake(context);
    this.context = context;
    this.time = new ClusterTime(context);
    this.map = new GossipMap(context, this.time);
    this.members = new MemberTable(context, {
      spread: (member) => this.news.spread(member),
      onMemberJoined: (member) => this.#prober.onMemberJoined(member),
      onRefuted: (wasDead) => {
        this.#prober.penalizeLocalHealth();
        if (wasDead) this.datagrams.markLinksUnconfirmed();
      },
    });
    this.placement = new ReplicaPlacement(this.members);
    this.datagrams = new Datagrams(context, handshake, (messages, link) => this.#onMessages(messages, link));
    this.streams = new Streams(context, handshake);
    this.requests = new Requests(context, this.streams);
    this.schedule = new ExchangeSchedule(this);
    this.#tickedMs = context.nowMs;
    this.#sweptMs = context.nowMs;
    context.after(context.randomBelow(TICK_MS), () => this.#tick());
  }

  get isSynced(): boolean {
    return this.exchanges.isSynced || (this.members.live.length === 0 && !this.joiner.isSeeking);
  }

  write(key: string, value: Uint8Array | null, above: Stamp | null = null): Entry {
    const entry = this.map.write(key, value, above);
    this.hasWritten = true;
    this.news.spread(key);
    return entry;
  }

  /** Applies another member's write, and rebroadcasts it if it is new. Returns false if the map rejected the write. */
  applyRemote(entry: Entry): boolean {
    const outcome = this.map.applyRemote(entry);
    if (outcome === 'taken') {
      this.news.spread(entry.key);
      this.schedule.onUpdateReceived('mapSum');
    }
    return outcome !== 'refused';
  }

  handleRequest(request: Request, from: number): Reply {
    if (request.kind === 'ping') return this.#prober.onPing(request, from);
    if (request.kind === 'read') return { kind: 'found', entry: this.map.get(request.key), isSynced: this.isSynced };
    if (!this.isSynced || !this.applyRemote(request.entry)) return { kind: 'written', outcome: 'refused', later: null };
    const held = this.map.get(request.entry.key);
    const order = held === null ? -1 : compareStamps(held, request.entry);
    return { kind: 'written', outcome: order < 0 ? 'gone' : 'held', later: order > 0 ? held : null };
  }

  #onMessages(messages: readonly Message[], link: Link): void {
    if (!this.time.isSettled) return;
    const { sum } = this.members;
    for (const message of messages) this.#handle(message, link);
    this.#prober.onDatagram(link);
    if (this.members.sum !== sum) this.schedule.onUpdateReceived('memberSum');
  }

  #handle(message: Message, link: Link): void {
    switch (message.kind) {
      case 'ping':
        return this.datagrams.reply(link, this.#prober.onPing(message, link.id));
      case 'ack':
        return this.#prober.onAck(message);
      case 'pingFor':
        return this.#prober.onIndirectPing(link, message.sequence, message.target);
      case 'pinged':
        return this.#prober.onIndirectReply(message.sequence, message.isAlive);
      case 'member':
        return this.members.merge(message.record);
      case 'entry':
        return void this.applyRemote(message.entry);
      case 'notice':
        return this.#fetches.onNotice(message.write, this.members.get(link.id));
      default:
        unreachable(message);
    }
  }

  #tick(): void {
    const { nowMs } = this.context;
    const gapMs = nowMs - this.#tickedMs;
    const hasPaused = gapMs >= PAUSE_MS;
    this.#tickedMs = nowMs;
    this.context.after(TICK_MS, () => this.#tick());
    this.datagrams.tick();
    this.requests.tick();
    this.members.tick(hasPaused ? gapMs - TICK_MS : 0);
    this.#prober.tick(hasPaused);
    this.joiner.tick();
    this.schedule.tick();
    if (nowMs - this.#sweptMs < SWEEP_MS) return;
    this.#sweptMs = nowMs;
    this.members.sweep();
    this.map.sweep(this.members.lost().length > 0);
    this.datagrams.sweep((id) => this.members.isLive(id));
  }
}
