/**
 * Tests the Web Locks API (C29, C30). Clients request the same lock in shared or exclusive mode. They sometimes abort
 * the request, or take the lock from its holder with `steal: true`.
 */
import type { WebLock, WebLockOptions } from '../../../src/client/web-locks/types.ts';
import { KeyvalError } from '../../../src/errors.ts';
import type { PartitionState } from '../../../src/state/partition-state.ts';
import { pick, spread } from '../../../src/testing/cluster/swarm.ts';
import type { SideClient } from '../combined/side-client.ts';
import { abortAfter, PREFIX, Recipe } from './recipe.ts';

const SCOPE = `${PREFIX}{web}`;
const NAME = 'lock';
const KEY_BYTES = Buffer.from(`${SCOPE}/${NAME}`);
const POLL_MS = 250;

interface Request {
  readonly side: SideClient;
  /** The granted lock while the request's callback is running, and otherwise null. */
  lock: WebLock | null;
  /**
   * True if this request overlapped with another one with `steal: true`, and so may have lost the lock without knowing.
   */
  mayBeStolen: boolean;
  /** True once another request has received the lock with a newer token, in a conflicting mode. */
  isReplaced: boolean;
}

export class WebLocks extends Recipe {
  readonly name = 'Web Lock';
  readonly key: string = SCOPE;
  override readonly loops = 2;
  readonly #requests: Set<Request> = new Set();
  /**
   * The number of requests with `steal: true` that have not been granted. Failed requests stay counted, because they
   * may still take effect later.
   */
  #openSteals = 0;
  #isLocked = false;

  override onEntry({ locks }: PartitionState): void {
    this.#isLocked = locks.find(KEY_BYTES, 0, KEY_BYTES.length) >= 0;
  }

  override get remainder(): string | null {
    return this.#isLocked ? 'the Web Lock is still held' : null;
  }

  async step(side: SideClient): Promise<void> {
    const mode = pick(side.random, ['shared', 'exclusive'] as const);
    const options = pick<() => WebLockOptions>(side.random, [
      () => ({ mode }),
      () => ({ mode }),
      () => ({ mode, ifAvailable: true }),
      () => ({ mode, signal: abortAfter(side, spread(side.random, 1, 2000)) }),
      () => ({ steal: true }),
    ]);
    await this.#request(side, options());
  }

  probe(side: SideClient): Promise<unknown> {
    return this.#request(side, {});
  }

  async #request(side: SideClient, options: WebLockOptions): Promise<unknown> {
    const steals = Number(options.steal === true);
    this.#openSteals += steals;
    const request: Request = { side, lock: null, mayBeStolen: false, isReplaced: false };
    this.#requests.add(request);
    for (const other of this.#requests) other.mayBeStolen ||= this.#openSteals > (other === request ? steals : 0);
    let holding: Promise<void> | undefined;
    const done = side.client.lockManager(SCOPE).request(NAME, options, async (lock) => {
      this.#openSteals -= steals;
      if (lock !== null) holding = this.#hold(request, lock);
      await holding;
    });
    const result = await side.attempt('weblock', done.catch(throwAsKeyvalError));
    // Wait for the callback too: if the lock is lost, `request()` rejects while the callback is still running.
    await holding;
    this.#requests.delete(request);
    return result;
  }

  async #hold(request: Request, lock: WebLock): Promise<void> {
    const { side } = request;
    request.lock = lock;
    for (const other of this.#requests) {
      if (other === request || other.lock === null || (lock.mode === 'shared' && other.lock.mode === 'shared'))
        continue;
      if (other.lock.token < lock.token) this.#onConflict(other, request);
      else this.#onConflict(request, other);
    }
    await side.sleep(spread(side.random, 20, 1500));
    // A holder whose lock was taken over must see its signal abort. If it does not, this loop hangs and the run fails.
    while (request.isReplaced && !lock.signal.aborted) await side.sleep(POLL_MS);
    request.lock = null;
  }

  #onConflict(older: Request, newer: Request): void {
    const { name, process } = older.side;
    older.isReplaced = true;
    if (process.state !== 'running' || older.lock?.signal.aborted) return;
    if (!older.mayBeStolen)
      this.world.fail('C29: two holders', `${name} and ${newer.side.name} hold a Web Lock without a steal`);
  }
}

/** Rethrows an error as a KeyvalError. The Web Locks API reports an aborted wait or a lost lock as a DOMException. */
function throwAsKeyvalError(error: unknown): never {
  const isAbort = error instanceof DOMException && error.name === 'AbortError';
  throw isAbort ? new KeyvalError('KV_ABORTED', error.message) : error;
}
