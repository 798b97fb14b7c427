/**
 * A reference model of the last-writer-wins map that the gossip protocol replicates. It checks the changes that members
 * report against the writes that were made. Every written value is unique.
 */
import { maxBigInt } from '../../../src/base/int64.ts';
import type { Change } from '../../../src/gossip/core/ports.ts';
import type { World } from '../../../src/testing/world/world.ts';
import { type SimMember, textOf, type Watcher } from './sim-member.ts';

/** How long members remember a deletion (V15). After that, an older write of the deleted key may reappear. */
const TOMBSTONE_MS = 3_500_000;

interface Write {
  readonly value: string | undefined;
  stamp: bigint;
  readonly madeAtMs: number;
  readonly shownBy: Set<SimMember>;
}

export class MapModel implements Watcher {
  readonly #world: World;
  readonly #writes: Map<string, Write[]> = new Map();
  /**
   * For each member that has not contacted any peer yet, its latest write to each key. The timestamps of these writes
   * are provisional: the member adjusts them when it first reaches a peer (V13).
   */
  readonly #provisional: Map<SimMember, Map<string, Write>> = new Map();
  readonly #haveMet: Set<SimMember> = new Set();
  #isWriting = false;

  constructor(world: World) {
    this.#world = world;
    world.afterStep = (process) => {
      for (const [member, writes] of this.#provisional)
        if (member.process === process) this.#followShift(member, writes);
    };
  }

  /**
   * Writes a key on `member`, or deletes it if `value` is null, in which case the member must have the key. The model
   * checks only keys that are written with this method.
   */
  write(member: SimMember, key: string, value: string | null): void {
    if (!this.#writes.has(key)) this.#writes.set(key, []);
    this.#isWriting = true;
    member.set(key, value);
    this.#isWriting = false;
    if (!this.#haveMet.has(member)) this.#recordProvisional(member, key);
    if ((member.get(key) ?? null) !== value)
      this.#world.fail('V12 own write', `${member.name} could not change ${key}`);
  }

  /**
   * Records a write by a member that has not contacted any peer yet. Forgets the member's previous write to the key,
   * because no peer can have seen it.
   */
  #recordProvisional(member: SimMember, key: string): void {
    const writes = this.#writes.get(key) as Write[];
    const own = this.#provisional.get(member) ?? new Map<string, Write>();
    this.#writes.set(
      key,
      writes.filter((write) => write !== own.get(key)),
    );
    this.#provisional.set(member, own.set(key, writes.at(-1) as Write));
  }

  #followShift(member: SimMember, writes: ReadonlyMap<string, Write>): void {
    for (const [key, write] of writes) {
      const last = member.gossip.last(key);
      if (last?.origin === member.name && textOf(last) === write.value) write.stamp = stampOf(last);
    }
    if (this.#haveMet.has(member)) this.#provisional.delete(member);
  }

  memberChanged(at: SimMember): void {
    this.#haveMet.add(at);
  }

  changed(at: SimMember, change: Change): void {
    const writes = this.#writes.get(change.key);
    if (writes === undefined) return;
    const value = textOf(change);
    if (this.#isWriting)
      writes.push({ value, stamp: stampOf(change), madeAtMs: this.#world.nowMs, shownBy: new Set() });
    const write = writes.findLast((one) => one.value === value && one.stamp === stampOf(change));
    const rule = this.#violatedRule(at, writes, value, write);
    if (rule !== null)
      this.#world.fail(rule, `${at.name} shows ${change.key} = ${value?.slice(0, 12)} of ${change.timeMs}`);
    write?.shownBy.add(at);
  }

  #violatedRule(
    at: SimMember,
    writes: readonly Write[],
    value: string | undefined,
    write: Write | undefined,
  ): string | null {
    const possible = this.#possible(writes, [at]);
    if (value === undefined) return possible.some((one) => one.value === undefined) ? null : 'V15 value lost';
    if (write === undefined) return 'V12 never written so';
    if (write.shownBy.has(at)) return 'V14 value came back';
    return possible.includes(write) ? null : 'V12 older after newer';
  }

  /**
   * Returns those `writes` of a key that could still be its current value on `members`, because no member has reported
   * a newer write. A write that was followed by a deletion is included too if the deletion's tombstone may have
   * expired.
   */
  #possible(writes: readonly Write[], members: readonly SimMember[]): Write[] {
    const keptSinceMs = this.#world.nowMs - TOMBSTONE_MS;
    const forgotten = newestOf(writes.filter(({ value, madeAtMs }) => value === undefined && madeAtMs < keptSinceMs));
    const shown = newestOf(writes.filter(({ shownBy }) => members.some((member) => shownBy.has(member))));
    return writes.filter(({ stamp }) => stamp >= shown || shown <= forgotten);
  }

  /** Checks, after all faults have ended, that each key has the last write that reached a surviving member. */
  judge(survivors: readonly SimMember[]): void {
    for (const [key, writes] of this.#writes) {
      if (!writes.some(({ shownBy }) => survivors.some((member) => shownBy.has(member)))) continue;
      const expected = this.#possible(writes, survivors).map(({ value }) => value);
      const outlier = survivors.find((member) => !expected.includes(member.get(key)));
      if (outlier !== undefined)
        this.#world.fail('V12 last write', `${outlier.name} ends with ${key} = ${outlier.get(key)?.slice(0, 12)}`);
    }
  }
}

function newestOf(writes: readonly Write[]): bigint {
  return writes.reduce((newest, { stamp }) => maxBigInt(newest, stamp), 0n);
}

function stampOf({ timeMs, counter, writer }: Change): bigint {
  return (BigInt(timeMs) << 80n) + (BigInt(counter) << 64n) + BigInt(writer);
}
