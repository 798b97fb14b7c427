/**
 * Decides when each unit of a connection starts (X7 to X9). The units of a *lane* take effect in order. By default, a
 * connection has one lane. With `--redis-order slot`, each slot has its own, and the lanes run concurrently, except that
 * a possible release waits for the earlier writes of other kinds.
 */
import { ReleasingMap } from '../../base/releasing-map.ts';
import type { Effect } from '../commands/command.ts';
import { OutageError } from '../errors.ts';
import { isRelease, type Outcome, type Unit } from './unit.ts';
import { fitsWave } from './wave-plan.ts';

export interface Runner {
  /** Sends a unit as a native request, or returns undefined if it has none. */
  send(unit: Unit): Promise<Outcome> | undefined;
  runAlone(unit: Unit): Promise<Outcome>;
  /** Starts a wave with the first unit of a lane and those after it, and ends them. Returns false if none forms. */
  startWave(first: Unit): boolean;
  /** Adds a unit to the batches of its slot. They end it, or pass it to `Scheduler.takeBack`. */
  enqueue(unit: Unit): void;
}

export const SKIPPED_TEXT =
  'the command did not run, because an earlier command on this connection that it had to follow failed';
/** A unit counts as delayed by the order if it has waited for this many rounds in other slots. */
const DELAYING_ROUNDS = 16;

export class Scheduler {
  readonly #runner: Runner;
  readonly #onDelayed: () => void;
  readonly #onIdle: () => void;
  /** True if all units share one lane. */
  #isStrict = true;
  /** The number of times that a request has had to wait for the end of one in another slot. */
  #rounds = 0;
  /** The units by their sequence numbers. */
  readonly #unfinished: ReleasingMap<number, Unit> = new ReleasingMap();
  readonly #lastOfLane: ReleasingMap<string, Unit> = new ReleasingMap();
  /** The number of unfinished units with each effect other than `read`. */
  readonly #writes: Map<Effect, number> = new Map();
  #writeCount = 0;
  readonly #blocked: Set<Unit> = new Set();
  /** The lanes and effects of the units that an outage has failed. The units that follow those fail too. */
  #failed: { readonly lanes: Set<string>; readonly effects: Set<Effect> } | null = null;
  #sequence = 0;
  /** The number of units that an outage has failed after they had started. */
  outages = 0;
  /** The number of values that the unfinished units can return. */
  valueCount = 0;

  constructor(runner: Runner, onDelayed: () => void, onIdle: () => void) {
    this.#runner = runner;
    this.#onDelayed = onDelayed;
    this.#onIdle = onIdle;
  }

  /** Sets the order of the units that are added from now on. Returns false if the others must end first. */
  trySetOrder(isStrict: boolean): boolean {
    if (this.#unfinished.size === 0) this.#isStrict = isStrict;
    return this.#isStrict === isStrict;
  }

  countRound(): void {
    this.#rounds += 1;
  }

  get size(): number {
    return this.#unfinished.size;
  }

  /** True if no unit waits for its turn or for a batch. */
  get hasStartedAll(): boolean {
    return this.#lastOfLane.values().every(({ state }) => state === 'running' || state === 'batched');
  }

  /** True from an outage until `forgetFailures`. Meanwhile, new units fail if they follow a failed one. */
  get hasFailures(): boolean {
    return this.#failed !== null;
  }

  forgetFailures(): void {
    this.#failed = null;
  }

  /** Returns true if a read in this slot need not wait for any unit. */
  isFree(slot: string): boolean {
    return this.#failed === null && (this.#unfinished.size === 0 || !this.#lastOfLane.has(this.#isStrict ? '' : slot));
  }

  #laneOf({ slot }: Pick<Unit, 'slot'>): string {
    return this.#isStrict ? '' : slot;
  }

