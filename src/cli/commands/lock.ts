/**
 * `keyval lock KEY -- COMMAND…` runs a command while holding a lock. The command receives the fencing token and is
 * terminated if the lock is lost. `keyval` exits with the command's exit code.
 */

import { basename } from 'node:path';
import { MODE_NAMES } from '../../client/input/lock-options.ts';
import { DURATION_MS_MAX, requireName } from '../../client/input/recipe-names.ts';
import type { Lock } from '../../client/locks/lock.ts';
import { Permit } from '../../client/locks/permit.ts';
import { PeriodMarker } from '../../client/recipes/once-per.ts';
import { codes, ExitCode, KeyvalError, usage } from '../../errors.ts';
import { systemClock, systemTimers } from '../../io/process/clock.ts';
import { LEASE_MS_MAX, LEASE_MS_MIN, LOCK_DELAY_MS_MAX } from '../../protocol/limits.ts';
import { LABEL_BYTES_MAX, PERMITS_MAX } from '../../protocol/write.ts';
import { delay } from '../../waiting.ts';
import { Job } from '../lock/job.ts';
import { explainNesting, grantTag } from '../lock/nesting.ts';
import { flushNotes, noteInBackground } from '../lock/notes.ts';
import { type Catcher, catchSignals, FORWARDED, TERMINATING } from '../lock/signals.ts';
import { waitAcrossOutages } from '../lock/wait.ts';
import type { Command, Invocation } from '../shared/command.ts';
import { valueOption } from '../shared/command-line.ts';
import { openClient } from '../shared/connection.ts';
import { Failure, signalExitCode } from '../shared/failure.ts';
import { keyOf, keyOptions, quoted } from '../shared/key.ts';
import type { Values } from '../shared/values.ts';

const EXIT_CODE_MAX = 255;
/** The time that `Job.end` needs to kill a job. */
const JOB_END_MS = 1000;
/**
 * The shortest lease that is renewed without the renewal thread, which is expensive to start. The main thread only
 * waits for the job, so it renews in time. However, it needs about 2 s to replace a silent connection, and a shorter
 * lease survives that only through the thread's own connections.
 */
const MAIN_RENEWAL_LEASE_MS_MIN = 5000;
/** The pairs of options that cannot be combined, each with the reason. */
const CONFLICTS = [
  ['limit', 'mode', 'the permits of a semaphore have no mode'],
  ['once-per', 'limit', 'only one command may run in a period'],
  ['once-per', 'mode', 'it needs an exclusive lock'],
  ['once-per', 'base64-key', 'the name of the job must be text'],
] as const;

