/** Runs `npm start` as a child process for tests, and captures its output and exit code. */
import { type ChildProcess, execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';

export class NpmStart {
  /** The standard output and standard error so far. */
  output = '';
  /** Resolves when npm has ended and its output is complete. */
  readonly exit: Promise<number | NodeJS.Signals>;
  readonly #child: ChildProcess;

  /** Runs `npm start -- ARGS` in the checkout at `root`. */
  constructor(root: string, args: readonly string[]) {
    this.#child = spawn('npm', ['start', '--', ...args], { cwd: root, stdio: ['ignore', 'pipe', 'pipe'] });
    const collect = (chunk: Buffer): void => {
      this.output += chunk;
      this.#child.emit('output');
    };
    this.#child.stdout?.on('data', collect);
    this.#child.stderr?.on('data', collect);
    this.exit = once(this.#child, 'close').then(([code, signal]) => code ?? signal);
  }

  /** Sends `signal` to the npm process, unless it has already exited. */
  kill(signal: NodeJS.Signals): void {
    this.#child.kill(signal);
  }

  /** The process ID of tools/start.ts, the script that npm runs to launch the nodes. */
  get launcher(): number {
    return Number(execFileSync('pgrep', ['-P', `${this.#child.pid}`], { encoding: 'utf8' }));
  }

  /** Returns the process ID of the node with this address, as printed by `npm start`. */
  nodePid(address: string): number {
    const line = this.output.split('\n').find((text) => text.trim().startsWith(`${address} `));
    return Number(/process (\d+)/.exec(line ?? '')?.[1]);
  }

  /** Resolves when `npm start` reports that the cluster is ready, and rejects if npm exits first. */
  served(): Promise<void> {
    return this.printed('Ctrl-C');
  }

  /** Resolves when the output contains `text`, and rejects if npm exits first. */
  async printed(text: string): Promise<void> {
    const ended = this.exit.then((code) => Promise.reject(new Error(`ended with ${code}:\n${this.output}`)));
    while (!this.output.includes(text)) await Promise.race([once(this.#child, 'output'), ended]);
    ended.catch(() => {});
  }
}
