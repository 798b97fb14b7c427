/**
 * One voter's part in an election that is decided in a cluster (V23, V24). Each step reads the election's key and
 * updates it with compare-and-set, so a step can fail at any point and be retried.
 *
 *      open ──a vote reaches min──► decided ──the quorum listener finishes──► done
 *        └──► expired
 *
 * A voter holds the key's lock while it casts the deciding vote and runs its `quorum` listener. The other voters queue
 * for that lock, and a voter that acquires it while the state is still `decided` takes over. The election's deadline is
 * derived from the key's TTL.
 */
import { AsyncLocalStorage } from 'node:async_hooks';
import type { Clock, Timers } from '../../base/ports.ts';
import { ELECTION_PREFIX } from '../../base/protected-keys.ts';
import { hasTrait, type KeyvalError, usage } from '../../errors.ts';
import type { ElectionBackend, ElectionListener, ElectionRules, OpenElection } from '../../gossip/vine/backend.ts';
import { canonicalChoice } from '../../gossip/vine/values.ts';
import { fromBase64, toBase64 } from '../../protocol/vine-codec.ts';
import { delay } from '../../waiting.ts';
import { runWithoutContext } from '../connection/async-context.ts';
import type { LockOptions } from '../input/lock-options.ts';
import type { KeyAccess } from '../key-access.ts';
import type { Lock } from '../locks/lock.ts';
import { isOutage } from '../requests/error-classification.ts';

/** How long the election's key is retained after the deadline, for voters that arrive late or need to take over. */
const KEPT_MS = 3_600_000;
const POLL_MS = 250;
const LOCK_WAIT_MS = 10_000;

/** Identifies the election whose `quorum` listener is running in the current async context. */
const runningListener = new AsyncLocalStorage<ClusterElection>();

/** The client with which elections store and lock their ballot boxes. */
export interface ElectionClient<V = string> extends Pick<KeyAccess<V>, 'getEntry' | 'cas'> {
  lock(key: string, options: LockOptions): Promise<Lock<V>>;
  close(): Promise<void>;
}

export interface Voter {
  readonly kv: ElectionClient;
  readonly name: string;
  readonly clock: Clock;
  readonly timers: Timers;
}

interface StoredElection {
  readonly box: BallotBox;
  readonly revision: bigint;
  /** The time until the election's deadline, in milliseconds. Negative once the deadline has passed. */
  readonly leftMs: number;
}

export class ClusterElection implements OpenElection {
  readonly #voter: Voter;
  readonly #rules: ElectionRules;
  readonly #listener: ElectionListener;
  readonly #key: string;
  readonly #ending: AbortController = new AbortController();
  #wake: AbortController = new AbortController();
  #untilMs: number;
  /**
   * The deadline from this voter's own `expire` option, on the monotonic clock. Until then it can still vote, and so
   * take over a decided election that no voter has completed.
   */
  readonly #ownUntilMs: number;
  /** The election round that this voter has joined, or 0 if it has not joined one yet. */
  #round = 0;
  #choice: string | null = null;
  #lock: Lock | null = null;
  #isDecided = false;
  #wasNotified = false;
  #isOver = false;
  /** Stops waiting for the `quorum` listener. The argument is true if the listener's action counts as complete. */
  #stopWaitingForListener: ((hasFinished: boolean) => void) | null = null;

  constructor(voter: Voter, rules: ElectionRules, listener: ElectionListener) {
    this.#voter = voter;
    this.#rules = rules;
    this.#listener = listener;
    this.#key = `${ELECTION_PREFIX}${rules.topic}`;
    this.#untilMs = voter.clock.monotonicMs() + rules.leftMs;
    this.#ownUntilMs = this.#untilMs;
  }

  vote(value: Uint8Array): void {
    this.#choice = toBase64(value);
    this.#wake.abort();
  }

  /**
   * Leaves the election. If the `quorum` listener itself ends the vine, its action counts as complete. Otherwise, if
   * the listener is still running at the end of this event-loop turn, another voter takes over.
   */
  end(): void {
    if (runningListener.getStore() === this) this.#stopWaitingForListener?.(true);
    else this.#voter.timers.atTurnEnd(() => this.#stopWaitingForListener?.(false));
    this.#ending.abort();
    this.#wake.abort();
  }

  /** Runs the election until it is over for this voter. Never rejects: errors are reported to the listener. */
  async run(): Promise<void> {
    while (!this.#isOver) {
      try {
        await this.#step();
      } catch (error) {
        await this.#onStepError(error as KeyvalError);
      }
    }
    await this.#unlock();
  }

