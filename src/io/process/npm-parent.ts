/**
 * npm ends on SIGTERM, and on SIGKILL, without what it has started: it tells the shell that it runs each command in, and
 * that passes nothing on. So a process that npm itself has started watches it. One that a shell has left in the background
 * belongs to nobody, and lives on.
 */
import { execFileSync } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { basename } from 'node:path';

/** Half of the two seconds in which the ports of `npm start` are to be free again is left to its nodes. */
const LOOK_MS = 250;

/** npm names its process after what it runs. */
const NPM = /^npm( |$)|\/np[mx](-cli\.js)?( |$)/;
const SHELL_WITH_SCRIPT = /^(?:\S*\/)?\w*sh -c (.*)$/s;
const QUOTED = /\\.|'[^']*'|"(?:\\.|[^"\\])*"/gs;
/** `&` that ends a command; not `&&`, `2>&1`, `&>file` or `|&`. */
const IN_BACKGROUND = /(?:^|[^&<>|])&(?![&>])/;

/** Adopts processes that have lost their parent. */
const INIT = 1;
/** The number of no parent. */
const GONE = 0;

/**
 * The processes between npm and this one, nearest first; the last one is npm. Empty: npm has not started this one. It may
 * have been ended since, while this process began: then there is one that is gone.
 */
export function npmParents(): readonly number[] {
  const { ppid, env, platform } = process;
  // npm tells this to all that it runs, and so spares all others the look.
  if (env.npm_config_user_agent === undefined || platform === 'win32') return [];
  const parent = processAt(ppid);
  if (parent === null) return [];
  if (NPM.test(parent.command)) return [ppid];
  if (ppid !== INIT) {
    const [, script] = SHELL_WITH_SCRIPT.exec(parent.command) ?? [];
    if (script === undefined || isInBackground(script)) return [];
    if (NPM.test(processAt(parent.parent)?.command ?? '')) return [ppid, parent.parent];
    if (parent.parent !== INIT) return [];
  }
  return isRunBy(env.npm_lifecycle_script ?? '') ? [GONE] : [];
}

function isInBackground(script: string): boolean {
  return IN_BACKGROUND.test(script.replace(QUOTED, ''));
}

/** Whether it is the script of npm that runs this command, and not something that the script has started. */
function isRunBy(script: string): boolean {
  return script.includes(basename(process.argv[1] ?? '', '.js')) && !isInBackground(script);
}

/** Calls `ended` once, when one of `parents`, as `npmParents` gives them, is gone. The function that it gives ends the watch. */
export function watchParents(parents: readonly number[], ended: () => void): () => void {
  const [nearest, ...others] = parents;
  if (nearest === undefined) return () => undefined;
  const look = (): void => {
    // An orphan gets another parent.
    if (process.ppid === nearest && others.every(isThere)) return;
    clearInterval(timer);
    ended();
  };
  const timer = setInterval(look, LOOK_MS).unref();
  look();
  return () => clearInterval(timer);
}

function isThere(pid: number): boolean {
  try {
    process.kill(pid, 0);
    return true;
  } catch (cause) {
    return (cause as NodeJS.ErrnoException).code !== 'ESRCH';
  }
}

interface ProcessFacts {
  readonly parent: number;
  readonly command: string;
}

/** Null: it is gone, or nobody may know. */
function processAt(pid: number): ProcessFacts | null {
  try {
    return process.platform === 'linux' ? fromProc(pid) : fromPs(pid);
  } catch {
    return null;
  }
}

function fromProc(pid: number): ProcessFacts {
  const stat = readFileSync(`/proc/${pid}/stat`, 'utf8');
  // The name in parentheses may hold anything; state and parent are the fields behind it.
  const [, parent] = stat.slice(stat.lastIndexOf(')') + 2).split(' ');
  return { parent: Number(parent), command: readFileSync(`/proc/${pid}/cmdline`, 'utf8').replaceAll('\0', ' ') };
}

function fromPs(pid: number): ProcessFacts {
  const text = execFileSync('ps', ['-o', 'ppid=,command=', '-p', `${pid}`], { encoding: 'utf8' }).trim();
  const [parent = ''] = text.split(' ');
  return { parent: Number(parent), command: text.slice(parent.length).trim() };
}
