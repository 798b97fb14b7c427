/**
 * Prepares the history of one key for the linearizability checks. It drops failed operations, reads without a response
 * and reads with weaker consistency levels, and sorts the rest by invocation time.
 */
import { compareDecimals } from '../history/decimal.ts';
import { type Meta, shortestRealDuration } from '../history/meta.ts';
import type { Operation } from '../history/operation.ts';
import { order } from '../prefix-best.ts';
import { NONE, RegisterOperation, VERSION_ABSENT } from './register-operation.ts';
import { ABSENT, UNKNOWN_VALUE, UNOBSERVED_VALUE, ValueTable } from './value-table.ts';

/** The constraints to relax while minimizing a counterexample. */
export interface Relaxations {
  /**
   * The operations whose responses are disregarded. Such a read is ignored, and such a write may have taken effect
   * within its interval or not at all.
   */
  readonly relaxed?: ReadonlySet<Operation>;
  /** If set, the key may initially have any value. With `any expiring`, that value may also expire at any time. */
  readonly start?: 'any' | 'any expiring' | undefined;
}

export class RegisterHistory {
  readonly key: string;
  readonly meta: Meta;
  /** All recorded operations on the key, unsorted, including those that are not checked for linearizability. */
  readonly sources: readonly Operation[];
  /** The operations that are checked for linearizability, sorted by invocation time. */
  readonly operations: readonly RegisterOperation[];
  readonly values: ValueTable = new ValueTable();
  /** The ID of the key's initial value, or UNKNOWN_VALUE if that value is unknown. */
  readonly initial: number;
  /** True if the key's initial value may expire at any time. */
  readonly startExpires: boolean;
  /**
   * True if the search must track time as well as order, because a value can expire or an operation with an unknown
   * outcome has a deadline.
   */
  readonly timed: boolean;
  /** True if some value can expire before the history ends. */
  readonly expires: boolean;
  /** True if an increment has an unknown outcome, so the key may hold numbers that appear nowhere in the history. */
  readonly dynamic: boolean;
  readonly #ranks: ReadonlyMap<string, number>;

  constructor(key: string, sources: readonly Operation[], meta: Meta, relaxations: Relaxations = {}) {
    const { relaxed, start } = relaxations;
    this.key = key;
    this.meta = meta;
    this.sources = sources;
    this.#ranks = rankVersions(sources);
    this.startExpires = start === 'any expiring';
    this.initial = start !== undefined ? UNKNOWN_VALUE : this.values.intern(meta.initial.get(key) ?? null);
    const compiled = sources.map((source) => this.#compile(source, relaxed?.has(source) ?? false));
    const judged = compiled.filter((operation) => operation !== null);
    const weak = sources.filter(({ kind, level }) => kind === 'get' && level !== 'lin');
    const foundByWeak = weak.map(({ found }) => this.values.intern(found ?? null));
    dropUnobservableTtls(judged, sources);
    this.operations = withoutUnobserved(judged, foundByWeak);
    this.expires = this.operations.some(({ lifetime }) => lifetime < Number.POSITIVE_INFINITY);
    this.timed = this.expires || this.operations.some(({ certain, ret }) => !certain && ret < Number.POSITIVE_INFINITY);
    this.dynamic = this.operations.some(({ source, makes }) => source.kind === 'incr' && makes === NONE);
    this.#number();
  }

  /**
   * Returns the one-based rank of a version among all versions of the key. Returns 0 for version "0" (the key is
   * absent) and NONE for a missing or unknown version.
   */
  rankOf(version: string | undefined): number {
    return version === undefined ? NONE : (this.#ranks.get(version) ?? NONE);
  }

  #number(): void {
    (this.operations as RegisterOperation[]).sort((a, b) => order(a.call, b.call));
    const signatures = new Map<string, number>();
    for (const [index, operation] of this.operations.entries()) {
      operation.index = index;
      if (operation.certain) continue;
      const text = signatureOf(operation);
      operation.signature = signatures.get(text) ?? signatures.size;
      signatures.set(text, operation.signature);
    }
  }

  #compile(source: Operation, relaxed: boolean): RegisterOperation | null {
    if (source.outcome === 'fail') return null;
    const operation = new RegisterOperation(source, source.certain && !relaxed);
    if (source.kind === 'get') return source.level === 'lin' ? this.#get(operation) : null;
    if (source.kind === 'put') return this.#write(operation);
    if (source.kind === 'del') return this.#delete(operation);
    if (source.kind === 'cas') return this.#compareAndSet(operation);
    if (source.kind === 'expire') return this.#expire(operation);
    return this.#increment(operation);
  }