  async #onStepError(error: KeyvalError): Promise<void> {
    const isTransient = isOutage(error) || hasTrait(error.code, 'transient');
    // After an outage, the election's key still reveals the result for as long as it is retained.
    const outlastsDeadline = isOutage(error) || (this.#isDecided && this.#choice !== null);
    const hasTime = this.#leftMs + (outlastsDeadline ? KEPT_MS : 0) > 0;
    if (error.code === 'KV_LOCK_BUSY' || (isTransient && hasTime)) await this.#sleep(POLL_MS);
    else this.#finish(() => this.#listener.failed(error));
  }

  get #leftMs(): number {
    return this.#untilMs - this.#voter.clock.monotonicMs();
  }

  async #step(): Promise<void> {
    const found = await this.#read();
    // If the cluster has lost an undecided election in a restart, the voters start it again and repeat their votes.
    if ((found?.box.round ?? 0) < this.#round && !this.#isDecided) this.#round = 0;
    if (this.#round === 0 && !isCurrent(found)) return this.#openNext(found);
    if (this.#round === 0) this.#enter(found as StoredElection);
    if (found?.box.round !== this.#round) return this.#conclude(this.#isDecided || found?.box.lastDone === this.#round);
    const { state } = found.box;
    if (state === 'open') return this.#whileOpen(found);
    if (state === 'decided') return this.#whileDecided(found);
    this.#conclude(state === 'done');
  }

  async #openNext(previous: StoredElection | null): Promise<void> {
    const leftMs = this.#leftMs;
    if (leftMs <= 0) return this.#conclude(previous?.box.state === 'done');
    await this.#write({ revision: previous?.revision ?? 0n, leftMs }, nextBox(this.#rules, previous?.box ?? null));
  }

  #enter({ box, leftMs }: StoredElection): void {
    const { topic, min, total } = this.#rules;
    if (box.min !== min || box.total !== total) {
      const text = `the election '${topic}' was started with min ${box.min} and total ${box.total}, but this voter passed min ${min} and total ${total}; all voters must use the same values`;
      throw usage(text);
    }
    this.#round = box.round;
    this.#untilMs = this.#voter.clock.monotonicMs() + leftMs;
  }

  async #whileOpen(found: StoredElection): Promise<void> {
    const { box, leftMs } = found;
    if (leftMs <= 0) return this.#write(found, { ...box, state: 'expired', choices: [] });
    const next = this.#choice === null ? null : withVote(box, this.#voter.name, this.#choice);
    if (next === null) {
      await this.#unlock();
      return this.#sleep(Math.min(POLL_MS, leftMs));
    }
    // A voter that is shutting down casts its vote without taking the lock, so another voter gets the `quorum` event.
    if (next.state === 'open' || this.#ending.signal.aborted) return this.#write(found, next);
    if (!this.#lock?.held) return this.#takeLock(Math.min(LOCK_WAIT_MS, leftMs));
    await this.#write(found, next, this.#lock);
  }

  async #whileDecided(found: StoredElection): Promise<void> {
    this.#isDecided = true;
    if (this.#wasNotified) return this.#write(found, { ...found.box, state: 'done', choices: [] });
    if (this.#choice === null && this.#voter.clock.monotonicMs() < this.#ownUntilMs) return this.#sleep(POLL_MS);
    if (this.#choice === null || this.#ending.signal.aborted) return this.#conclude(true);
    if (!this.#lock?.held) return this.#takeLock(LOCK_WAIT_MS);
    const { value, voters } = found.box.choices[0] as Choice;
    const decision = { value: fromBase64(value), voters, token: this.#lock.token };
    this.#wasNotified = true;
    const hasFinished = await new Promise<boolean>((resolve) => {
      this.#stopWaitingForListener = resolve;
      void runningListener.run(this, () => this.#listener.quorum(decision)).then(() => resolve(true));
    });
    this.#isOver = !hasFinished;
  }

  #conclude(hadQuorum: boolean): void {
    this.#finish(() => (hadQuorum ? this.#listener.closed() : this.#listener.expired()));
  }

  #finish(notify: () => void): void {
    this.#isOver = true;
    if (!this.#wasNotified && !this.#ending.signal.aborted) notify();
  }

  async #sleep(ms: number): Promise<void> {
    this.#isOver = this.#ending.signal.aborted;
    if (!this.#isOver) await delay(this.#voter.timers, ms, this.#wake.signal);
    this.#wake = new AbortController();
  }

  async #read(): Promise<StoredElection | null> {
    const entry = await this.#voter.kv.getEntry(this.#key, { reads: 'strict' });
    if (entry === null) return null;
    return { box: parseBox(this.#key, entry.value), revision: entry.revision, leftMs: (entry.ttlMs ?? 1) - KEPT_MS };
  }

  /** Writes the election state with compare-and-set. The result is ignored, because the next step rereads the key. */
  async #write({ revision, leftMs }: Omit<StoredElection, 'box'>, box: BallotBox, fence?: Lock): Promise<void> {
    const options = { ttlMs: Math.ceil(leftMs + KEPT_MS), ...(fence && { fence }) };
    await this.#voter.kv.cas(this.#key, revision, JSON.stringify(box), options);
  }

  async #takeLock(waitMs: number): Promise<void> {
    const { signal } = this.#ending;
    try {
      this.#lock = await this.#voter.kv.lock(this.#key, { waitMs, signal, fetch: false, label: 'election' });
    } catch (error) {
      if (!signal.aborted) throw error;
    }
  }

  /** Releases the lock if it is held. Errors are ignored, because the lock is freed anyway when its lease expires. */
  async #unlock(): Promise<void> {
    if (this.#lock?.held) await this.#lock.release().catch(() => undefined);
  }
}

/** Returns true if a voter arriving now should join the stored election rather than start the topic's next round. */
function isCurrent(found: StoredElection | null): boolean {
  return found !== null && found.box.state !== 'expired' && (found.leftMs > 0 || found.box.state === 'decided');
}

const STATES = ['open', 'decided', 'done', 'expired'] as const;

interface Choice {
  /** The value voted for, encoded as a vine value and then in base64. */
  readonly value: string;
  readonly voters: readonly string[];
}

interface BallotBox {
  /** The sequence number of this election on its topic. It starts at 1, and restarts when the key expires. */
  readonly round: number;
  /** The most recent earlier round that reached a quorum and completed, or 0 if there is none. */
  readonly lastDone: number;
  readonly min: number;
  readonly total: number;
  /** The election's phase. `decided` means that a value has won but no `quorum` listener has finished yet. */
  readonly state: (typeof STATES)[number];
  /**
   * The values voted for, with their voters. Only the winner remains in `decided`, and nothing in `done` or `expired`.
   */
  readonly choices: readonly Choice[];
}

/**
 * The state of an election in a cluster, which is stored as JSON in one key, and how a vote changes that state (V23).
 */
function nextBox({ min, total }: ElectionRules, previous: BallotBox | null): BallotBox {
  const lastDone = previous?.state === 'done' ? previous.round : (previous?.lastDone ?? 0);
  return { round: (previous?.round ?? 0) + 1, lastDone, min, total, state: 'open', choices: [] };
}

/**
 * Returns the election state with a vote added. Returns null if `name` has already voted or all `total` votes are cast.
 */
function withVote(box: BallotBox, name: string, value: string): BallotBox | null {
  const voted = box.choices.flatMap(({ voters }) => voters);
  if (voted.includes(name) || voted.length >= box.total) return null;
  const canonical = canonicalChoice(value);
  const before = box.choices.find((choice) => canonicalChoice(choice.value) === canonical);
  const choice = { value: before?.value ?? value, voters: [...(before?.voters ?? []), name] };
  if (choice.voters.length >= box.min) return { ...box, state: 'decided', choices: [choice] };
  return { ...box, choices: [...box.choices.filter((other) => other !== before), choice] };
}

/**
 * Parses the value of an election's key.
 * @throws KeyvalError KV_USAGE if the value is not a valid election state.
 */
function parseBox(key: string, text: string): BallotBox {
  try {
    const box = JSON.parse(text) as BallotBox;
    const isWellFormed = box.choices.every(({ value, voters }) => typeof value === 'string' && Array.isArray(voters));
    const hasWinner = box.state !== 'decided' || box.choices.length === 1;
    if (isWellFormed && hasWinner && STATES.includes(box.state) && box.round >= 1) return box;
  } catch {
    // A SyntaxError quotes the value, so it must not become the cause.
  }
  throw usage(`the key '${key}' does not contain a valid election; delete the key or use a different topic`);
}

/**
 * The election backend of `kv.vine` and `node.vine`. Elections use a dedicated client, which is opened on first use.
 */
export class ClusterElections implements ElectionBackend {
  readonly #voter: Omit<Voter, 'kv'>;
  readonly #openClient: () => ElectionClient;
  readonly #running: Map<ClusterElection, Promise<unknown>> = new Map();
  #kv: ElectionClient | null = null;

  constructor(voter: Omit<Voter, 'kv'>, openClient: () => ElectionClient) {
    this.#voter = voter;
    this.#openClient = openClient;
  }

  open(rules: ElectionRules, listener: ElectionListener): OpenElection {
    this.#kv ??= this.#openClient();
    const election = new ClusterElection({ ...this.#voter, kv: this.#kv }, rules, listener);
    const forget = (): boolean => this.#running.delete(election);
    runWithoutContext(() => this.#running.set(election, election.run().then(forget)));
    return election;
  }

  /**
   * Ends all elections and closes their client, after writing any pending votes and completed results to the cluster.
   */
  async end(): Promise<void> {
    for (const election of this.#running.keys()) election.end();
    await Promise.all(this.#running.values());
    await this.#kv?.close();
  }
}
