/**
 * Names the keys of the bank scenario. All keys of a bank share a hash tag.
 *
 *     bank/{B}/account/A     a balance; the balances of a bank always add up to TOTAL
 *     bank/{B}/count/all     the number of transfers in the bank
 *     bank/{B}/count/L       the number of transfers that loop L has made in the bank
 *     bank/{B}/teller        an ephemeral key
 */

export const ROOT = 'bank/';
export const BANKS: readonly number[] = [0, 1, 2, 3, 4, 5, 6, 7];
export const OPENING_BALANCE = 1000;
const ACCOUNTS = 6;
export const TOTAL: number = ACCOUNTS * OPENING_BALANCE;

export function prefixOf(bank: number): string {
  return `${ROOT}{${bank}}/`;
}

export function accountsOf(bank: number): string[] {
  return Array.from({ length: ACCOUNTS }, (_, account) => `${prefixOf(bank)}account/${account}`);
}

export function counterOf(bank: number, loop: number | 'all'): string {
  return `${prefixOf(bank)}count/${loop}`;
}

export function tellerOf(bank: number): string {
  return `${prefixOf(bank)}teller`;
}

export function isCounter(key: string): boolean {
  return key.includes('/count/');
}

export function isEphemeral(key: string): boolean {
  return key.endsWith('/teller');
}

/** Returns the numbers of the banks that a watch on `prefix` covers completely. */
export function banksUnder(prefix: string): number[] {
  return BANKS.filter((bank) => prefixOf(bank).startsWith(prefix));
}
