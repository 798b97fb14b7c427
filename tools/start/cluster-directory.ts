/**
 * Manages the data directory that `npm start` reuses between runs. A cluster remembers its members, so each combination
 * of port and node count has its own directory. `PORT/3-nodes/` holds a state directory and a SQLite file per node, and
 * `PORT/` holds the logs of the last run.
 */
import { existsSync, mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { type KernelLockOutcome, takeKernelLock } from '../../src/io/fs/kernel-lock.ts';
import { usage } from '../options.ts';
import { defaultMaxLeaseSeconds, type StartOptions } from './options.ts';

export class ClusterDirectory implements Disposable {
  readonly path: string;
  readonly logFolder: string;
  /** Whether the cluster has run before. */
  readonly isRestart: boolean;
  readonly maxLeaseSeconds: number;
  readonly #lock: KernelLockOutcome;

  /**
   * Opens and locks the directory. Returns null while another `npm start` uses it, for example during its shutdown.
   * @throws KeyvalError KV_USAGE if it is unusable
   */
  static open(root: string, options: StartOptions): ClusterDirectory | null {
    const ofPort = resolve(root, options.data, `${options.port}`);
    let lock: KernelLockOutcome;
    try {
      mkdirSync(ofPort, { recursive: true });
      lock = takeKernelLock(join(ofPort, 'lock'), join(ofPort, `lock-${process.pid}`));
    } catch (cause) {
      throw usage(`--data must be a writable directory: ${(cause as Error).message}`);
    }
    if (lock.kind === 'held') return null;
    try {
      return new ClusterDirectory(ofPort, options, lock);
    } catch (error) {
      release(lock);
      throw error;
    }
  }

  private constructor(ofPort: string, { nodes, empty, maxLease }: StartOptions, lock: KernelLockOutcome) {
    this.#lock = lock;
    this.logFolder = ofPort;
    this.path = join(ofPort, nodes === 1 ? '1-node' : `${nodes}-nodes`);
    if (empty) rmSync(this.path, { recursive: true, force: true });
    const leaseFile = join(this.path, 'max-lease');
    this.isRestart = existsSync(leaseFile);
    if (!this.isRestart) {
      mkdirSync(this.path, { recursive: true });
      writeFileSync(leaseFile, `${maxLease ?? defaultMaxLeaseSeconds}\n`, { flush: true });
    }
    this.maxLeaseSeconds = Number(readFileSync(leaseFile, 'utf8'));
    const remedy = '--empty deletes all keys and creates a new cluster';
    if (!(this.maxLeaseSeconds >= 1)) throw usage(`the cluster's file ${leaseFile} is damaged; ${remedy}`);
    if (maxLease !== null && maxLease !== this.maxLeaseSeconds) {
      throw usage(
        `the cluster in ${this.path} was created with --max-lease ${this.maxLeaseSeconds}s and cannot change to ${maxLease}s; ${remedy}`,
      );
    }
  }

  [Symbol.dispose](): void {
    release(this.#lock);
  }
}

function release(outcome: KernelLockOutcome): void {
  if (outcome.kind === 'taken') outcome.lock.close();
}