export const lock: Command = {
  name: 'lock',
  operands: ['KEY'],
  takesCommand: true,
  summary: 'run a command while holding a lock',
  details: [
    'The command receives the fencing token in KEYVAL_FENCE, and KEY as it was given in KEYVAL_LOCK_KEY. After --base64-key, a fenced write needs --base64-lock-key to decode it. The job is the command and every process that it starts.',
    `${joinWithAnd(FORWARDED)} are forwarded to the whole job. After a signal the lock is held until every process of the job has exited; --kill-after limits that time. While keyval waits for the lock, each of these signals except SIGWINCH ends the wait. If the command exits normally and there was no signal, the lock is released and background processes are left running.`,
    'If the lock is lost, the whole job is terminated within a second: first with SIGTERM, then with SIGKILL. If keyval itself is killed, a separate process terminates the job in the same way. keyval cannot end the job while keyval is stopped with SIGSTOP, and it cannot signal processes of another user, so the job may then overlap with the next holder. To be safe in those cases, pass KEYVAL_FENCE with every write (keyval put --fence).',
    'As with flock(1), the command keeps the controlling terminal and the inherited file descriptors. Unlike flock(1), it does not inherit ignored signals or the soft limit on open files, because Node.js resets both at startup. keyval usually recognizes nohup and keeps SIGHUP ignored; to be certain, write: keyval lock KEY -- nohup COMMAND. On a system without /bin/sh, nohup is not inherited, the job outlives a killed keyval, and a command that a real-time signal kills is reported as exit code 0. On Windows only the command itself is terminated.',
    "The exit code is the command's own, or 128 + n if signal n killed it. It is 127 if the command was not found and 126 if it is not executable. It is --conflict-exit-code if the lock was not acquired within --wait or was lost. Other failures exit with 1 (no node is reachable), 2 (invalid options) or 5 (too few replicas, or no reply in time).",
  ].join('\n\n'),
  options: {
    ...keyOptions,
    wait: valueOption(
      'maximum time to wait for the lock: milliseconds, or 10s, 5m; 0 tries once. Connecting is limited separately by --timeout. A wait for a busy lock continues across outages of the cluster, unless --timeout is set',
      'no limit',
    ),
    lease: valueOption(
      'time after which the cluster releases the lock if its holder stops responding: 100ms to 60s',
      '10s',
    ),
    mode: valueOption(`the lock mode: ${MODE_NAMES.join(', ')} (see docs/reference/locks.md)`, 'exclusive', MODE_NAMES),
    limit: valueOption(
      `let up to this many commands run at a time, from 1 to ${PERMITS_MAX}: KEY is a semaphore, and the command receives the number of its slot, counted from 0, in KEYVAL_SLOT`,
    ),
    'once-per': valueOption(
      'skip the command and exit with 0 if it has already succeeded on any host in the current period, such as 10m, 12h or 1d (the unit is required). Periods are counted from midnight UTC of 1 January 1970, and the command receives the number of its period in KEYVAL_PERIOD',
    ),
    label: valueOption(
      `description of the lock that \`keyval locks\` shows, up to ${LABEL_BYTES_MAX} bytes`,
      'the name of the command',
    ),
    'at-least': valueOption(
      'minimum time to hold the lock, even if the command exits earlier, so that a short job which cron starts on several hosts runs only once',
      '0',
    ),
    'max-hold': valueOption(
      'maximum time to hold the lock. The job then gets SIGTERM, and SIGKILL before one more lease has passed, and the lock counts as lost',
      'no limit',
    ),
    delay: valueOption(
      'extra time for which the lock stays unavailable after its holder is lost (lock-delay): up to 1h',
      '0',
    ),
    'kill-after': valueOption(
      'time that the job gets to exit after SIGINT, SIGTERM, SIGHUP or SIGQUIT before it is killed with SIGKILL: milliseconds, or 10s, 5m',
      'no limit',
    ),
    'conflict-exit-code': valueOption('exit code if the lock is busy or is lost', `${ExitCode.lock}`),
  },
  examples: [
    ['keyval lock nightly -- ./backup.sh', 'run only one backup at a time across all machines'],
    ['keyval lock nightly --wait 0 -- ./backup.sh', 'skip the backup if another one is running'],
    ['keyval lock nightly --wait 0 --at-least 30s -- ./report.sh', 'run a cron job on only one of several hosts'],
    ['keyval lock daily --once-per 24h -- ./report.sh', 'run the report unless it has succeeded today (UTC)'],
    [`keyval lock gpu --limit 4 -- sh -c './train --gpu "$KEYVAL_SLOT"'`, 'run at most four jobs at a time'],
    ['keyval lock report --mode read -- ./report.sh', 'share the lock with other readers, but not with writers'],
    [
      `keyval lock job -- sh -c 'keyval put job done --fence "$KEYVAL_FENCE"'`,
      'make a write fail if the lock has been lost',
    ],
  ],
  async run(invocation) {
    const conflictExitCode = invocation.values.integerInRange('conflict-exit-code', 0, EXIT_CODE_MAX) ?? ExitCode.lock;
    if (!invocation.command[0]) throw usage('missing COMMAND; usage: keyval lock KEY -- COMMAND…');
    const signals = catchSignals();
    try {
      return signals.exitWith(await holdAndRun(invocation, signals));
    } catch (error) {
      const interrupted = signals.interruption;
      const wasAborted = error instanceof KeyvalError && error.code === 'KV_ABORTED';
      if (interrupted !== null && wasAborted) return signals.exitWith(signalExitCode(interrupted));
      throw isConflict(error) ? new Failure(error, conflictExitCode) : error;
    } finally {
      await flushNotes();
    }
  },
};

/**
 * Acquires the lock, runs the command and returns its exit code. The client is closed on every path, which ends its
 * session and so releases the lock or cancels a pending lock request.
 */
