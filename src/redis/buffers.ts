/**
 * Bounds the memory of the commands and replies of all Redis connections (H9). Above a soft limit, each connection is
 * slowed down to a small share, and commands that need more take turns. Above a hard limit, connections are closed.
 */
import type { NodeContext } from '../node/context.ts';
import type { Connection } from './connection.ts';
import { TooLargeError } from './reply.ts';

/** The range of the hard limit. However little the process has left, the largest value fits. */
const HARD_BYTES = { min: 160 * 1024 * 1024, max: 256 * 1024 * 1024 } as const;
/** The part of the soft limit that the busy connections divide among themselves once it is exceeded. */
const SHARED_PART = 1 / 4;
const SHARE_BYTES_MIN: number = 64 * 1024;
/** How many calls of `rotate` a turn may last while it makes progress or the process is near its memory limit. */
const TURN_CHECKS_MAX = 12;
/** The weight of a call of `rotate` while the connection waits for the cluster instead of its client. */
const RUNNING_WEIGHT = 1 / 4;

export class Buffers {
  readonly #context: Pick<NodeContext, 'memory' | 'log'>;
  readonly #connections: ReadonlySet<Connection>;
  readonly #softBytes: number;
  /** The connections whose current command needs more than their share. Only the first one continues. */
  readonly #oversized: Set<Connection> = new Set();
  #bytes = 0;
  #expectedBytes = 0;
  #busyCount = 0;
  #turnChecks = 0;
  /** The memory of the connection that had the turn at the last call of `rotate`. */
  #turnBytes = 0;

  constructor(context: Pick<NodeContext, 'memory' | 'log'>, connections: ReadonlySet<Connection>) {
    this.#context = context;
    this.#connections = connections;
    this.#softBytes = Math.min(HARD_BYTES.max / 2, context.memory.limits.buffers);
  }

  /** The memory at which a connection starts no further command. It is infinite while memory is plentiful. */
  get shareBytes(): number {
    const sharedBytes = this.#softBytes * SHARED_PART;
    // Queued replies survive collections, so the heap grows by a multiple of their size.
    const isScarce = this.#bytes >= sharedBytes && Number.isFinite(this.#context.memory.bufferBytesMax);
    if (!isScarce && this.#bytes + this.#expectedBytes < this.#softBytes) return Number.POSITIVE_INFINITY;
    return Math.max(SHARE_BYTES_MIN, sharedBytes / this.#busyCount);
  }

  /** Returns whether a command that needs `bytes` may continue. If not, its connection is resumed later. */
  mayContinue(connection: Connection, bytes: number): boolean {
    if (bytes < Math.min(this.shareBytes, this.#softBytes / 2) || connection.isClosed) return true;
    return this.#oversized.add(connection).values().next().value === connection;
  }

  /** Ends the current turn. Call it periodically, so that a stalled client cannot block the others. */
  rotate(): void {
    const waiting = [...this.#oversized];
    const isNear = Number.isFinite(this.#context.memory.bufferBytesMax);
    const bytes = waiting[0]?.countedBytes ?? 0;
    const isRunning = waiting[0]?.outputBytes === 0 && waiting[0].scheduler.size > 0;
    // An interrupted command retains its memory, so each early rotation adds a partial value to the process.
    const isActive = bytes !== this.#turnBytes || isRunning;
    this.#turnBytes = bytes;
    this.#turnChecks += isRunning ? RUNNING_WEIGHT : 1;
    if ((isNear || isActive) && bytes >= this.shareBytes && this.#turnChecks < TURN_CHECKS_MAX) return;
    this.#turnChecks = 0;
    this.#oversized.clear();
    for (const connection of [...waiting.slice(1), ...waiting.slice(0, 1)]) connection.resume();
  }

  /** Records the memory that a connection uses, and the most that its commands in flight can add. */
  count(connection: Connection, bytes: number, expectedBytes: number): void {
    const growth = bytes - connection.countedBytes;
    this.#bytes += growth;
    this.#expectedBytes += expectedBytes - connection.expectedBytes;
    this.#busyCount += Math.sign(bytes) - Math.sign(connection.countedBytes);
    connection.countedBytes = bytes;
    connection.expectedBytes = expectedBytes;
    if (growth > 0) this.#onGrowth(growth);
  }

  /** Ends the turn of a connection that has freed its memory. */
  endTurn(connection: Connection): void {
    if (this.#oversized.size === 0) return;
    if (this.#oversized.values().next().value === connection) this.#turnChecks = 0;
    if (this.#oversized.delete(connection)) queueMicrotask(() => this.#oversized.values().next().value?.resume());
  }

  /** Above the hard limit, closes the open connection with the most memory, or rejects its block if that suffices. */
  #onGrowth(bytes: number): void {
    const { memory, log } = this.#context;
    memory.budget?.onAllocated(bytes);
    const hardBytes = Math.max(HARD_BYTES.min, Math.min(HARD_BYTES.max, memory.bufferBytesMax));
    // A process that has almost reached its size retains less, apart from one large command.
    const othersBytesMax = memory.budget?.isUrgent ? 2 * this.#softBytes : hardBytes;
    if (this.#bytes <= Math.min(hardBytes, othersBytesMax)) return;
    const largest = this.#connections
      .values()
      .filter(({ isClosed }) => !isClosed)
      .reduce((one, other) => (other.countedBytes > one.countedBytes ? other : one));
    if (this.#bytes <= Math.min(hardBytes, othersBytesMax + largest.countedBytes)) return;
    const { block, countedBytes, expectedBytes } = largest;
    // A client would resend the block after a disconnect.
    if (block !== null && 2 * block.bytes > countedBytes) {
      this.count(largest, Math.max(0, countedBytes - block.bytes), expectedBytes);
      const problem = `the node has no memory for a MULTI block of ${block.bytes} bytes now; use smaller blocks`;
      return void block.fail(new TooLargeError(problem, 'the connections use too much memory'));
    }
    const fields = { from: largest.remoteAddress, bytes: largest.countedBytes };
    log.write('warn', 'Redis connection closed: its commands and replies use too much memory', fields);
    largest.gateway.stats.rejections += 1;
    largest.destroy();
  }
}
