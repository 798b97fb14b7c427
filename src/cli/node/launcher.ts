/**
 * Reports the outcome of a node's startup to the parent process (`npm start` or a test) over the IPC channel of
 * `child_process.fork`. The node sends `{type: 'ready', address}` once it serves requests, or `{type: 'failed', code,
 * message}` if it cannot start. With KEYVAL_EXIT_WITH_PARENT=1, the node stops when the channel closes for any reason.
 */
import type { KeyvalError } from '../../errors.ts';

export type LauncherMessage =
  | { readonly type: 'ready'; readonly address: string }
  | { readonly type: 'failed'; readonly code: string; readonly message: string };

let isReady = false;

/** Calls `gone` when the parent process disconnects. Does nothing unless KEYVAL_EXIT_WITH_PARENT=1 is set. */
export function onLauncherGone(gone: () => void): void {
  if (process.env.KEYVAL_EXIT_WITH_PARENT !== '1' || process.send === undefined) return;
  if (!process.connected) return gone();
  process.once('disconnect', gone);
}

/** The time that a node may need to hand over its partitions and store its last writes. */
const STOP_MS = 40_000;

/** Returns how to reconfigure a launcher that would not wait for a graceful stop, or null. */
export function earlyKillAdvice(env: NodeJS.ProcessEnv, npmParents: readonly number[]): string | null {
  // A signal ends the shell between npm and the node. npm then exits, and the end of process 1 kills all others.
  if (npmParents.includes(1, 1)) return "npm is process 1: write 'exec keyval-node' in its script";
  if (env.pm_id === undefined || Number(env.kill_timeout ?? env.PM2_KILL_TIMEOUT) >= STOP_MS) return null;
  return 'pass --kill-timeout 120000 to pm2 start';
}

export function reportReady(address: string): Promise<void> {
  isReady = true;
  return send({ type: 'ready', address });
}

/** Reports a startup failure to the parent process, unless the node has already reported that it is ready. */
export async function reportStartFailure({ code, message }: KeyvalError): Promise<void> {
  if (!isReady) await send({ type: 'failed', code, message });
}

/** Sends a message to the parent process. Resolves once it is sent, or immediately if there is no IPC channel. */
function send(message: LauncherMessage): Promise<void> {
  return new Promise((resolve) => {
    if (process.send === undefined || !process.connected) resolve();
    else process.send(message, undefined, undefined, () => resolve());
  });
}
