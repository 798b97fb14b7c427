/** Pauses a process with SIGSTOP, as a long garbage collection or a suspended machine would. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';

/**
 * Pauses process `pid` for `ms`. Resolves once it is paused; the result's `awake` promise resolves when it resumes. A
 * separate shell sends SIGSTOP and SIGCONT, so the process resumes even if the caller dies.
 */
export async function pauseProcess(pid: number, ms: number): Promise<{ readonly awake: Promise<void> }> {
  const script = 'kill -STOP "$1" && echo stopped; sleep "$2"; kill -CONT "$1"';
  const args = ['-c', script, 'sh', `${pid}`, `${ms / 1000}`];
  const pauser = spawn('sh', args, { stdio: ['ignore', 'pipe', 'ignore'], detached: true });
  const awake = once(pauser, 'exit').then(() => undefined);
  await Promise.race([once(pauser.stdout, 'data'), awake]);
  return { awake };
}