  /**
   * Adds a unit, and starts it when it may run. With `expectsMore`, the first unit of a lane starts only after the
   * commands that arrived with it have been added. They then share its batch, instead of waiting a round trip for it.
   * The same applies to a unit that may start a wave.
   */
  add(unit: Unit, expectsMore = false): void {
    const lane = this.#laneOf(unit);
    unit.scheduler = this;
    unit.sequence = this.#sequence++;
    unit.round = this.#rounds;
    unit.previous = this.#lastOfLane.get(lane) ?? null;
    if (unit.previous !== null) unit.previous.next = unit;
    this.#lastOfLane.set(lane, unit);
    const sameKind = unit.effect === 'several' ? 0 : (this.#writes.get(unit.effect) ?? 0);
    if (isRelease(unit.effect) && this.#writeCount > sameKind) {
      for (const earlier of this.#unfinished.values()) if (this.#blocks(earlier, unit)) unit.blockers += 1;
      if (unit.blockers > 0) this.#blocked.add(unit);
    }
    this.#unfinished.set(unit.sequence, unit);
    this.#count(unit, 1);
    if (this.#followsFailure(unit)) this.end(unit, new OutageError(false, SKIPPED_TEXT));
    else if (unit.previous === null && (expectsMore || (this.#isStrict && fitsWave(unit))))
      void Promise.resolve().then(() => this.#start(unit));
    else this.#start(unit);
  }

  #blocks(write: Unit, release: Unit): boolean {
    return (
      mustFollow(release.effect, write.effect) &&
      write.sequence < release.sequence &&
      this.#laneOf(write) !== this.#laneOf(release)
    );
  }

  #count({ effect, valueCount }: Unit, change: number): void {
    this.valueCount += change * valueCount;
    if (effect === 'read') return;
    this.#writes.set(effect, (this.#writes.get(effect) ?? 0) + change);
    this.#writeCount += change;
  }

  /** Starts a unit if it may start, and then the units of its lane that can share its batches. */
  #start(first: Unit | null): void {
    for (let unit = first; unit?.state === 'waiting' && unit.blockers === 0; unit = unit.next) {
      const { previous, next } = unit;
      if (previous === null && next !== null && this.#isStrict && this.#runner.startWave(unit)) return;
      const mustWait = previous !== null && !this.#mayOverlap(unit);
      if (mustWait && !this.#mayJoinBatches(unit, previous)) return;
      let running: Promise<Outcome> | undefined;
      if (unit.isAlone) running = this.#runner.runAlone(unit);
      else if (previous === null && (next === null || next.slot !== unit.slot)) running = this.#runner.send(unit);
      unit.state = running === undefined ? 'queued' : 'running';
      if (running === undefined) this.#runner.enqueue(unit);
      else void running.then(this.end.bind(this, unit));
    }
  }

  /** A write that follows only reads would not share their batch anyway, so it waits until it can start a wave. */
  #mayJoinBatches(unit: Unit, previous: Unit): boolean {
    if (unit.isAlone || !isInBatches(previous) || previous.slot !== unit.slot) return false;
    if (!this.#isStrict || unit.effect === 'read' || !fitsWave(unit)) return true;
    for (let other: Unit | null = previous; other !== null; other = other.previous)
      if (other.effect !== 'read') return true;
    return false;
  }

  /**
   * Returns true for a KV.UNLOCK that follows only running KV.UNLOCKs of other locks, and for a KV.LIMIT that follows
   * only running KV.LIMITs. These run concurrently, so that the callers of a connection do not queue up.
   */
  #mayOverlap({ previous, releasedLock, isLimiterCall }: Unit): boolean {
    if (isLimiterCall) return previous?.isLimiterCall === true && previous.state === 'running';
    if (releasedLock === null) return false;
    for (let other = previous; other !== null; other = other.previous)
      if (other.state !== 'running' || other.releasedLock === null || other.releasedLock === releasedLock) return false;
    return true;
  }

  /** Restarts a unit that its slot's queue or a wave has returned. Those must first reset the state of all such units. */
  takeBack(unit: Unit): void {
    this.#start(unit);
  }

  end(unit: Unit, outcome: Outcome): void {
    const ended = outcome instanceof OutageError ? this.#withFollowers(unit) : [unit];
    const startable: (Unit | null)[] = [];
    for (const one of ended) this.#remove(one, startable);
    for (const one of startable) this.#start(one);
    for (const one of ended) one.onEnded(one === unit ? outcome : new OutageError(false, SKIPPED_TEXT));
    if (this.#unfinished.size === 0) this.#onIdle();
  }

  /** Records the failure of a unit, and returns it with the units that wait for it, directly or indirectly. */
  #withFollowers(failed: Unit): Unit[] {
    if (failed.state !== 'waiting') this.outages += 1;
    const units: Unit[] = [];
    for (const unit of this.#unfinished.values()) {
      const hasStarted = unit.state === 'running' || unit.state === 'batched';
      if (unit !== failed && (unit.sequence < failed.sequence || hasStarted || !this.#followsFailure(unit))) continue;
      units.push(unit);
      this.#recordFailure(unit);
    }
    return units;
  }

  /** Records that an outage has failed commands that ran while the connection had no unit. */
  recordOutage(slot: string, effect: Effect): void {
    this.outages += 1;
    this.#recordFailure({ slot, effect });
  }

  #recordFailure(unit: Pick<Unit, 'slot' | 'effect'>): void {
    this.#failed ??= { lanes: new Set(), effects: new Set() };
    this.#failed.lanes.add(this.#laneOf(unit));
    this.#failed.effects.add(unit.effect);
  }

  #followsFailure(unit: Unit): boolean {
    if (this.#failed === null) return false;
    const { lanes, effects } = this.#failed;
    return lanes.has(this.#laneOf(unit)) || effects.values().some((effect) => mustFollow(unit.effect, effect));
  }

  /** Removes a unit, and adds the units that no longer wait for it to `startable`. */
  #remove(unit: Unit, startable: (Unit | null)[]): void {
    const { previous, next } = unit;
    unit.state = 'ended';
    this.#unfinished.delete(unit.sequence);
    this.#count(unit, -1);
    if (previous !== null) previous.next = next;
    if (next !== null) next.previous = previous;
    else if (previous === null) this.#lastOfLane.delete(this.#laneOf(unit));
    else this.#lastOfLane.set(this.#laneOf(unit), previous);
    startable.push(next);
    if (this.#rounds - unit.round >= DELAYING_ROUNDS) this.#onDelayed();
    if (previous === null && next?.state === 'waiting' && next.slot !== unit.slot) this.countRound();
    if (this.#blocked.size === 0) return;
    this.#blocked.delete(unit);
    for (const release of this.#blocked) {
      if (!this.#blocks(unit, release) || --release.blockers > 0) continue;
      this.#blocked.delete(release);
      startable.push(release);
    }
  }
}

function isInBatches({ state }: Unit): boolean {
  return state === 'queued' || state === 'batched';
}

/** Returns true if a unit waits for an earlier one in another lane (X8). A unit with several effects is a kind of its own. */
function mustFollow(later: Effect, earlier: Effect): boolean {
  return isRelease(later) && earlier !== 'read' && (earlier !== later || later === 'several');
}