async function holdAndRun(
  { operands: [operand = ''], command, values }: Invocation,
  signals: Catcher,
): Promise<number> {
  const leaseMs = values.durationMs('lease', LEASE_MS_MIN, LEASE_MS_MAX);
  const waitMs = values.durationMs('wait', 0) ?? Number.POSITIVE_INFINITY;
  const mode = values.oneOf('mode', MODE_NAMES);
  const limit = values.integerInRange('limit', 1, PERMITS_MAX);
  const periodMs = parsePeriodMs(values);
  const delayMs = values.durationMs('delay', 0, LOCK_DELAY_MS_MAX);
  const atLeastMs = values.durationMs('at-least', 0) ?? 0;
  const maxHoldMs = values.durationMs('max-hold', 1) ?? Number.POSITIVE_INFINITY;
  if (atLeastMs > maxHoldMs) throw usage(`--at-least (${atLeastMs} ms) must not exceed --max-hold (${maxHoldMs} ms)`);
  const killAfterMs = values.durationMs('kill-after', 0);
  const label = parseLabel(values) ?? defaultLabel(command);
  const key = keyOf(operand, values);
  rejectConflictingOptions(values);
  if (periodMs !== undefined) requireName('--once-per', operand);
  const startedUnixMs = systemClock.unixMs();
  await using client = await openClient(values, {
    signal: signals.stopWaiting,
    ...(leaseMs === undefined ? {} : { leaseMs }),
    // If keyval crashes, the job is still running, so the lock must stay held until its lease expires.
    releaseOnExit: false,
  });
  // The cluster may shorten the default lease, so the choice of the thread waits for the grant.
  client.dispatcher.session.mainRenewalLeaseMs = MAIN_RENEWAL_LEASE_MS_MIN;
  client.on('warning', ({ message }) => noteInBackground(message));
  const request = { signal: signals.stopWaiting };
  const options = { ...request, label, maxHoldMs, ...(delayMs === undefined ? {} : { delayMs }) };
  const marker = periodMs === undefined ? null : new PeriodMarker(client.text, operand, { periodMs }, startedUnixMs);
  if (await marker?.isDone(request)) return skip(operand);
  const acquire = (ms: number): Promise<Lock<Uint8Array> | Permit> =>
    limit === undefined
      ? client.lock(key, { ...options, waitMs: ms, fetch: false, ...(mode === undefined ? {} : { mode }) })
      : client.semaphore(key, limit).acquire({ ...options, waitMs: ms });
  const acquiring = values.isGiven('timeout')
    ? acquire(waitMs)
    : waitAcrossOutages(acquire, waitMs, signals.stopWaiting);
  const held = await explainNesting(client, key, acquiring);
  const heldFromMs = systemClock.monotonicMs();
  if (await marker?.isDone(request)) {
    await held.release();
    return skip(operand);
  }
  await marker?.start(held, request);
  if (signals.interruption !== null) return signalExitCode(signals.interruption);
  const variables = {
    KEYVAL_FENCE: `${held.token}`,
    KEYVAL_LOCK_KEY: operand,
    ...(held instanceof Permit && { KEYVAL_SLOT: `${held.slots[0]?.index}` }),
    ...(marker !== null && { KEYVAL_PERIOD: `${marker.period}` }),
  };
  const job = await Job.start(command, { variables, tag: grantTag(client, key, held.token), killAfterMs });
  const { exitCode, wasInterrupted } = await supervise(job, held, signals);
  // A job may exit early with 0 when it is asked to stop, so that run does not use up the period.
  if (exitCode === 0 && !wasInterrupted) await marker?.finish(held).catch(throwUnrecorded);
  await holdUntil(heldFromMs + atLeastMs, held.signal, signals);
  // If the lock was lost after the command exited, there is nothing to release and the run still counts as successful.
  if (held.held) await held.release();
  return exitCode;
}

/**
 * Forwards signals to the job, and ends it if the lock is lost. Returns its exit code, and whether a signal asked it to
 * exit.
 * @throws KeyvalError KV_LOCK_LOST if the lock was lost.
 */
