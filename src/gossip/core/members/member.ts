/**
 * Represents one incarnation (one run of a process) of a gossip member: the record that members gossip about it, and
 * the connection state that is tracked only locally (V6).
 */
import type { MemberInfo } from '../ports.ts';

/**
 * The member states in order of precedence: between records with the same refutation number, the later state wins. A
 * `retired` member is dead and no longer counts as a replica in quorums (V20).
 */
export const STATES = ['alive', 'suspect', 'dead', 'retired', 'left'] as const;
export type State = (typeof STATES)[number];

/** The maximum number of members recorded as suspecting another: the first one and two confirmations (V7). */
export const ACCUSERS_MAX = 3;
export const ADDRESS_BYTES_MAX = 64;
export const NO_ACCUSERS: readonly number[] = [];

export interface MemberRecord {
  readonly id: number;
  readonly refutation: number;
  readonly state: State;
  /**
   * The IDs of the members that suspect this member, or whose suspicion led to its death. Empty for a death that is
   * certain because another process has taken over the member's address (V6).
   */
  readonly accusers: readonly number[];
  /** The time since the member died or left, in milliseconds. 0 for a live member. */
  readonly ageMs: number;
  /** When the member's process started, in cluster time. */
  readonly startedMs: number;
  readonly name: string;
  readonly addresses: readonly string[];
}

export function isLive({ state }: { readonly state: State }): boolean {
  return state === 'alive' || state === 'suspect';
}

export class Member {
  readonly id: number;
  readonly name: string;
  startedMs: number;
  addresses: readonly string[];
  refutation = 0;
  state: State = 'retired';
  accusers: readonly number[] = NO_ACCUSERS;
  /** The monotonic time at which the member entered its current state, such as suspect or dead. */
  sinceMs = 0;
  /**
   * The address from which the member last replied. `connectsAt` is the address of the last successful TCP connection.
   */
  reachedAt: string | null = null;
  connectsAt: string | null = null;
  /** True if a different process has replied at `reachedAt`, which suggests that this one is gone. */
  isReplaced = false;
  /** The number of probes that the member has acknowledged over TCP since its last UDP datagram arrived. */
  tcpAckCount = 0;

  constructor({ id, name, startedMs, addresses }: Pick<MemberRecord, 'id' | 'name' | 'startedMs' | 'addresses'>) {
    this.id = id;
    this.name = name;
    this.startedMs = startedMs;
    this.addresses = addresses;
  }

  /** The addresses to try: the advertised ones, preceded by the address of the last reply if that is not among them. */
  get routes(): readonly string[] {
    const { reachedAt, addresses } = this;
    return reachedAt === null || addresses.includes(reachedAt) ? addresses : [reachedAt, ...addresses];
  }

  /** Records that the incarnation `id` replied at `address`. Returns true if `id` is this member's. */
  recordReply(id: number, address: string): boolean {
    if (id === this.id) this.reachedAt = address;
    if (address === this.reachedAt) this.isReplaced = id !== this.id;
    return id === this.id;
  }

  isOlderThan(other: Member): boolean {
    return (this.startedMs - other.startedMs || this.id - other.id) < 0;
  }

  record(nowMs: number): MemberRecord {
    const { id, refutation, state, accusers, startedMs, name, addresses } = this;
    const ageMs = isLive(this) ? 0 : Math.min(Math.ceil(nowMs - this.sinceMs), 2 ** 32 - 1);
    return { id, refutation, state, accusers, ageMs, startedMs, name, addresses };
  }

  info(isSelf = false): MemberInfo {
    const { id, name, addresses, state } = this;
    const incarnation = id.toString(16).padStart(14, '0');
    return { name, incarnation, addresses: [...addresses], state: state === 'retired' ? 'dead' : state, isSelf };
  }
}
