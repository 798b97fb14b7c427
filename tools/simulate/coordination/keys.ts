/**
 * The keys on which the simulator tests transactions and watches. Unlike the main workload's keys, they are not
 * replaced with new ones after a partition loses its data.
 */

export const PREFIX = 'co/';

/** A group of keys that share a hash tag, so that they are in one partition and a transaction can use them together. */
export interface KeyGroup {
  readonly prefix: string;
  /**
   * The keys of simulated bank accounts. Transactions only move money between them, so the balances must add up to 0. A
   * missing key counts as 0.
   */
  readonly accounts: readonly string[];
  readonly registers: readonly string[];
  readonly counter: string;
  /** The key to which every writing transaction also writes its ID, so that the checks can find its log entry. */
  readonly marker: string;
  /** A key that transactions only read. It is changed by plain writes and by expiry. */
  readonly expiring: string;
}

export const GROUPS: readonly KeyGroup[] = ['a', 'b'].map((tag) => {
  const prefix = `${PREFIX}{${tag}}/`;
  return {
    prefix,
    accounts: [0, 1, 2].map((index) => `${prefix}account${index}`),
    registers: [0, 1].map((index) => `${prefix}register${index}`),
    counter: `${prefix}counter`,
    marker: `${prefix}marker`,
    expiring: `${prefix}expiring`,
  };
});

export const UNTAGGED_KEYS: readonly string[] = [0, 1, 2, 3, 4, 5].map((index) => `${PREFIX}plain${index}`);
export const SERVICE_KEYS: readonly string[] = [`${PREFIX}{a}/service`, `${PREFIX}service`];
export const LEADER_KEY: string = `${PREFIX}{a}/leader`;
export const EPHEMERAL_KEYS: readonly string[] = [...SERVICE_KEYS, LEADER_KEY];

/** Returns the keys of a group that the simulated clients write only in transactions, never with plain writes. */
export function transactionalKeysOf({ accounts, registers, counter, marker }: KeyGroup): string[] {
  return [...accounts, ...registers, counter, marker];
}

export const ALL_KEYS: readonly string[] = [
  ...GROUPS.flatMap((group) => [...transactionalKeysOf(group), group.expiring]),
  ...UNTAGGED_KEYS,
  ...EPHEMERAL_KEYS,
];
