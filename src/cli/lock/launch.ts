/**
 * Starts the command of `keyval lock` so that it inherits what it would inherit without keyval.
 *
 * The command runs as the child of a small shell script, the supervisor, which does three things that Node.js cannot:
 *
 * - It reports a real-time signal as 128 + n. Node.js reports a process that such a signal killed as exit code 0.
 * - It keeps SIGHUP ignored under `nohup`. Node.js resets all signals for a child process.
 * - It restores environment variables that are not valid UTF-8.
 *
 * The command is started directly where there is no /bin/sh, as in some container images and on Windows, and where
 * processes cannot be listed, because signals could then only be sent to the supervisor.
 *
 * Unlike under flock(1), the command inherits no other ignored signal; `sh -c 'trap "" INT; exec command'` ignores one.
 * It also inherits the soft limit on open files that Node.js has raised to the hard limit.
 */
import { isUtf8 } from 'node:buffer';
import { type ChildProcess, type IOType, spawn } from 'node:child_process';
import { constants } from 'node:os';
import { KeyvalError } from '../../errors.ts';
import { commandErrorCode } from '../../io/process/command-search.ts';
import { inheritedDescriptors } from '../../io/process/inherited-descriptors.ts';
import { environmentOf, findProcess } from '../../io/process/process-table.ts';
import { Failure } from '../shared/failure.ts';
import { ignoresHangUp } from '../shared/parent-process.ts';

export const SHELL = '/bin/sh';

/** The exit codes that shells use for a command that is not found or not executable. */
const NOT_FOUND = 127;
const NOT_EXECUTABLE = 126;

/** A POSIX shell can only redirect descriptors up to 9. */
const SHELL_DESCRIPTORS = [9, 8, 7, 6, 5, 4, 3];
const RESET_BY_SHELLS = ['IFS', 'OPTIND', 'PPID'];
/** The supervisor keeps the default action of these signals, so that job control works. */
const JOB_CONTROL = ['SIGKILL', 'SIGSTOP', 'SIGTSTP', 'SIGTTIN', 'SIGTTOU', 'SIGCONT', 'SIGCHLD'] as const;
export const SIGNAL_MAX: number = process.platform === 'linux' ? 64 : 31;

export interface Launched {
  readonly child: ChildProcess;
  /** The index in `child.stdio` of the marker socket, which the command and its descendants inherit. */
  readonly markerFd: number;
  /** True if a byte arrives on the marker socket as soon as signals reach the command instead of the supervisor. */
  readonly announcesStart: boolean;
}

/**
 * Spawns `command` with `variables` added to the environment, in a new session if `detached` is true.
 * @throws Failure with exit code 127 or 126 if the command is not found or not executable
 */
export function launch(command: readonly string[], variables: NodeJS.ProcessEnv, detached: boolean): Launched {
  const inherited = new Set(inheritedDescriptors());
  const highest = [...inherited].reduce((a, b) => Math.max(a, b), 9);
  const [markerFd = highest + 1, spareFd] = SHELL_DESCRIPTORS.filter((fd) => !inherited.has(fd));
  const stdio = Array.from({ length: Math.max(highest, markerFd) + 1 }, (_, fd): IOType | number => {
    if (fd <= 2 || inherited.has(fd)) return fd;
    return fd === markerFd ? 'pipe' : 'ignore';
  });
  const [file = '', ...args] = command;
  const env = { ...process.env, ...variables };
  if (commandErrorCode(SHELL) !== null || findProcess(process.pid) === null)
    return { child: spawn(file, args, { stdio, detached, env }), markerFd, announcesStart: false };

  // The shell would report this too, but not in keyval's format.
  const code = commandErrorCode(file);
  if (code !== null) throw cannotRun(file, { code });
  const run = `${restoreEnvironment(env, file)} exec "$@"`;
  // Discard the wrapper shell's own standard error, because a shell prints "Terminated" when its child is killed.
  const script =
    spareFd === undefined
      ? `${traps()}; (${run}); exit`
      : `exec ${spareFd}>&2 2>/dev/null; ${traps()}; (exec 2>&${spareFd} ${spareFd}>&-; echo >&${markerFd}; ${run}); exit`;
  const child = spawn(SHELL, ['-c', script, 'keyval', ...command], { stdio, detached, env });
  return { child, markerFd, announcesStart: spareFd !== undefined };
}

/**
 * Returns the `trap` commands that let the supervisor shell survive signals and outlive the command. The command is
 * unaffected, because caught signals are reset to their defaults in a child.
 */
function traps(): string {
  const untouched: readonly number[] = JOB_CONTROL.map((name) => constants.signals[name]);
  // The C library reserves 32 and 33 for its threads.
  const caught = Array.from({ length: SIGNAL_MAX }, (_, index) => index + 1).filter(
    (signal) => !untouched.includes(signal) && signal !== 32 && signal !== 33,
  );
  return `trap : ${caught.join(' ')}${ignoresHangUp() ? "; trap '' HUP" : ''}`;
}

/**
 * Moves the variables that would not reach the command unchanged into escaped carrier variables in `env`, and returns
 * the shell code that puts them back. Node.js alters invalid UTF-8, and some shells drop names such as `app.mode`.
 */
function restoreEnvironment(env: NodeJS.ProcessEnv, file: string): string {
  const entries = environmentOf(process.pid)
    .map((entry) => Buffer.from(entry, 'latin1'))
    .filter((entry) => !isUtf8(entry) && isUnchanged(entry.toString(), env));
  for (const entry of entries) delete env[nameOf(entry.toString())];
  for (const [name, value] of Object.entries(env)) {
    if (/^[A-Za-z_]\w*$/.test(name) && !RESET_BY_SHELLS.includes(name)) continue;
    entries.push(Buffer.from(`${name}=${value}`));
    delete env[name];
  }
  if (entries.length === 0) return '';
  // env(1) would take a command with `=` in its name for another variable.
  const steps = file.includes('=') ? ['set -- nice -n 0 "$@"'] : [];
  for (const [index, entry] of entries.entries()) {
    const carrier = `KEYVAL_LOCK_ENV_${index}`;
    env[carrier] = entry.toString('latin1').replace(/[\\\x80-\xff]/g, (byte) => `\\0${byte.charCodeAt(0).toString(8)}`);
    // The x protects trailing newlines from the command substitution.
    steps.push(`${carrier}=$(printf %bx "$${carrier}")`, `set -- "\${${carrier}%x}" "$@"`, `unset ${carrier}`);
  }
  return `${steps.join('; ')}; set -- /usr/bin/env -- "$@";`;
}

/**
 * Returns true if keyval has not overridden this environment entry. That includes a variable whose name is invalid
 * UTF-8, which Node.js does not list.
 */
function isUnchanged(entry: string, env: NodeJS.ProcessEnv): boolean {
  const name = nameOf(entry);
  return env[name] === process.env[name];
}

function nameOf(entry: string): string {
  return entry.split('=', 1)[0] ?? '';
}

const reasons: Readonly<Record<string, string>> = { ENOENT: 'command not found', EACCES: 'it is not executable' };

/** Returns the failure for a command that could not be started. `cause` is a system error. */
export function cannotRun(file: string, cause: unknown): Failure {
  const code = (cause as NodeJS.ErrnoException).code;
  const why = reasons[code ?? ''] ?? (cause instanceof Error ? cause.message : String(cause));
  const error = new KeyvalError('KV_USAGE', `cannot run '${file}': ${why}`, { cause });
  return new Failure(error, code === 'ENOENT' ? NOT_FOUND : NOT_EXECUTABLE);
}
