/**
 * Lets a transaction detect that a key was created and removed again since it was read (C52). The primary gives each
 * tracked absence a token, and forgets it when the key is written. Tokens are not replicated, and an unknown one fails
 * its check, so a failover or a full table can cause a conflict but never hide one.
 */
import { hashBytes, readU48, writeU32 } from '../../base/bytes.ts';
import { type HashKey, keyedHash } from '../../base/keyed-hash.ts';
import type { Random } from '../../base/ports.ts';
import { AtomicKind, AtomicReader, OPERATION_HEAD_BYTES } from '../../protocol/atomic-codec.ts';
import { KeyChange, type KeyListener } from '../../state/operations/key-listeners.ts';
import { ApplyStatus } from '../../state/partition-state.ts';
import { CommitForecast, type ForecastPartition } from './commit-forecast.ts';

/** A node retains the tokens of at least this many of the keys that were read last, and of at most twice as many. */
export const TRACKED_KEYS_MIN = 65_536;

const cursor = new AtomicReader();

/** The tokens of all primaries of a node, by the hash of their key. */
export class AbsenceTokens {
  #recent: Map<number, number> = new Map();
  #older: Map<number, number> = new Map();

  get(hash: number): number | undefined {
    return this.#recent.get(hash) ?? this.#older.get(hash);
  }

  set(hash: number, token: number): void {
    if (this.#recent.set(hash, token).size < TRACKED_KEYS_MIN) return;
    this.#older = this.#recent;
    this.#recent = new Map();
  }

  delete(hash: number): void {
    this.#recent.delete(hash);
    this.#older.delete(hash);
  }
}

/** The tracked absences of one partition during one epoch. */
export class Absences {
  readonly #partition: ForecastPartition;
  readonly #tokens: AbsenceTokens;
  readonly #random: Random;
  /** Each epoch has its own, so it finds no token of an earlier one. It is null until the first key is tracked. */
  #hashKey: HashKey | null = null;
  /** It starts at a random number, so that no other primary repeats a token. */
  #lastToken = 0;
  #forecast: CommitForecast | null = null;
  /** The end of the log when `#forecast` was created. */
  #forecastEnd = 0;

  constructor(partition: ForecastPartition, tokens: AbsenceTokens, random: Random) {
    this.#partition = partition;
    this.#tokens = tokens;
    this.#random = random;
  }

  /** Returns the token of a key that is absent in the applied state. It stays the same until the key is written. */
  track(bytes: Uint8Array, start: number, end: number): number {
    if (this.#hashKey === null) {
      this.#hashKey = { low: this.#random.u32() | 0, high: this.#random.u32() | 0 };
      this.#lastToken = this.#random.u32() * 2 ** 15;
      this.#partition.state.keyListeners.add(this.#onKeyChanged);
    }
    const hash = this.#hashOf(bytes, start, end);
    const token = this.#tokens.get(hash) ?? ++this.#lastToken;
    this.#tokens.set(hash, token);
    return token;
  }

  /**
   * Gives each check of an outdated token a revision that no key has, in the operations at `bytes[start, end)`. Replicas
   * thus reach the primary's decision without knowing the tokens. If the request `isLogged`, it follows the unapplied
   * entries, so their writes count too.
   *
   * Returns false if a logged request has tracking gets, which replicas cannot evaluate. It turns them into plain ones,
   * and the caller must decline the read.
   */
  resolve(bytes: Uint8Array, start: number, end: number, isLogged: boolean): boolean {
    let isResolved = true;
    for (const operation = cursor.reset(bytes, start, end); operation.next();) {
      const { kind, keyStart, keyEnd } = operation;
      if (isLogged && kind === AtomicKind.getTracked) {
        bytes[keyStart - OPERATION_HEAD_BYTES] = AtomicKind.getEntry;
        isResolved = false;
      }
      if (!operation.checksToken) continue;
      const token = this.#hashKey === null ? undefined : this.#tokens.get(this.#hashOf(bytes, keyStart, keyEnd));
      if (token !== readU48(bytes, keyEnd + 8) || (isLogged && this.#mayChange(bytes, keyStart, keyEnd)))
        writeU32(bytes, keyEnd + 4, 1);
    }
    return isResolved;
  }

  /** Handles an applied transaction. Its delete of an absent key can stand for a put that the client has merged with it. */
  onTransactionApplied(): void {
    const { entry, status } = this.#partition.state;
    if (this.#hashKey === null || (status !== ApplyStatus.applied && status !== ApplyStatus.read)) return;
    for (const operation = cursor.reset(entry.data, entry.keyEnd, entry.end); operation.next();)
      if (operation.kind === AtomicKind.remove)
        this.#tokens.delete(this.#hashOf(entry.data, operation.keyStart, operation.keyEnd));
  }

  end(): void {
    this.#partition.state.keyListeners.remove(this.#onKeyChanged);
  }

  readonly #onKeyChanged: KeyListener = (change, bytes, start, end) => {
    if (change === KeyChange.written) this.#tokens.delete(this.#hashOf(bytes, start, end));
  };

  /** Returns a hash of 53 bits. */
  #hashOf(bytes: Uint8Array, start: number, end: number): number {
    const key = this.#hashKey as HashKey;
    return keyedHash(bytes, start, end, key) * 2 ** 21 + (hashBytes(bytes, start, end, key.low) >>> 11);
  }

  #mayChange(bytes: Uint8Array, start: number, end: number): boolean {
    const { applied, log } = this.#partition;
    if (applied === log.next) return false;
    // A forecast only grows, so it is replaced once per round trip to the backups.
    if (this.#forecast === null || applied >= this.#forecastEnd) {
      this.#forecast = new CommitForecast(this.#partition);
      this.#forecastEnd = log.next;
    }
    return this.#forecast.mayChange(bytes, start, end);
  }
}
