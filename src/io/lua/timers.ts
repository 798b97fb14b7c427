/** The real timers of the Lua engine. */
import { type Context, createContext, Script } from 'node:vm';

const CALL_TASK: Script = new Script('task()');
let context: Context | undefined;

/**
 * Runs `task`, and terminates it after `ms`, even inside WebAssembly. A terminated task runs no `finally` blocks. Each
 * call starts a watchdog thread, which costs tens of microseconds.
 *
 * @returns the task's result, or undefined if the task was terminated.
 */
export function runWithTimeout<T>(ms: number, task: () => T): { readonly value: T } | undefined {
  context ??= createContext({});
  context.task = task;
  try {
    return { value: CALL_TASK.runInContext(context, { timeout: Math.max(1, Math.ceil(ms)), displayErrors: false }) };
  } catch (error) {
    if ((error as NodeJS.ErrnoException | undefined)?.code === 'ERR_SCRIPT_EXECUTION_TIMEOUT') return undefined;
    throw error;
  } finally {
    context.task = undefined;
  }
}

/** Calls `task` after `ms`, without keeping the process alive. */
export function runLater(ms: number, task: () => void): void {
  setTimeout(task, ms).unref();
}

/** Returns the CPU time that this thread has used. */
export function threadCpuMs(): number {
  const { user, system } = process.threadCpuUsage();
  return (user + system) / 1000;
}