async function supervise(
  job: Job,
  held: Pick<Permit, 'held' | 'signal' | 'assertHeld' | 'grant'>,
  signals: Catcher,
): Promise<{ exitCode: number; wasInterrupted: boolean }> {
  let wasInterrupted = false;
  signals.forwardTo({
    forward: (signal) => {
      wasInterrupted ||= TERMINATING.includes(signal);
      job.forward(signal);
    },
    suspend: () => job.suspend(),
    resume: () => {
      void held.held; // If the lease has expired meanwhile, this check ends the job before it continues.
      job.resume();
    },
  });
  const { grant } = held;
  const exited = new AbortController();
  const stop = async (): Promise<void> => {
    // After --max-hold, the job may clean up for as long as it can still be killed before the lock passes on.
    const cleanupMs = held.held ? grant.limitAtMs - systemClock.monotonicMs() - JOB_END_MS : 0;
    if (cleanupMs > 0) {
      job.forward('SIGTERM');
      await delay(systemTimers, cleanupMs, AbortSignal.any([grant.signal, exited.signal]));
    }
    if (!exited.signal.aborted) job.end();
  };
  if (held.signal.aborted) void stop();
  else grant.stopSignal.addEventListener('abort', stop, { once: true, signal: exited.signal });
  const exitCode = await job.ended;
  exited.abort();
  if (grant.exceededMs > 0)
    throw new KeyvalError('KV_LOCK_LOST', `the job was ended because it exceeded --max-hold (${grant.exceededMs} ms)`);
  held.assertHeld();
  return { exitCode, wasInterrupted };
}

function skip(operand: string): number {
  noteInBackground(`the command was skipped, because ${quoted(operand)} has already run successfully in this period`);
  return ExitCode.ok;
}

function throwUnrecorded(cause: KeyvalError): never {
  const text = `the command succeeded, but this may not have been recorded, so it can run again in this period: ${cause.message}`;
  throw new KeyvalError(cause.code, text, { cause });
}

function rejectConflictingOptions(values: Values): void {
  for (const [one, other, reason] of CONFLICTS)
    if (values.isGiven(one) && values.isGiven(other))
      throw usage(`--${one} cannot be combined with --${other}, because ${reason}`);
}

/**
 * Keeps holding the lock until `untilMs` after the command has exited, for `--at-least`. A signal or the loss of the
 * lock ends the wait early without an error.
 */
async function holdUntil(untilMs: number, lost: AbortSignal, signals: Catcher): Promise<void> {
  const leftMs = untilMs - systemClock.monotonicMs();
  if (leftMs <= 0) return;
  const interruption = new AbortController();
  signals.forwardTo({
    forward: (signal) => (signal === 'SIGWINCH' ? undefined : interruption.abort()),
    suspend: () => Promise.resolve(),
    resume: () => undefined,
  });
  await delay(systemTimers, leftMs, AbortSignal.any([lost, interruption.signal]));
}

/**
 * Returns the value of `--label`, or undefined if it was not passed.
 * @throws KeyvalError KV_USAGE if the label is too long.
 */
function parseLabel(values: Values): string | undefined {
  const label = values.text('label');
  const bytes = Buffer.byteLength(label ?? '');
  if (bytes <= LABEL_BYTES_MAX) return label;
  throw usage(`--label must be at most ${LABEL_BYTES_MAX} bytes long, got ${bytes}`);
}

/**
 * Returns the default lock label, which is the base name of the program. Returns an empty string if that name is too
 * long for a label.
 */
function defaultLabel([program = '']: readonly string[]): string {
  const name = basename(program);
  return Buffer.byteLength(name) <= LABEL_BYTES_MAX ? name : '';
}

/**
 * Returns true if the error means that the lock is busy or was lost. These errors exit with `--conflict-exit-code`, so
 * that scripts can distinguish them from the command's own exit codes and from an unreachable cluster.
 */
function isConflict(error: unknown): error is KeyvalError {
  return error instanceof KeyvalError && codes[error.code].exitCode === ExitCode.lock;
}

/** Joins words as in "a, b and c". */
function joinWithAnd(words: readonly string[]): string {
  return `${words.slice(0, -1).join(', ')} and ${words.at(-1)}`;
}

/** Parses `--once-per`. It requires a unit, because a period of 60 ms instead of 60 s would silently skip nothing. */
function parsePeriodMs(values: Values): number | undefined {
  const periodMs = values.durationMs('once-per', 1, DURATION_MS_MAX);
  const text = values.text('once-per') ?? '';
  if (/\d$/.test(text)) throw usage(`--once-per requires a unit (such as 60s, 10m, 12h or 1d), got '${text}'`);
  return periodMs;
}
