/**
 * Detects, while a MULTI block is queued, that its commands cannot form one transaction whatever its keys hold (X22).
 */
import { tooManyError } from '../../client/transactions/operations.ts';
import type { Connection } from '../connection.ts';
import { TooLargeError } from '../errors.ts';
import { crossSlotError, slotOf } from '../requests.ts';
import type { Call } from './command.ts';

/** Matches TTLs that are valid in both seconds and milliseconds, and do not delete the key. */
const VALID_TTL = /^[1-9]\d{0,8}$/;

export class BlockFootprint {
  /** False if the block has a WATCH, a fence or a script, so that even `--redis-cross-slot split` does not split it. */
  couldBeSplit = true;
  readonly #connection: Connection;
  readonly #keys: Set<string> = new Set();
  #firstKey: string | null = null;
  #slot = '';
  #keyInOtherSlot: string | null = null;
  /** The size of the name and value of each key whose last write is unconditional, and the sum of these sizes. */
  readonly #written: Map<string, number> = new Map();
  #writtenBytes = 0;
  #largestValueBytes = 0;
  #callCount = 0;
  #messageCount = 0;

  constructor(connection: Connection) {
    this.#connection = connection;
    for (const key of connection.watched?.keys() ?? []) this.addCondition(key);
  }

  get isSplittable(): boolean {
    return this.couldBeSplit && this.#connection.gateway.settings.crossSlot === 'split';
  }

  /** Adds a watched key, or the key of a fence. */
  addCondition(key: string): void {
    this.couldBeSplit = false;
    this.#addKey(key);
  }

  addCall(call: Call): void {
    const { command, args, keys } = call;
    this.#callCount += 1;
    for (const key of keys) this.#addKey(key);
    if (command.prepare !== undefined) {
      this.couldBeSplit = false;
      // A script may delete any key.
      this.#written.clear();
      this.#writtenBytes = 0;
    }
    if (command.effect === 'read' || (/^p?expire$/.test(command.name) && VALID_TTL.test(args[2] as string))) return;
    if (command.effect === 'publish') this.#messageCount += 1;
    const value = certainValueOf(call);
    this.#largestValueBytes = Math.max(this.#largestValueBytes, value?.length ?? 0);
    for (const key of keys) {
      const bytes = value === undefined ? 0 : key.length + value.length;
      this.#writtenBytes += bytes - (this.#written.get(key) ?? 0);
      this.#written.set(key, bytes);
    }
  }

  #addKey(key: string): void {
    const slot = slotOf(this.#connection, key);
    if (this.#firstKey === null) [this.#firstKey, this.#slot] = [key, slot];
    else if (slot !== this.#slot) this.#keyInOtherSlot ??= key;
    this.#keys.add(key);
  }

  /** @throws RestrictionError or KeyvalError KV_TOO_LARGE if the commands so far cannot commit together. */
  check(): void {
    if (this.isSplittable) return;
    const { limits } = this.#connection.gateway.transactions;
    if (this.#keyInOtherSlot !== null)
      throw crossSlotError(this.#firstKey as string, this.#keyInOtherSlot, this.couldBeSplit);
    if (this.#keys.size > limits.operations) throw tooManyError(`${this.#keys.size} keys`, limits);
    // A single call can use a native request, which takes larger values (X1).
    if (this.#callCount === 1 && this.couldBeSplit) return;
    checkLimit(this.#largestValueBytes, limits.valueBytes, 'bytes in one value or message', 'use a plain SET');
    checkLimit(this.#writtenBytes, limits.bytes, 'bytes', 'use smaller blocks');
    checkLimit(this.#messageCount, limits.operations, 'messages', 'use smaller blocks');
  }
}

function checkLimit(count: number, limit: number, unit: string, remedy: string): void {
  if (count > limit)
    throw new TooLargeError(
      `a MULTI block may write at most ${limit} ${unit}, got ${count}; ${remedy}`,
      `it writes too many ${unit}`,
    );
}

/** Returns the value or message that a call writes regardless of any key's state. */
function certainValueOf({ command: { name }, args }: Call): string | undefined {
  if (name === 'setex' || name === 'psetex') return VALID_TTL.test(args[2] as string) ? args[3] : undefined;
  if (name !== 'set' && name !== 'publish') return undefined;
  const hasTtl = args.length === 5 && /^[ep]x$/i.test(args[3] as string) && VALID_TTL.test(args[4] as string);
  return args.length === 3 || hasTtl ? args[2] : undefined;
}
