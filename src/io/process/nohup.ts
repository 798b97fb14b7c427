/**
 * Guesses whether this process should survive a hang-up (SIGHUP), as under `nohup`. Node.js resets ignored signals at
 * startup, so only indirect evidence is left: the shell's record of the command that it ran (`_`), the standard input
 * and output that `nohup` sets up in a terminal, and a parent that ignores the signal itself.
 */
import { linkOf, textOf } from './proc-files.ts';

const HANGUP_BIT = 1n;
/** Matches the fdinfo of a descriptor opened with O_WRONLY, which is the last octal digit of the flags. */
const WRITE_ONLY = /^flags:\s*\d*1$/m;
const NOHUP_COMMAND = /(?:^|\/)nohup$/;

/**
 * Returns true if this process appears to run under `nohup`. `parents` lists the npm processes that started it, nearest
 * first, because `nohup` may have been applied to one of them.
 */
export function outlivesHangUp(parents: readonly number[]): boolean {
  if (NOHUP_COMMAND.test(process.env._ ?? '') || isInputUnreadable()) return true;
  if (linkOf('/proc/self/fd/1')?.endsWith('/nohup.out')) return true;
  const above = [process.ppid, ...parents];
  return above.some(isIgnoringHangUp) || parents.some(isNohupCommand);
}

/** Returns true if standard input is /dev/null opened for writing only, which is how `nohup` replaces a terminal. */
function isInputUnreadable(): boolean {
  return linkOf('/proc/self/fd/0') === '/dev/null' && WRITE_ONLY.test(textOf('/proc/self/fdinfo/0'));
}

function isIgnoringHangUp(pid: number): boolean {
  const [, ignored = '0'] = /^SigIgn:\s*([\da-f]+)$/m.exec(textOf(`/proc/${pid}/status`)) ?? [];
  return (BigInt(`0x${ignored}`) & HANGUP_BIT) !== 0n;
}

function isNohupCommand(pid: number): boolean {
  const command = textOf(`/proc/${pid}/environ`)
    .split('\0')
    .find((variable) => variable.startsWith('_='));
  return NOHUP_COMMAND.test(command ?? '');
}
