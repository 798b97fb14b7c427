/** The operations on single keys. The parts of a client use this interface, so that they do not depend on `Client`. */
import type { Entry, SwapResult } from './connection/reply-decoders.ts';
import type { Key } from './input/key-buffer.ts';
import type {
  DeleteOptions,
  ExpireOptions,
  IncrementOptions,
  PutOptions,
  ReadOptions,
  SwapOptions,
} from './input/request-options.ts';

/** Reads and writes single keys. `Client` documents each method. */
export interface KeyAccess<V> {
  get(key: Key, options?: ReadOptions): Promise<V | null>;
  getEntry(key: Key, options?: ReadOptions): Promise<Entry<V> | null>;
  getFresh(key: Key, options?: ReadOptions): Promise<V | null>;
  put(key: Key, value: V, options?: PutOptions): Promise<bigint>;
  putEphemeral(key: Key, value: V, options: PutOptions): Promise<bigint>;
  delete(key: Key, options?: DeleteOptions): Promise<boolean>;
  cas(key: Key, revision: bigint, value: V, options?: SwapOptions): Promise<SwapResult>;
  incr(key: Key, by?: bigint | number, options?: IncrementOptions): Promise<bigint>;
  expire(key: Key, ttlMs: number, options?: ExpireOptions): Promise<boolean>;
  touch(key: Key, options?: ExpireOptions): Promise<boolean>;
}
