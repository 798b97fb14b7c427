/** Finds the large values that a read has omitted on this node, and bounds the memory of their transactions (Y8). */

import { KeyvalError } from '../../errors.ts';
import { storedHeader, storedValue } from '../../gateway/local-reads.ts';
import type { Node } from '../../node/node.ts';
import { ATOMIC_VALUE_BYTES_MAX } from '../../protocol/atomic-codec.ts';
import { IndexCache } from './index-cache.ts';
import { bytesOf, type NativeKeys } from './native-keys.ts';
import { bytesOfValue, type Change, sizeOfValue } from './overlay.ts';

const CACHE_BYTES_MAX: number = 8 * 1024 * 1024;
const RESERVED_BYTES_MAX: number = 16 * 1024 * 1024;

export class LargeValues {
  readonly indexes: IndexCache;
  readonly #node: Node;
  readonly #keys: NativeKeys;
  /**
   * The values that this node has committed or fetched, oldest first. A backup applies a commit only after its reply.
   */
  readonly #cache: Map<string, { readonly revision: bigint; readonly value: Uint8Array }> = new Map();
  #cacheBytes = 0;
  /** The memory of each transaction, oldest first. */
  readonly #reserved: Map<object, number> = new Map();
  #reservedBytes = 0;
  readonly #waiting: Map<object, { readonly bytes: number; resolve(): void }> = new Map();

  constructor(node: Node, keys: NativeKeys) {
    this.#node = node;
    this.#keys = keys;
    this.indexes = new IndexCache(node.context.memory);
  }

  /** Returns the value with this revision, or null if the node lacks it. The bytes must not be modified. */
  find(key: string, revision: bigint | 'any'): Uint8Array | null {
    const cached = this.#cache.get(key);
    return cached?.revision === revision ? cached.value : storedValue(this.#node, bytesOf(key), revision);
  }

  /** Returns the size and the first bytes of a value in this node's replica, which may be outdated. */
  findHeader(key: string): { value: Uint8Array; size: number } | null {
    return storedHeader(this.#node, bytesOf(key));
  }

  onCommitted(key: string, { value }: Change, revision: bigint): void {
    if (value === undefined) return;
    this.indexes.onCommitted(key, revision, value);
    this.#forget(key);
    if (value !== null && sizeOfValue(value) > ATOMIC_VALUE_BYTES_MAX && this.find(key, revision) === null)
      this.remember(key, revision, bytesOfValue(value));
  }

  remember(key: string, revision: bigint, value: Uint8Array): void {
    this.#node.context.memory.budget?.onAllocated(value.length);
    this.#forget(key);
    this.#cache.set(key, { revision, value });
    this.#cacheBytes += value.buffer.byteLength;
    while (this.#cacheBytes > CACHE_BYTES_MAX) this.#forget(this.#cache.keys().next().value as string);
  }

  #forget(key: string): void {
    this.#cacheBytes -= this.#cache.get(key)?.value.buffer.byteLength ?? 0;
    this.#cache.delete(key);
  }

  /**
   * Resolves when `owner` may use a total of `bytes` until `release`. The oldest owner never waits, so none can
   * deadlock.
   * @throws KeyvalError KV_OVERLOADED if the wait has outlasted the timeout of a command.
   */
  async reserve(owner: object, bytes: number): Promise<void> {
    const heldBytes = this.#reserved.get(owner) ?? 0;
    if (bytes <= heldBytes) return;
    this.#reserved.set(owner, heldBytes);
    const { clock } = this.#node.context.ports;
    const untilMs = clock.monotonicMs() + this.#keys.client.timeoutMs;
    await new Promise<void>((resolve) => {
      this.#waiting.set(owner, { bytes, resolve });
      this.#grant();
    });
    if (clock.monotonicMs() > untilMs)
      throw new KeyvalError('KV_OVERLOADED', 'this node is busy with commands on large values; try again');
  }

  release(owner: object): void {
    if (!this.#reserved.has(owner)) return;
    // The memory remains reserved until the connections have counted the replies.
    this.#node.context.ports.timers.atTurnEnd(() => {
      this.#reservedBytes -= this.#reserved.get(owner) as number;
      this.#reserved.delete(owner);
      this.#grant();
    });
  }

  #grant(): void {
    const [oldest] = this.#reserved.keys();
    for (const [owner, heldBytes] of this.#reserved) {
      const request = this.#waiting.get(owner);
      if (request === undefined) continue;
      const totalBytes = this.#reservedBytes + request.bytes - heldBytes;
      if (totalBytes > RESERVED_BYTES_MAX && owner !== oldest) return;
      this.#reservedBytes = totalBytes;
      this.#reserved.set(owner, request.bytes);
      this.#waiting.delete(owner);
      request.resolve();
    }
  }
}
