/**
 * Detects that the npm process that started this process has exited. When npm is killed, its scripts keep running: npm
 * at most signals the intermediate shell, which does not forward the signal. A process started by npm therefore polls
 * its ancestors. A process that a script put in the background is exempt and keeps running.
 */
import { execFileSync } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { basename } from 'node:path';
import { attempt, processExists, STAT, statFieldsOf } from './proc-files.ts';

/**
 * The polling interval. It is short because the ports of `npm start` should be free within two seconds of npm exiting,
 * and the nodes need half of that to shut down.
 */
const POLL_MS = 250;

/** Matches the command line of npm or npx. npm changes its process title to the command that it runs. */
const NPM = /^npm( |$)|\/np[mx](-cli\.js)?( |$)/;
const SHELL_WITH_SCRIPT = /^(?:\S*\/)?\w*sh -c (.*)$/s;
const QUOTED = /\\.|'[^']*'|"(?:\\.|[^"\\])*"/gs;
/** Matches a shell `&` that runs a command in the background, but not `&&`, `2>&1`, `&>file` or `|&`. */
const IN_BACKGROUND = /(?:^|[^&<>|])&(?![&>])/;

/** The process ID of init, which adopts orphaned processes. */
const INIT = 1;
/** A placeholder process ID for a parent that has already exited. */
const GONE = 0;

/**
 * Returns the process IDs from this process's parent up to npm, nearest first, or an empty array if npm did not start
 * this process. Returns `[GONE]` if npm exited while this process was starting.
 */
export function npmParents(): readonly number[] {
  const { ppid, env, platform } = process;
  // npm sets this variable for everything it runs, so without it there is no need to inspect the parents.
  if (env.npm_config_user_agent === undefined || platform === 'win32') return [];
  const chain = npmChainFrom(ppid);
  if (chain.length > 0) return chain;
  const parent = processAt(ppid);
  if (parent === null) return [];
  const isOrphaned = ppid === INIT || (isForegroundShell(parent) && parent.parent === INIT);
  return isOrphaned && isRunBy(env.npm_lifecycle_script ?? '') ? [GONE] : [];
}

/** Returns the process IDs from `pid` up to the outermost npm, because one npm script may run another. */
function npmChainFrom(pid: number): readonly number[] {
  const summary = processAt(pid);
  if (summary === null) return [];
  // The command line of a shell can contain the path of npm.
  if (NPM.test(summary.command) && !SHELL_WITH_SCRIPT.test(summary.command))
    return [pid, ...npmChainFrom(summary.parent)];
  const isNpmScript = isForegroundShell(summary) && NPM.test(processAt(summary.parent)?.command ?? '');
  return isNpmScript ? [pid, ...npmChainFrom(summary.parent)] : [];
}

function isForegroundShell({ command }: ProcessSummary): boolean {
  const [, script] = SHELL_WITH_SCRIPT.exec(command) ?? [];
  return script !== undefined && !isInBackground(script);
}

function isInBackground(script: string): boolean {
  return IN_BACKGROUND.test(script.replace(QUOTED, ''));
}

/** Returns true if the npm script runs this program directly and in the foreground. */
function isRunBy(script: string): boolean {
  return script.includes(basename(process.argv[1] ?? '', '.js')) && !isInBackground(script);
}

/**
 * Calls `ended` once, when any of the processes returned by `npmParents` has exited. Returns a function that stops
 * watching.
 */
export function watchParents(parents: readonly number[], ended: () => void): () => void {
  const [nearest, ...others] = parents;
  if (nearest === undefined) return () => undefined;
  const poll = (): void => {
    // When the direct parent exits, this process is reparented and `ppid` changes.
    if (process.ppid === nearest && others.every(processExists)) return;
    clearInterval(timer);
    ended();
  };
  const timer = setInterval(poll, POLL_MS).unref();
  poll();
  return () => clearInterval(timer);
}

interface ProcessSummary {
  readonly parent: number;
  readonly command: string;
}

/** Returns the parent and command line of a process, or null if it has exited or cannot be inspected. */
function processAt(pid: number): ProcessSummary | null {
  return attempt(() => (process.platform === 'linux' ? fromProc(pid) : fromPs(pid)));
}

function fromProc(pid: number): ProcessSummary | null {
  const fields = statFieldsOf(pid);
  const command = readFileSync(`/proc/${pid}/cmdline`, 'utf8').replaceAll('\0', ' ');
  return fields && { parent: Number(fields[STAT.parent]), command };
}

function fromPs(pid: number): ProcessSummary {
  const text = execFileSync('ps', ['-o', 'ppid=,command=', '-p', `${pid}`], { encoding: 'utf8' }).trim();
  const [parent = ''] = text.split(' ');
  return { parent: Number(parent), command: text.slice(parent.length).trim() };
}
