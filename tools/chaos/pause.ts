/** Pauses a process with SIGSTOP, as a long garbage collection or a suspended machine would. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';

/**
 * Resolves when the process has stopped, with a promise that resolves when it runs again. A separate shell sends both
 * signals, so the process resumes even if this one dies.
 */
export async function pauseProcess(pid: number, ms: number): Promise<{ readonly awake: Promise<void> }> {
  const script = 'kill -STOP "$1" && echo stopped; sleep "$2"; kill -CONT "$1"';
  const args = ['-c', script, 'sh', `${pid}`, `${ms / 1000}`];
  const pauser = spawn('sh', args, { stdio: ['ignore', 'pipe', 'ignore'], detached: true });
  const awake = once(pauser, 'exit').then(() => undefined);
  await Promise.race([once(pauser.stdout, 'data'), awake]);
  return { awake };
}
