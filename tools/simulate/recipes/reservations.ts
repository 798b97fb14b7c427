/**
 * Tests reservations in a rate limiter (C27). Clients reserve, settle each other's receipts early, late and twice, and
 * also consume, block and reset. A model checks how each committed log entry changes the amount in use.
 */
import { bucketKey, counterKey } from '../../../src/client/input/recipe-names.ts';
import type { RateLimiter } from '../../../src/client/recipes/rate-limiter.ts';
import { KeyvalError } from '../../../src/errors.ts';
import { WriteKind } from '../../../src/protocol/operations.ts';
import { ReservationAction, ReservationKey, ReservationReader } from '../../../src/protocol/reservation-codec.ts';
import { ApplyStatus, type PartitionState } from '../../../src/state/partition-state.ts';
import { chance, pick, spread } from '../../../src/testing/cluster/swarm.ts';
import type { SideClient } from '../combined/side-client.ts';
import type { Ledger } from '../coordination/ledger.ts';
import type { Workload } from '../scenario/workload.ts';
import { PREFIX, Recipe, valueIn } from './recipe.ts';

const NAME = `${PREFIX}{reservations}`;
const ID = 'user';
/** It is also the length of the window, so a bucket gains one token per millisecond. */
const LIMIT = 4000;
const COST_MAX = 2000;
const RECEIPTS_MAX = 8;

/** A counter or bucket as it is stored. The times are log times. */
interface Stored {
  /** The count of a window. */
  readonly count: number;
  /** When the window ends or the bucket is full. */
  readonly endMs: number;
  readonly blockedUntilMs: number;
}

interface Reserved {
  readonly cost: number;
  /** When the window would have ended, or the bucket have been full, without later calls. */
  readonly endMs: number;
  isOpen: boolean;
  /** What has happened since the reservation. After `unsure`, a refund is allowed but not required. */
  since: 'nothing' | 'unsure' | 'ended';
}

const MISSING: Stored = { count: 0, endMs: 0, blockedUntilMs: 0 };

export class Reservations extends Recipe {
  readonly name = 'reservation';
  readonly key: string = NAME;
  override readonly loops = 2;
  readonly #algorithm: RateLimiter['algorithm'];
  readonly #isBucket: boolean;
  readonly #keyBytes: Buffer;
  /** The committed reservations, by the keys of their receipts. */
  readonly #reserved: Map<string, Reserved> = new Map();
  /** The latest receipts that clients have received. */
  readonly #receipts: string[] = [];
  #stored: Stored = MISSING;

  constructor(load: Workload, ledger: Ledger, algorithm: RateLimiter['algorithm']) {
    super(load, ledger);
    this.#algorithm = algorithm;
    this.#isBucket = algorithm === 'token-bucket';
    const key = this.#isBucket ? bucketKey(NAME, ID) : counterKey(NAME, ID);
    this.#keyBytes = Buffer.from(key);
  }

