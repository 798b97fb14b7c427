/**
 * Lists a node's hot keys for its status, most frequently read first. The list covers the keys of which the node is
 * primary and those of which it holds a copy.
 */
import { isCompleteDisplayText, toDisplayText } from '../../protocol/deadlock-cycle.ts';
import type { HotKeyFacts } from '../../protocol/node-facts.ts';
import type { User } from '../access/user.ts';
import type { HotKeys } from './hot-keys.ts';
import type { Loan } from './loan.ts';

const KEYS_MAX = 100;
/** Keys in the listing are truncated to this many bytes. */
const SHOWN_BYTES_MAX = 1024;

const utf8 = new TextDecoder('utf-8', { ignoreBOM: true });

type Row = Omit<HotKeyFacts, 'key'> & { readonly key: Uint8Array };

/** Returns up to 100 of the node's hot keys. If `user` is set, only keys that the user may read are included. */
export function hotFacts({ mostRead, lender, borrower }: HotKeys, user: User | null): HotKeyFacts[] {
  const counted = new Set(mostRead.map(({ key }) => lender.loans.get(key)));
  const rows: Row[] = [
    ...mostRead.map(({ key, reads }) => ofPrimary(key, reads, lender.loans.get(key))),
    ...lender.mostLent.filter((loan) => !counted.has(loan)).map((loan) => ofPrimary(loan.key, 0, loan)),
    ...borrower.borrowed
      .values()
      .filter(({ copy }) => copy !== null)
      .map(({ key, readsPerSecond }): Row => ({ key, role: 'copy', readsPerSecond, nodes: 0, clients: 0 })),
  ];
  return rows
    .filter(({ key }) => user === null || user.may('read', key))
    .sort((one, other) => other.readsPerSecond - one.readsPerSecond)
    .slice(0, KEYS_MAX)
    .map((row) => ({ ...row, ...keyFields(row.key) }));
}

function keyFields(bytes: Uint8Array): Pick<HotKeyFacts, 'key' | 'key64'> {
  const key = toDisplayText(utf8.decode(bytes.subarray(0, SHOWN_BYTES_MAX)));
  if (isCompleteDisplayText(key) || bytes.length > SHOWN_BYTES_MAX) return { key };
  return { key, key64: Buffer.from(bytes).toString('base64') };
}

function ofPrimary(key: Uint8Array, readsPerSecond: number, loan: Loan | null): Row {
  const nodes = loan?.nodes.length ?? 0;
  return { key, role: 'primary', readsPerSecond, nodes, clients: Math.max(0, (loan?.holders.size ?? 0) - nodes) };
}
