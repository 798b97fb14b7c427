/**
 * Stores the node's persistent state: its ID, its cluster ID, its bootstrap promise and its Raft state. The state is in
 * the state directory, or in memory if the node has none. Only one write runs at a time.
 */
import { assert } from '../../base/assert.ts';
import type { Clock, Disk, DiskStep, Random } from '../../base/ports.ts';
import { KeyvalError, withReason } from '../../errors.ts';
import { haveSameOrigin } from '../../protocol/cluster-id.ts';
import { DurableLog } from '../../raft/durable-log.ts';
import { type Identity, identityStep, readIdentity } from '../../raft/identity.ts';
import { type DurableState, NO_NODE, type RaftStorage, type Snapshot } from '../../raft/messages.ts';
import type { ControlPorts } from './host.ts';

/**
 * The file that marks the directory as a clone (H37). Its one line holds the node ID, the original's address and, if the
 * node was a member before the original, `REPLACED`.
 */
const CLONE_FILE = 'clone';
const REPLACED = 'replaced';
const NOTHING: Uint8Array = new Uint8Array(0);
/**
 * The Raft storage of a node without a state directory. It persists nothing, which is safe because the node gets a new
 * ID when it restarts.
 */
const NO_STORAGE: RaftStorage = { persist: (_ready, done) => done(null) };

export interface Opened {
  readonly storage: RaftStorage;
  readonly state: DurableState;
  /**
   * The size of an incomplete last record that was discarded after a crash. That record had never been acknowledged.
   */
  readonly tornBytes: number;
}

export class StateKeeper {
  readonly #disk: WatchedDisk | null;
  readonly #failed: (error: KeyvalError) => void;
  #identity: Identity;
  /**
   * The cluster ID according to the cluster map, or '' until it is known. After a forced recovery it differs from the
   * ID in the identity file.
   */
  #recovered = '';
  /** True until the node ID has been written to the state directory. */
  #isFresh = false;

