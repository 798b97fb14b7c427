/**
 * Makes quorum reads and writes (n = 3, r + w > n) in the gossip simulation, and checks their results (V21, V22). While
 * the same three processes hold a key, a `get` must not return anything older than a value that was set or read before
 * the `get` started. The value of a rejected `set` must never be read.
 */
import { KeyvalError } from '../../../src/errors.ts';
import type { World } from '../../../src/testing/world/world.ts';
import type { SimMember } from './sim-member.ts';

const N = 3;
const NEEDED = 2;

interface QuorumSet {
  readonly key: string;
  readonly value: string | undefined;
  readonly replicas: string;
  readonly startMs: number;
  /** The time at which this write completed or was first read. Later reads from the same replicas must see it. */
  certainMs: number;
  isRejected: boolean;
}

export class QuorumModel {
  /** The number of quorum reads that followed a completed write, and so could be checked for staleness. */
  readsJudged = 0;
  readonly #world: World;
  readonly #sets: QuorumSet[] = [];

  constructor(world: World) {
    this.#world = world;
  }

  async set(member: SimMember, key: string, value: string | null): Promise<void> {
    const replicas = replicasOf(member, key);
    const startMs = this.#world.nowMs;
    const set = {
      key,
      value: value ?? undefined,
      replicas,
      startMs,
      certainMs: Number.POSITIVE_INFINITY,
      isRejected: false,
    };
    this.#sets.push(set);
    try {
      await member.quorumSet(key, value, N, NEEDED);
      if (replicasOf(member, key) === replicas) this.#markCertain(set);
    } catch (error) {
      set.isRejected = this.#codeOf(error, ['KV_NO_QUORUM', 'KV_AMBIGUOUS', 'KV_CLOSED']) === 'KV_NO_QUORUM';
    }
  }

  async get(member: SimMember, key: string): Promise<void> {
    const replicas = replicasOf(member, key);
    const startMs = this.#world.nowMs;
    try {
      const value = await member.quorumGet(key, N, NEEDED);
      if (replicasOf(member, key) === replicas) this.#checkRead(member, { key, value, replicas, startMs });
    } catch (error) {
      this.#codeOf(error, ['KV_NO_QUORUM', 'KV_CLOSED']);
    }
  }

  #checkRead(member: SimMember, read: Omit<QuorumSet, 'certainMs' | 'isRejected'>): void {
    const sets = this.#sets.filter(({ key, isRejected }) => key === read.key && !isRejected);
    const last = sets.findLast(({ replicas, certainMs }) => replicas === read.replicas && certainMs < read.startMs);
    if (last === undefined && read.value === undefined) return;
    if (last !== undefined) this.readsJudged += 1;
    const isOverwritten = (set: QuorumSet): boolean => set.replicas === last?.replicas && set.certainMs < last.startMs;
    const source = sets.find((set) => set.value === read.value && !isOverwritten(set));
    if (source === undefined) {
      const text = `${member.name} read ${read.key} = ${read.value?.slice(0, 12)} after ${last?.value?.slice(0, 12)} was set`;
      this.#world.fail('V21 quorum read', text);
    } else if (read.value !== undefined && source.replicas === read.replicas) this.#markCertain(source);
  }

  #markCertain(set: QuorumSet): void {
    set.certainMs = Math.min(set.certainMs, this.#world.nowMs);
  }

  #codeOf(error: unknown, expected: readonly string[]): string {
    const code = error instanceof KeyvalError ? error.code : '';
    if (!expected.includes(code)) this.#world.fail('V22 error', String(error));
    return code;
  }
}

function replicasOf({ gossip }: SimMember, key: string): string {
  return gossip
    .replicasOf(key, N)
    .map(({ incarnation }) => incarnation)
    .join();
}
