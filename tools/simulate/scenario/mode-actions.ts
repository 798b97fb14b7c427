/**
 * Simulated client actions for locks with several modes (L7): acquiring a lock, converting it to another mode, writing
 * under it, and releasing it.
 */

import { mayWrite } from '../../../src/base/lock-mode.ts';
import { type LockModeName, modeOf } from '../../../src/client/input/lock-options.ts';
import type { Lock } from '../../../src/client/locks/lock.ts';
import { KeyvalError } from '../../../src/errors.ts';
import { chance, pick } from '../../../src/testing/cluster/swarm.ts';
import { type Belief, beliefIn, checkRecordedMode } from './mode-guard.ts';
import { ClientLoop } from './run-part.ts';

/** The modes to choose from. Read modes are frequent, so that holders often share a lock. */
const MODES: readonly LockModeName[] = [
  'read',
  'read',
  'read',
  'exclusive',
  'exclusive',
  'protected-write',
  'concurrent-read',
  'concurrent-write',
  'concurrent-write',
  'null',
];
const WAITS_MS: readonly number[] = [0, 50, 1000, 6000];
const KEYS = 2;
const STEPS_MAX = 4;
const CONVERSIONS = 0.5;
/** The fraction of lock mode changes that the client aborts, at a random time within one lease duration. */
const ABORTS = 0.2;
const NEVER_MS = 60_000;
/**
 * The fraction of locks that are acquired with a lock-delay of up to one lease duration. Such a lock stays unavailable
 * for that time after its holder's session is lost (L13).
 */
const DELAYED = 0.2;

export class ModeActions extends ClientLoop {
  async section(): Promise<void> {
    const { names, settings, counters } = this.load;
    const key = names.of(`m${this.random.below(KEYS)}`);
    const mode = pick(this.random, MODES);
    const delayMs = chance(this.random, DELAYED) ? Math.ceil(this.random.float() * settings.leaseMs) : 0;
    const lock = await this.#try(() => this.client.lock(key, { mode, delayMs, waitMs: pick(this.random, WAITS_MS) }));
    if (lock === null) return;
    counters.count(modeOf(mode) === 5 ? 'lockGrants' : 'sharedGrants');
    const belief = beliefIn(lock, this.name);
    this.load.modes.begin(key, belief);
    this.#trace(key, lock);
    lock.on('wanted', () => counters.count('locksWanted'));
    await this.#work(key, lock, belief);
    this.load.modes.end(key, belief);
    this.#trace(key, lock, 'release');
    if (lock.held) await this.#try(() => lock.release({ confirm: chance(this.random, 0.3) }));
  }

  async #work(key: string, lock: Lock, belief: Belief): Promise<void> {
    const { modes, settings } = this.load;
    const steps = 1 + this.random.below(STEPS_MAX);
    for (let step = 0; step < steps && lock.held; step += 1) {
      modes.check(key, belief);
      this.#checkNodes(key, lock);
      if (chance(this.random, CONVERSIONS)) await this.#convert(key, lock, belief);
      else if (mayWrite(belief.mode)) await this.#try(() => lock.put(`by ${this.name}`));
      if (lock.held) await this.sleep(this.random.float() * settings.leaseMs * settings.sectionOfLease);
    }
  }

  /**
   * Converts a held lock to a random mode. If that fails, checks that the lock is in the old mode, the requested mode
   * or `concurrent-read`.
   */
  async #convert(key: string, lock: Lock, belief: Belief): Promise<void> {
    const { modes, counters, settings } = this.load;
    const previous = lock.mode;
    const mode = pick(this.random, MODES);
    const isAborted = chance(this.random, ABORTS);
    using aborter = this.abortAfter(isAborted ? this.random.float() * settings.leaseMs : settings.leaseMs + NEVER_MS);
    const converted = await this.#try(async () => {
      await lock.convert(mode, { waitMs: pick(this.random, WAITS_MS), signal: aborter.signal });
      return true;
    });
    this.#trace(key, lock, `converted from ${previous} to ${mode}: ${converted}`);
    if (!lock.held) return;
    if (converted === true) counters.count('conversions');
    else if (lock.mode !== previous && modeOf(lock.mode) !== modeOf(mode) && lock.mode !== 'concurrent-read')
      this.world.fail('conversion', `'${key}' went from ${previous} to ${lock.mode}, ${mode} was requested`);
    modes.check(key, belief);
    this.#checkNodes(key, lock);
  }

  #checkNodes(key: string, lock: Lock): void {
    if (lock.held)
      checkRecordedMode(this.cluster, key, lock, Buffer.from(this.client.dispatcher.session.id).toString('hex'));
  }

  #trace(key: string, lock: Lock, what = ''): void {
    const { trace } = this.world;
    if (trace.wanted) trace.line(this.name, `lock ${key} ${lock.held ? lock.mode : 'lost'} ${lock.token} ${what}`);
  }

  /** Runs a request and counts its outcome. Returns null if it fails, and fails the run if the error is unexpected. */
  async #try<T>(act: () => Promise<T>): Promise<T | null> {
    const { recorder, counters } = this.load;
    try {
      const result = await act();
      counters.operation('modes', 'ok');
      return result;
    } catch (error) {
      if (error instanceof KeyvalError && error.code === 'KV_DEADLOCK') counters.count('conversionDeadlocks');
      else if (!(error instanceof KeyvalError && EXPECTED.has(error.code))) recorder.mustBeExpected('modes', error);
      counters.operation('modes', 'fail');
      return null;
    }
  }
}

const EXPECTED: ReadonlySet<string> = new Set(['KV_LOCK_BUSY', 'KV_LOCK_LOST', 'KV_NOT_HELD', 'KV_FENCED']);