  /**
   * @throws KeyvalError if the directory is damaged, was written by a newer version, is marked as a clone, or is not a
   *   keyval state directory.
   */
  constructor(disk: Disk | null, { clock, random }: ControlPorts, failed: (error: KeyvalError) => void) {
    this.#disk = disk === null ? null : new WatchedDisk(disk, clock);
    this.#failed = failed;
    const known = this.#disk === null ? null : readIdentity(this.#disk);
    this.#isFresh = known === null;
    this.#identity = known ?? { node: randomNodeId(random), cluster: '', promise: NOTHING };
    const [node, original = '', cause] = new TextDecoder().decode(this.#disk?.read(CLONE_FILE) ?? NOTHING).split(/\s/);
    if (node === `${this.nodeId}`) throw cloneError(this.path, original, cause === REPLACED);
  }

  /** Marks the directory as a clone of the node at `original`, and passes the error that every start now throws. */
  markAsClone(original: string, wasReplaced: boolean, done: (error: KeyvalError) => void): void {
    if (this.#disk === null) return done(new KeyvalError('KV_STATE', replacementText(original)));
    const bytes = new TextEncoder().encode(`${this.nodeId} ${original}${wasReplaced ? ` ${REPLACED}` : ''}\n`);
    this.#disk.write([{ kind: 'create', name: CLONE_FILE, bytes }], (error) =>
      error === null ? done(cloneError(this.path, original, wasReplaced)) : this.#fail(error),
    );
  }

  get nodeId(): number {
    return this.#identity.node;
  }

  /** The ID of this node's cluster, or '' if it has none yet. */
  get clusterId(): string {
    return this.#recovered === '' ? this.#identity.cluster : this.#recovered;
  }

  /**
   * Sets the cluster ID from the cluster map, which includes the suffix of any forced recovery (forced-recovery.ts).
   */
  belongsTo(clusterId: string): void {
    assert(
      haveSameOrigin(clusterId, this.#identity.cluster),
      'control: the cluster map belongs to a different cluster than the state directory',
    );
    this.#recovered = clusterId;
  }

  /** The encoded bootstrap promise or vote. Empty if the node has made none. */
  get promise(): Uint8Array {
    return this.#identity.promise;
  }

  get isVolatile(): boolean {
    return this.#disk === null;
  }

  get path(): string {
    return this.#disk?.path ?? '';
  }

  get isBusy(): boolean {
    return this.#disk?.isWriting ?? false;
  }

  get syncWaitMs(): number {
    return this.#disk?.waitMs ?? 0;
  }

  /** Writes the node ID to a new state directory. Calls `done` immediately if the ID is already stored. */
  start(done: () => void): void {
    if (!this.#isFresh) return done();
    this.#persist(this.#identity, done);
  }

  savePromise(promise: Uint8Array, done: () => void): void {
    assert(this.clusterId === '', 'control: a cluster member cannot make a bootstrap promise');
    this.#persist({ ...this.#identity, promise }, done);
  }

  #persist(identity: Identity, done: () => void): void {
    this.#isFresh = false;
    const onStored = (): void => {
      this.#identity = identity;
      done();
    };
    if (this.#disk === null) return onStored();
    this.#disk.write([identityStep(identity)], (error) => (error === null ? onStored() : this.#fail(error)));
  }

  /** Permanently records that this node belongs to the cluster, and creates its Raft log starting at `snapshot`. */
  found(clusterId: string, snapshot: Snapshot, done: (opened: Opened) => void): void {
    assert(this.clusterId === '', 'control: the state directory already belongs to a cluster');
    const identity = { node: this.nodeId, cluster: clusterId, promise: NOTHING };
    const disk = this.#disk;
    if (disk === null) {
      this.#identity = identity;
      const hardState = { term: snapshot.term, vote: NO_NODE, commit: snapshot.index };
      return done({ storage: NO_STORAGE, state: { hardState, snapshot, entries: [] }, tornBytes: 0 });
    }
    this.#isFresh = false;
    DurableLog.create(disk, identity, snapshot, (error) => {
      if (error !== null) return this.#fail(error);
      this.#identity = identity;
      done(this.open());
    });
  }

  /**
   * Opens the Raft log in the state directory.
   * @throws KeyvalError if the log is damaged or was written by a newer version.
   */
  open(): Opened {
    assert(
      this.#disk !== null && this.clusterId !== '',
      'control: opening the Raft log requires a state directory and a cluster',
    );
    const { log, state, tornBytes } = DurableLog.open(this.#disk, this.#identity);
    return { storage: log, state, tornBytes };
  }

  #fail(error: Error): void {
    this.#failed(stateError(error, this.path));
  }

  stop(): Promise<void> {
    return this.#disk?.stop() ?? Promise.resolve();
  }
}

/** Converts a disk error into a KV_STATE error with advice for the operator. A KeyvalError is returned unchanged. */
export function stateError(error: Error, path: string): KeyvalError {
  if (error instanceof KeyvalError) return error;
  const text = `the state directory ${path} could not be written: ${error.message}`;
  const fix = 'check that the disk is healthy and has free space, then restart the node';
  return new KeyvalError('KV_STATE', `${text}; ${fix}`, { cause: error });
}

/** `successor` is '' if only the shared store has shown the replacement. */
function replacementText(successor: string): string {
  const where = successor === '' ? 'with the same store' : `at ${successor}`;
  return `this node was replaced: another process ${where} took over while this one was frozen or cut off; disable its service on this machine`;
}

function cloneError(path: string, original: string, wasReplaced: boolean): KeyvalError {
  const problem = wasReplaced
    ? `${replacementText(original)}, because the state directory ${path} is outdated`
    : `the state directory ${path} is a clone: its identity was serving at ${original} while this node started`;
  const asNew =
    'to use this machine as a new node, move that directory and any other SQLite store aside; a separate cluster also needs a PostgreSQL database of its own';
  const asOriginal = `to let it take over, stop the ${wasReplaced ? 'replacement' : 'original'} permanently, delete ${path}/${CLONE_FILE} and start this node again`;
  return withReason(new KeyvalError('KV_STATE', `${problem}; ${asNew}; ${asOriginal}`), { kind: 'clone' });
}

/** Returns a random, non-zero 48-bit node ID. */
function randomNodeId(random: Random): number {
  const bytes = new Uint8Array(6);
  do random.fill(bytes);
  while (bytes.every((byte) => byte === 0));
  return bytes.reduce((id, byte) => id * 256 + byte, 0);
}

/**
 * Wraps a disk to ensure that only one write runs at a time, and to suppress write callbacks once the node has stopped.
 */
class WatchedDisk implements Disk {
  isWriting = false;
  readonly #disk: Disk;
  readonly #clock: Clock;
  #startedMs = 0;
  #isStopped = false;
  #idle: (() => void) | null = null;

  constructor(disk: Disk, clock: Clock) {
    this.#disk = disk;
    this.#clock = clock;
  }

  get waitMs(): number {
    return this.isWriting ? this.#clock.monotonicMs() - this.#startedMs : 0;
  }

  get path(): string {
    return this.#disk.path;
  }

  list(): readonly string[] {
    return this.#disk.list();
  }

  read(name: string): Uint8Array | null {
    return this.#disk.read(name);
  }

  sync(names: readonly string[]): void {
    this.#disk.sync(names);
  }

  write(steps: readonly DiskStep[], done: (error: Error | null) => void): void {
    if (this.#isStopped) return;
    assert(!this.isWriting, 'control: a disk write is already in progress');
    this.isWriting = true;
    this.#startedMs = this.#clock.monotonicMs();
    this.#disk.write(steps, (error) => {
      this.isWriting = false;
      if (this.#isStopped) this.#idle?.();
      else done(error);
    });
  }

  /** Ignores all further writes. Resolves when no write is in progress. */
  stop(): Promise<void> {
    this.#isStopped = true;
    this.#disk.stopWaiting?.();
    if (!this.isWriting) return Promise.resolve();
    return new Promise((resolve) => {
      this.#idle = resolve;
    });
  }
}