  override onEntry(state: PartitionState, _: bigint, isRestart: boolean): void {
    const { kind, data, keyStart, keyEnd, timeMs, epoch, operation } = state.entry;
    const before = this.#stored;
    this.#stored = this.#read(state);
    if (isRestart) {
      for (const [key, reserved] of this.#reserved)
        Object.assign(reserved, { isOpen: valueIn(state, Buffer.from(key)) !== null, since: 'unsure' });
      return;
    }
    const isFor = (key: Buffer): boolean => key.equals(data.subarray(keyStart, keyEnd));
    // A retry has the outcome of an earlier entry.
    const isApplied = state.status === ApplyStatus.applied && state.epoch === epoch && state.operation === operation;
    if (before !== MISSING && before.endMs <= timeMs) this.#note('ended');
    if (kind === WriteKind.reservation && isFor(this.#keyBytes)) this.#onRequest(state, before, isApplied);
    else if (before.endMs !== this.#stored.endMs) this.#note(this.#isBucket ? 'unsure' : 'ended');
    // A reset removes the key, and so does a refund that fills a bucket.
    if (before !== MISSING && this.#stored === MISSING) this.#note('ended');
  }

  #note(event: 'unsure' | 'ended'): void {
    for (const reserved of this.#reserved.values()) if (reserved.since !== 'ended') reserved.since = event;
  }

  #read(state: PartitionState): Stored {
    const value = valueIn(state, this.#keyBytes);
    if (value === null) return MISSING;
    const deadlineMs = state.keys.deadlineMs(state.keys.find(this.#keyBytes, 0, this.#keyBytes.length));
    const [first = 0, , open = 0] = value.split(' ').map(Number);
    if (this.#isBucket) return { count: 0, endMs: deadlineMs - first, blockedUntilMs: deadlineMs - open };
    return { count: first, endMs: deadlineMs, blockedUntilMs: first === Number.MAX_SAFE_INTEGER ? deadlineMs : 0 };
  }

  #onRequest({ entry: { data, keyEnd, end, timeMs } }: PartitionState, before: Stored, isApplied: boolean): void {
    const request = new ReservationReader().reset(data, keyEnd, end);
    request.seek(ReservationKey.receipt);
    const receipt = Buffer.from(data.subarray(request.keyStart, request.keyEnd)).toString();
    const { cost } = request;
    const after = this.#stored;
    const usedIn = ({ count, endMs }: Stored): number => (this.#isBucket ? Math.max(0, endMs - timeMs) : count);
    const [used, change] = [usedIn(before), usedIn(after) - usedIn(before)];
    const reserved = this.#reserved.get(receipt);
    const isBlocked = before.blockedUntilMs > timeMs;
    const check = (holds: boolean, rule: string): void => {
      const facts = JSON.stringify({ cost, used, change, timeMs, reserved, before, after });
      if (!holds) this.world.fail(`C27: ${rule}`, `in a ${this.#algorithm} with a limit of ${LIMIT}: ${facts}`);
    };
    check(!isBlocked || after.blockedUntilMs === before.blockedUntilMs, 'block changed');
    if (request.action === ReservationAction.reserve) {
      check(change === (isApplied ? cost : 0), 'reservation miscounted');
      check(!isApplied || (!isBlocked && used + cost <= LIMIT), 'reservation exceeds the limit');
      if (isApplied) this.#reserved.set(receipt, { cost, endMs: after.endMs, isOpen: true, since: 'nothing' });
    } else if (reserved === undefined || !reserved.isOpen) check(!isApplied && change === 0, 'settled twice');
    else if (isApplied) {
      const excess = isBlocked && !this.#isBucket ? 0 : cost - reserved.cost;
      const unpaid = this.#isBucket ? Math.min(used, Math.max(0, reserved.endMs - timeMs)) : used;
      const due = reserved.since === 'ended' ? 0 : Math.min(-excess, unpaid);
      if (excess >= 0) check(change === excess, 'charge miscounted');
      else
        check(change <= 0 && -change <= due, reserved.since === 'ended' ? 'later window credited' : 'refund too high');
      check(excess >= 0 || reserved.since !== 'nothing' || -change === due, 'refund too low');
      reserved.isOpen = false;
    } else check(change === 0, 'rejected settlement counted');
  }

  async step(side: SideClient): Promise<void> {
    const { random } = side;
    const limiter = this.#limiterOf(side);
    const drawCost = (): number => 1 + random.below(COST_MAX);
    if (chance(random, 0.05)) await side.attempt('reserve', limiter.reset(ID));
    if (chance(random, 0.2)) await side.attempt('reserve', limiter.consume(ID, { cost: drawCost() }));
    const result = await side.attempt('reserve', limiter.reserve(ID, { cost: drawCost() }));
    if (result instanceof KeyvalError || result.receipt === null) return;
    if (this.#receipts.push(result.receipt) > RECEIPTS_MAX) this.#receipts.shift();
    if (chance(random, 0.08)) await side.attempt('reserve', limiter.block(ID, 1 + random.below(LIMIT)));
    await side.sleep(spread(random, 1, 2 * LIMIT));
    const receipts = [...(chance(random, 0.8) ? [result.receipt] : []), pick(random, this.#receipts)];
    const settle = (receipt: string) =>
      side.attempt('settle', limiter.settle(receipt, chance(random, 0.3) ? 0 : drawCost()));
    await Promise.all(receipts.map(settle));
  }

  async probe(side: SideClient): Promise<unknown> {
    const limiter = this.#limiterOf(side);
    for (;;) {
      const result = await side.attempt('reserve', limiter.reserve(ID));
      if (result instanceof KeyvalError) return result;
      if (result.receipt !== null) return side.attempt('settle', limiter.settle(result.receipt, 0));
      await side.sleep(result.retryAfterMs);
    }
  }

  #limiterOf({ client }: SideClient): RateLimiter {
    return client.rateLimiter(NAME, { algorithm: this.#algorithm, limit: LIMIT, windowMs: LIMIT });
  }
}
