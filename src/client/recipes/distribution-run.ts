/** Calls the callback of `distribute` for one item, and deals with a callback that ignores its signal. */
import { onAbort } from '../../base/abort-listeners.ts';
import { KeyvalError } from '../../errors.ts';
import { withTimeout } from '../../waiting.ts';
import type { ClientCore } from '../client-core.ts';
import { fenceNamed } from '../input/fence.ts';
import { itemSuffix } from '../input/recipe-names.ts';
import type { Lock } from '../locks/lock.ts';
import { unwrapAbort } from './call-scope.ts';
import type { DistributeOptions, ItemCallback, Ownership } from './distribution-options.ts';

/** @internal The arguments of one call of `distribute`. */
export interface Setup<V, I> {
  readonly core: ClientCore<V>;
  readonly name: string;
  readonly relativeName: string;
  readonly subject: string;
  readonly options: DistributeOptions<I>;
  readonly body: ItemCallback<I>;
}

export function untilAborted(signal: AbortSignal): Promise<void> {
  return new Promise((resolve) => (signal.aborted ? resolve() : onAbort(signal, resolve)));
}

/**
 * @internal Runs the callback once, and resolves when it has ended and its signal has aborted.
 * @param onOverdue Is called if the callback has ignored its signal for one lease.
 * @throws the callback's error; KV_LOCK_LOST if it has exceeded `stopTimeoutMs`.
 */
export async function runItem<V, I>(
  { core, name, relativeName, options, body }: Setup<V, I>,
  item: I,
  lock: Lock<V>,
  stop: AbortSignal,
  onOverdue: (leaseMs: number) => void,
): Promise<void> {
  const { timers } = core.dispatcher.ports;
  const term = new AbortController();
  const { signal } = term;
  for (const source of [stop, lock.grant.signal]) onAbort(source, () => term.abort(source.reason));
  const ownership: Ownership = {
    ...fenceNamed(relativeName + itemSuffix(name, String(item)), lock.grant),
    signal,
    get held() {
      return lock.held;
    },
  };
  const abandoned = Promise.withResolvers<void>();
  const run = async (): Promise<void> => {
    using tracked = core.drain.enter([lock]);
    tracked.stopsItself = true;
    await Promise.race([tracked.run(() => body(item, ownership)), abandoned.promise]);
  };
  const running = run().catch((error) => {
    if (lock.held && !(signal.aborted && unwrapAbort(error, signal) === signal.reason)) throw error;
  });
  const ended = running.catch((error) => term.abort(error)).then(() => true);
  await untilAborted(signal);
  const { leaseMs = core.settings.leaseMs, stopTimeoutMs: ms = Infinity } = options;
  const overdue = ms > leaseMs ? timers.after(leaseMs, () => onOverdue(leaseMs)) : undefined;
  const hasEnded = await (ms === Infinity ? ended : withTimeout(ended, { timers, ms }));
  overdue?.cancel();
  if (hasEnded) return running;
  const reason = `the callback has ignored ownership.signal for stopTimeoutMs (${ms})`;
  lock.host.giveUp(lock.grant, reason);
  abandoned.resolve();
  const advice = 'pass that signal to all of its work, or raise stopTimeoutMs';
  throw new KeyvalError('KV_LOCK_LOST', `${reason} and has lost its item; ${advice}`);
}
