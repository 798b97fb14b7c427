/**
 * Reports the outcome of a node's startup to the parent process (`npm start` or a test) over the IPC channel of
 * `child_process.fork`. The node sends `{type: 'ready', address}` once it serves requests, or `{type: 'failed', code,
 * message}` if it cannot start. With KEYVAL_EXIT_WITH_PARENT=1, the node stops when the channel closes for any reason.
 */
import type { KeyvalError } from '../../errors.ts';

export type LauncherMessage =
  | { readonly type: 'ready'; readonly address: string }
  | { readonly type: 'failed'; readonly code: string; readonly message: string };

export class Launcher {
  readonly #process: NodeJS.Process;
  #isReady = false;

  constructor(process: NodeJS.Process) {
    this.#process = process;
  }

  /** Calls `gone` when the parent process disconnects. Does nothing unless KEYVAL_EXIT_WITH_PARENT=1 is set. */
  onGone(gone: () => void): void {
    const { env, send, connected } = this.#process;
    if (env.KEYVAL_EXIT_WITH_PARENT !== '1' || send === undefined) return;
    if (!connected) return gone();
    this.#process.once('disconnect', gone);
  }

  ready(address: string): Promise<void> {
    this.#isReady = true;
    return this.#send({ type: 'ready', address });
  }

  /**
   * Reports a startup failure to the parent process. Does nothing if the node has already reported that it is ready.
   */
  async failed({ code, message }: KeyvalError): Promise<void> {
    if (!this.#isReady) await this.#send({ type: 'failed', code, message });
  }

  /** Sends a message to the parent process. Resolves once it is sent, or immediately if there is no IPC channel. */
  #send(message: LauncherMessage): Promise<void> {
    const { connected } = this.#process;
    return new Promise((resolve) => {
      if (this.#process.send === undefined || !connected) resolve();
      else this.#process.send(message, undefined, undefined, () => resolve());
    });
  }
}
