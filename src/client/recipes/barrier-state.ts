/**
 * Tracks the gate and the arrivals of a barrier from the events of a watch (C25). Every client receives the events of all
 * participants, so the cost of an event must not grow with their number.
 */
import { KEEP_SUFFIX } from '../../protocol/limits.ts';
import { statePart } from '../input/recipe-names.ts';
import type { WatchEvent } from '../watch/updates.ts';

interface Arrival {
  readonly count: number;
  readonly ticket: bigint;
  /** The last ticket of the group that the participant has confirmed, or 0n. */
  confirmed: bigint;
  /** The revision of the arrival's last write. */
  revision: bigint;
}

/** The gate's entry, or null or undefined if it does not exist. */
type Gate = { readonly value: string | null; readonly revision: bigint } | null | undefined;

export function gateKeyOf(prefix: string): string {
  return prefix + statePart('barrierGate');
}

/** Returns the highest ticket that has passed. A gate that no participant can have written counts as absent. */
export function passedTicket(gate: Gate): bigint {
  const ticket = BigInt(/^\d+$/.exec(gate?.value ?? '')?.[0] ?? 0);
  return ticket < (gate?.revision ?? 0n) ? ticket : 0n;
}

export class BarrierState {
  /** The highest ticket that has passed. */
  passed = 0n;
  gateRevision = 0n;
  readonly #prefix: string;
  readonly #gateKey: string;
  readonly #count: number;
  readonly #arrivals: Map<string, Arrival> = new Map();
  /** The arrivals with this barrier's count, and those with another count. Both are sorted by ticket. */
  readonly #matching: Arrival[] = [];
  readonly #mismatched: Arrival[] = [];
  /** The number of members at the start of the next group that are known to have confirmed it. */
  #confirmations = 0;

  constructor(prefix: string, count: number) {
    this.#prefix = prefix;
    this.#gateKey = gateKeyOf(prefix);
    this.#count = count;
  }

  apply(event: WatchEvent<string>): void {
    const { key } = event;
    const isPut = event.type === 'put';
    if (key === this.#gateKey) {
      this.passed = isPut ? passedTicket(event) : 0n;
      this.gateRevision = isPut ? event.revision : 0n;
      this.#confirmations = 0;
      return;
    }
    const previous = this.#arrivals.get(key);
    const arrival = isPut ? arrivalOf(key.slice(this.#prefix.length), event) : null;
    if (previous !== undefined && arrival !== null && isConfirmationOf(previous, arrival)) {
      previous.confirmed = arrival.confirmed;
      previous.revision = arrival.revision;
      return;
    }
    this.#confirmations = 0;
    if (previous !== undefined) {
      const list = this.#listOf(previous);
      list.splice(list.lastIndexOf(previous, indexAfter(list, previous.ticket)), 1);
      this.#arrivals.delete(key);
    }
    if (arrival === null) return;
    const list = this.#listOf(arrival);
    list.splice(indexAfter(list, arrival.ticket), 0, arrival);
    this.#arrivals.set(key, arrival);
  }

  #listOf({ count }: Arrival): Arrival[] {
    return count === this.#count ? this.#matching : this.#mismatched;
  }

  revisionOf(key: string): bigint | undefined {
    return this.#arrivals.get(key)?.revision;
  }

  /** The count of the earliest arrival that has not passed, which determines the barrier's count. */
  get countInUse(): number {
    const first = this.#matching[this.#groupStart];
    const other = this.#mismatched[indexAfter(this.#mismatched, this.passed)];
    return other !== undefined && (first === undefined || other.ticket < first.ticket) ? other.count : this.#count;
  }

  get #groupStart(): number {
    return indexAfter(this.#matching, this.passed);
  }

  /** The number of members that the next group has so far. */
  get groupSize(): number {
    return Math.min(this.#count, this.#matching.length - this.#groupStart);
  }

  /** The last ticket of the next group, or undefined if that group is incomplete. */
  get lastTicket(): bigint | undefined {
    return this.#matching[this.#groupStart + this.#count - 1]?.ticket;
  }

  /** Returns whether all members of the next group, which must be complete, have confirmed it. */
  isGroupConfirmed(): boolean {
    const start = this.#groupStart;
    const size = this.groupSize;
    const last = this.lastTicket as bigint;
    for (; this.#confirmations < size; this.#confirmations += 1)
      if ((this.#matching[start + this.#confirmations] as Arrival).confirmed < last) return false;
    return true;
  }
}

function isConfirmationOf(previous: Arrival, { count, ticket, confirmed }: Arrival): boolean {
  return count === previous.count && ticket === previous.ticket && confirmed >= previous.confirmed;
}

/** Returns the index of the first of the sorted arrivals whose ticket is above `ticket`. */
function indexAfter(arrivals: readonly Arrival[], ticket: bigint): number {
  let low = 0;
  for (let high = arrivals.length; low < high;) {
    const middle = (low + high) >>> 1;
    if ((arrivals[middle] as Arrival).ticket > ticket) high = middle;
    else low = middle + 1;
  }
  return low;
}

/** Returns null for any other key under the prefix, such as one of a barrier with a longer name. */
function arrivalOf(part: string, { value, revision }: WatchEvent<string>): Arrival | null {
  if (part.length !== 32 + KEEP_SUFFIX.length || !/^[0-9a-f]{32}\//.test(part)) return null;
  const [, count, ticket = revision, confirmed = 0n] = /^(\d+)(?: (\d+) (\d+))?$/.exec(value ?? '') ?? [];
  if (count === undefined) return null;
  return { count: Number(count), ticket: BigInt(ticket), confirmed: BigInt(confirmed), revision };
}
