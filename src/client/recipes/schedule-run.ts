/** Calls the callbacks of a schedule: its body and its `onError`. */
import { KeyvalError } from '../../errors.ts';
import { instantAt, withTimeout } from '../../waiting.ts';
import type { ClientCore } from '../client-core.ts';
import type { RunningCall } from '../drain.ts';
import type { Lock } from '../locks/lock.ts';
import { keyvalErrorsIn } from '../requests/error-classification.ts';
import { CallScope, unwrapAbort } from './call-scope.ts';
import { errorTextWithCauses, reportFailure } from './callback-failures.ts';
import { runJob } from './once-per.ts';
import type { ScheduledRun, ScheduleOptions } from './schedule-options.ts';
import type { ScheduleAttempt } from './schedule-state.ts';
import type { StateView } from './state-view.ts';

const CLOSE_CHECK_MS = 1000;

/** @internal One call of `schedule`. */
export interface Job {
  readonly core: ClientCore<unknown>;
  readonly view: StateView;
  readonly name: string;
  readonly relativeName: string;
  readonly subject: string;
  readonly options: ScheduleOptions;
  readonly body: (run: ScheduledRun) => unknown;
  readonly call: CallScope;
}

/** @internal How an attempt has ended. */
export interface Outcome {
  readonly ended: ScheduleAttempt;
  /** True if another process repeats the attempt immediately, and it does not count. */
  readonly isHandedOver: boolean;
  /** The failure to report. It is null after a success, and if the callback has merely stopped for a shutdown. */
  readonly failure: { readonly error: unknown } | null;
}

/**
 * @internal Runs the callback once. It never rejects.
 * @param mayHandOver Whether an interruption by a shutdown does not count as an attempt.
 */
export async function runAttempt(
  job: Job,
  lock: Lock<unknown>,
  running: RunningCall,
  started: ScheduleAttempt,
  mayHandOver: boolean,
): Promise<Outcome> {
  const { core, subject, relativeName, call, body } = job;
  const { clock, timers } = core.dispatcher.ports;
  using scope = new CallScope(core, subject, undefined, () => true);
  scope.endOn(call.signal);
  scope.endOn(lock.signal);
  const startMs = clock.monotonicMs();
  const elapsedMs = (): number => Math.round(clock.monotonicMs() - startMs);
  let hasStarted = false;
  try {
    lock.throwIfLost();
    scope.signal.throwIfAborted();
    hasStarted = true;
    const occurrence = { scheduledAt: instantAt(started.scheduledAtMs), attempt: started.attempt };
    await runJob(core, relativeName, lock, scope.signal, (run) => {
      const work = running.run(() => body(Object.assign(run, occurrence)));
      timers.holdDuring?.(work);
      return awaitRun(job, work, lock, startMs);
    });
    return { ended: { ...started, result: 'succeeded', durationMs: elapsedMs() }, isHandedOver: false, failure: null };
  } catch (thrown) {
    const error = unwrapAbort(thrown, scope.signal);
    // Before its signal, `close` can still fail a run by rejecting a call such as a wait at a barrier.
    const isRejected = core.drain.isClosing && keyvalErrorsIn(error).some(({ code }) => code === 'KV_CLOSED');
    const isHandedOver = !hasStarted || ((call.signal.aborted || isRejected) && mayHandOver);
    const isExpected = isHandedOver && call.signal.aborted && error === scope.signal.reason;
    const ended = { ...started, result: 'failed', durationMs: elapsedMs(), error: errorTextWithCauses(error) } as const;
    return { ended, isHandedOver, failure: isExpected ? null : { error } };
  }
}

/** Waits for a callback. With `maxHoldMs`, one without its lock is abandoned at that limit or after `close`. */
async function awaitRun(job: Job, work: Promise<unknown>, lock: Lock<unknown>, startMs: number): Promise<unknown> {
  const { core, options, call } = job;
  const { clock, timers } = core.dispatcher.ports;
  const { maxHoldMs = Infinity } = options;
  if (maxHoldMs === Infinity) return work;
  const ended = work.then(() => true);
  const lost = new Promise<boolean>((resolve) => (lock.held ? lock.on('lost', () => resolve(false)) : resolve(false)));
  let hasEnded: boolean | undefined = await Promise.race([ended, lost]);
  while (!hasEnded) {
    if (core.drain.phase === 'ended') call.signal.throwIfAborted();
    const leftMs = Math.ceil(startMs + maxHoldMs - clock.monotonicMs());
    if (leftMs <= 0) {
      const text = `the run has exceeded maxHoldMs (${maxHoldMs}) and lost the lock, so the schedule no longer waits for it; pass run.signal to slow work, or raise maxHoldMs`;
      throw new KeyvalError('KV_LOCK_LOST', text);
    }
    hasEnded = await withTimeout(ended, { timers, ms: Math.min(leftMs, CLOSE_CHECK_MS) });
  }
  return work;
}

/** @internal Reports a failed attempt, without waiting for `onError`. */
export function reportAttempt(
  job: Job,
  error: unknown,
  { scheduledAtMs, attempt }: Pick<ScheduleAttempt, 'scheduledAtMs' | 'attempt'>,
  isLastAttempt: boolean,
): void {
  const { core, subject, relativeName: key, options } = job;
  const { onError } = options;
  const run = { key, scheduledAt: instantAt(scheduledAtMs), attempt, isLastAttempt };
  const failure = `${subject} ${attempt === 0 ? 'did not run' : `failed in attempt ${attempt}`} for ${run.scheduledAt.toISOString()}`;
  reportFailure(core.warn, failure, error, onError && (() => onError(error, run)));
}
