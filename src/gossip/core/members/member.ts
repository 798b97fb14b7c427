/** One incarnation: what members tell each other of it, and what only this member knows (V6). */
import type { MemberInfo } from '../ports.ts';

/** At one refutation the later state wins. `retired`: dead, and without places in quorums (V20). */
export const STATES = ['alive', 'suspect', 'dead', 'retired', 'left'] as const;
export type State = (typeof STATES)[number];

/** The first, and the two that confirm it (V7). */
export const ACCUSERS_MAX = 3;
export const ADDRESS_BYTES_MAX = 64;
export const NOBODY: readonly number[] = [];

export interface MemberRecord {
  readonly id: number;
  readonly refutation: number;
  readonly state: State;
  /** Of a suspicion, and of the death that it ended in. A death without any is certain (V6). */
  readonly accusers: readonly number[];
  /** Since it died or left. */
  readonly ageMs: number;
  /** In the cluster's time. */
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
  accusers: readonly number[] = NOBODY;
  /** When it was first suspected, or died; monotonic. */
  sinceMs = 0;
  /** Where it answered last, and where it took the last connection. */
  reachedAt: string | null = null;
  connectsAt: string | null = null;
  /** Another incarnation has answered at `reachedAt`. */
  isReplaced = false;
  /** Probes that TCP alone has answered since its last datagram. */
  tcpAnswers = 0;

  constructor({ id, name, startedMs, addresses }: Pick<MemberRecord, 'id' | 'name' | 'startedMs' | 'addresses'>) {
    this.id = id;
    this.name = name;
    this.startedMs = startedMs;
    this.addresses = addresses;
  }

  /** Every address worth trying. */
  get routes(): readonly string[] {
    const { reachedAt, addresses } = this;
    return reachedAt === null || addresses.includes(reachedAt) ? addresses : [reachedAt, ...addresses];
  }

  /** Notes which incarnation has answered at an address. True: this one. */
  answeredAs(id: number, address: string): boolean {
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