  #get(operation: RegisterOperation): RegisterOperation | null {
    if (!operation.certain) return null;
    operation.needs = this.values.intern(operation.source.found ?? null);
    operation.version = this.rankOf(operation.source.version);
    return operation;
  }

  #write(operation: RegisterOperation): RegisterOperation {
    const { value, ttl, kind } = operation.source;
    operation.changes = true;
    operation.blind = kind === 'put';
    operation.makes = this.values.intern(value ?? null);
    if (ttl !== undefined) operation.lifetime = shortestRealDuration(this.meta, ttl);
    if (operation.certain) operation.version = this.rankOf(operation.source.version);
    return operation;
  }

  #delete(operation: RegisterOperation): RegisterOperation {
    const found = operation.certain ? operation.source.accepted : undefined;
    operation.changes = found !== false;
    operation.needsPresence = found === true;
    if (found === false) operation.needs = ABSENT;
    else operation.makes = ABSENT;
    const taken = operation.source.found;
    if (found === true && taken !== undefined) operation.needs = this.values.intern(taken);
    if (operation.certain) operation.version = this.rankOf(operation.source.version);
    // A delete that returned a version depends on the state, because the version must be new only if the key existed.
    operation.blind = found === undefined && operation.version === NONE;
    return operation;
  }

  #compareAndSet(operation: RegisterOperation): RegisterOperation | null {
    const { source } = operation;
    const refused = source.accepted === false;
    if (refused && !operation.certain) return null;
    const value = source.expected === undefined ? NONE : this.values.intern(source.expected);
    const version = this.rankOf(source.expectedVersion);
    if (!refused) {
      operation.needs = value === NONE && version === VERSION_ABSENT ? ABSENT : value;
      operation.needsVersion = version;
      return this.#write(operation);
    }
    operation.refused = true;
    operation.refusedValue = value;
    operation.refusedVersion = version;
    operation.version = this.rankOf(source.version);
    if (source.found !== undefined) operation.needs = this.values.intern(source.found);
    else if (operation.version === VERSION_ABSENT) operation.needs = ABSENT;
    else operation.needsPresence = operation.version !== NONE;
    return operation;
  }

  /**
   * Converts an `expire` operation. Returns null if its outcome is unknown and it only removes the TTL, because no read
   * could detect that.
   */
  #expire(operation: RegisterOperation): RegisterOperation | null {
    const { ttl, accepted } = operation.source;
    if (!operation.certain && ttl === undefined) return null;
    operation.renews = !operation.certain || accepted === true;
    if (!operation.renews) operation.needs = ABSENT;
    else if (ttl !== undefined) operation.lifetime = shortestRealDuration(this.meta, ttl);
    operation.needsPresence = operation.certain && operation.renews;
    return operation;
  }

  #increment(operation: RegisterOperation): RegisterOperation {
    const { found, value, version, ttl } = operation.source;
    operation.changes = true;
    operation.by = BigInt(value ?? '1');
    if (ttl !== undefined) operation.lifetime = shortestRealDuration(this.meta, ttl);
    if (!operation.certain) return operation;
    operation.version = this.rankOf(version);
    operation.makes = this.values.intern(found ?? null);
    return operation;
  }
}

/** Returns a map from each version of the key to its rank in ascending order. */
function rankVersions(sources: readonly Operation[]): ReadonlyMap<string, number> {
  const versions = new Set<string>();
  for (const { version, expectedVersion } of sources) {
    if (version !== undefined) versions.add(version);
    if (expectedVersion !== undefined) versions.add(expectedVersion);
  }
  versions.delete('0');
  const ranks = new Map<string, number>([['0', VERSION_ABSENT]]);
  for (const version of [...versions].sort(compareDecimals)) ranks.set(version, ranks.size);
  return ranks;
}

/**
 * Removes each TTL that would end after the last response in the history, because such an expiry cannot be observed.
 */
function dropUnobservableTtls(operations: readonly RegisterOperation[], sources: readonly Operation[]): void {
  let end = Number.NEGATIVE_INFINITY;
  for (const { certain, ret } of sources) if (certain && ret > end) end = ret;
  for (const operation of operations) {
    if (operation.call + operation.lifetime > end) operation.lifetime = Number.POSITIVE_INFINITY;
  }
}

function signatureOf({ source, needs, makes, needsVersion, lifetime, by }: RegisterOperation): string {
  return [source.kind, needs, makes, needsVersion, lifetime, by].join(' ');
}

// Simplifies a key's history by merging the values that no operation reads or compares against. Such values are
// interchangeable, so treating them as one value greatly reduces the number of states in the linearizability search.

/**
 * Assigns the same ID to all values that are never observed, and returns the operations without the writes that have an
 * unknown outcome and no observable effect. This preserves linearizability. Writes with a TTL are retained, because
 * their expiry is observable.
 *
 * @param named The IDs of additional values to treat as observed.
 */
function withoutUnobserved(operations: RegisterOperation[], named: readonly number[]): RegisterOperation[] {
  // An increment depends on the previous value, so no value can be treated as unobserved.
  if (operations.some(({ source }) => source.kind === 'incr')) return operations;
  const all = new Set([NONE, ABSENT, ...named]);
  for (const { needs, refusedValue } of operations) all.add(needs).add(refusedValue);
  for (const operation of operations) if (!all.has(operation.makes)) operation.makes = UNOBSERVED_VALUE;
  if (operations.some(noticesAnyValue)) return operations;
  return operations.filter(
    ({ certain, makes, lifetime }) => certain || makes !== UNOBSERVED_VALUE || lifetime < Number.POSITIVE_INFINITY,
  );
}

/** Returns true if the operation's result can reveal that the key exists without revealing its value. */
function noticesAnyValue({ refused, needs, needsPresence, needsVersion }: RegisterOperation): boolean {
  return needsPresence || needsVersion > VERSION_ABSENT || (refused && needs === NONE);
}
