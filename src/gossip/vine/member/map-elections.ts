/**
 * The election backend for a vine without a cluster. Indexes the ballots in the gossiped map by topic, and deletes the
 * ballots of finished elections.
 */
import type { TimerHandle } from '../../../base/ports.ts';
import type { Change } from '../../core/ports.ts';
import type { ElectionBackend, ElectionListener, ElectionRules, OpenElection, Unwatch } from '../backend.ts';
import { type Ballot, decodeBallot, isBallotKey } from './ballots.ts';
import { type ElectionHost, MapElection } from './map-election.ts';
import type { Member, MemberMap } from './member-map.ts';

/** How long a ballot is retained after its deadline and its last update, so that all voters can see the outcome. */
const RETAINED_MS = 60_000;
const SWEEP_MS = 10_000;

type Ports = Pick<ElectionHost, 'clock' | 'timers'>;

export class MapElections implements ElectionBackend {
  readonly #map: MemberMap;
  readonly #ports: Ports;
  readonly #unwatch: Unwatch;
  readonly #open = new Set<MapElection>();
  /** The topic of each ballot, by key. An empty string if the key's value is not a valid ballot. */
  readonly #topics = new Map<string, string>();
  readonly #keysByTopic = new Map<string, Set<string>>();
  #serial = 0;
  #sweeper: TimerHandle | null = null;

  constructor(map: MemberMap, ports: Ports) {
    this.#map = map;
    this.#ports = ports;
    this.#unwatch = map.watch(null, (change) => {
      if (isBallotKey(change.key)) this.#changed(change);
    });
  }

  open(rules: ElectionRules, listener: ElectionListener): OpenElection {
    this.#serial += 1;
    const election: MapElection = new MapElection(rules, listener, {
      ...this.#ports,
      serial: this.#serial,
      member: () => this.#map.member,
      ballots: () => this.#ballotsOf(rules.topic),
      finished: () => this.#open.delete(election),
    });
    this.#open.add(election);
    return election;
  }

  end(): void {
    for (const election of this.#open) election.end();
    this.#unwatch();
    this.#sweeper?.cancel();
  }

  #ballotsOf(topic: string): Ballot[] {
    const changes = [...(this.#keysByTopic.get(topic) ?? [])].flatMap((key) => this.#map.get(key) ?? []);
    return changes.flatMap((change) => decodeBallot(change) ?? []);
  }

  #changed(change: Change): void {
    const { key } = change;
    const topic = this.#topics.get(key) ?? decodeBallot(change)?.topic ?? '';
    const keys = this.#keysByTopic.get(topic) ?? new Set();
    if (change.value === null) {
      this.#topics.delete(key);
      if (keys.delete(key) && keys.size === 0) this.#keysByTopic.delete(topic);
    } else {
      this.#topics.set(key, topic);
      this.#keysByTopic.set(topic, keys.add(key));
    }
    for (const election of this.#open) if (election.topic === topic) election.scheduleEvaluation();
    this.#sweepLater();
  }

  #sweepLater(): void {
    if (this.#topics.size === 0) return;
    this.#sweeper ??= this.#ports.timers.after(SWEEP_MS, () => {
      this.#sweeper = null;
      this.#sweep(this.#map.member as Member);
      this.#sweepLater();
    });
  }

  /**
   * Deletes old ballots. Each voter deletes its own, and the live member with the lowest ID deletes those of voters
   * that are gone.
   */
  #sweep(member: Member): void {
    const members = member.members().filter(({ state }) => state === 'alive' || state === 'suspect');
    const living = new Set(members.map(({ incarnation }) => incarnation).sort());
    const [cleaner] = living;
    const self = members.find(({ isSelf }) => isSelf)?.incarnation;
    for (const change of [...this.#topics.keys()].flatMap((key) => member.get(key) ?? [])) {
      const ballot = decodeBallot(change);
      const hasVoter = ballot !== null && living.has(ballot.incarnation);
      const isInUse = hasVoter && !ballot.isClosed && [...this.#open].some(({ topic }) => topic === ballot.topic);
      const isOld = member.nowMs() > Math.max(ballot?.endsMs ?? 0, change.timeMs) + RETAINED_MS;
      if (isOld && !isInUse && (hasVoter ? ballot.incarnation : cleaner) === self) member.set(change.key, null);
    }
  }
}
