/** Waits for a condition by polling it. Tools and tests use it wherever no event announces the change. */
import { setTimeout as delay } from 'node:timers/promises';

export interface PollOptions {
  /** How long to keep polling. The default is 30 s. */
  readonly timeoutMs?: number;
  /** The pause between two attempts. The default is 10 ms. */
  readonly intervalMs?: number;
}

/** Calls `read` until `isDone` accepts its result or the time is up, and returns the last result in both cases. */
export async function poll<T>(
  read: () => T | Promise<T>,
  isDone: (result: T) => boolean,
  { timeoutMs = 30_000, intervalMs = 10 }: PollOptions = {},
): Promise<T> {
  for (const deadlineMs = performance.now() + timeoutMs; ; await delay(intervalMs)) {
    const result = await read();
    if (isDone(result) || performance.now() > deadlineMs) return result;
  }
}

/**
 * Waits until `condition` returns true.
 *
 * @throws Error if the time is up. The message names the `goal`, or else shows the source of the condition.
 * @example
 * await until(() => existsSync(file), { goal: 'the job has started', timeoutMs: 5000 });
 */
export async function until(
  condition: () => boolean | Promise<boolean>,
  options: PollOptions & { readonly goal?: string } = {},
): Promise<void> {
  const startMs = performance.now();
  if (await poll(condition, Boolean, options)) return;
  const seconds = Math.round((performance.now() - startMs) / 1000);
  throw new Error(`timed out after ${seconds} s waiting until ${options.goal ?? condition}`);
}
