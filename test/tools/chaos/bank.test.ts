/** Shows that each check of the bank scenario accepts correct observations and rejects incorrect ones. */
import test from 'ava';
import type { WatchEvent, WatchUpdate } from '../../../src/client/watch/updates.ts';
import { Audit, CounterAudit, findDifference, WatchAudit } from '../../../tools/chaos/bank/audit.ts';
import { accountsOf, BANKS, counterOf, OPENING_BALANCE, prefixOf, tellerOf } from '../../../tools/chaos/bank/keys.ts';

const [FROM, TO] = accountsOf(0) as [string, string];
const COUNTER = counterOf(0, 'all');
const SYNCED = { type: 'synced', cursor: '' } as const;

function balancesOf(banks: readonly number[]): Record<string, string> {
  return Object.fromEntries(banks.flatMap(accountsOf).map((key) => [key, `${OPENING_BALANCE}`]));
}

function mapOf(keys: Record<string, string>): Map<string, string> {
  return new Map(Object.entries(keys));
}

/** Runs checks on a new audit, and returns their failures without the complaints about checks that were not made. */
function failuresOf(observe: (audit: Audit) => void): string {
  const audit = new Audit();
  observe(audit);
  return audit.failures.filter((failure) => !failure.startsWith('nothing was checked')).join('\n');
}

function changes(revision: number, keys: Record<string, string>): WatchUpdate<string> {
  const events = Object.entries(keys).map(
    ([key, value]): WatchEvent<string> => ({
      type: 'put',
      key,
      keyBytes: Buffer.from(key),
      value,
      size: value.length,
      revision: BigInt(revision),
      cause: 'write',
    }),
  );
  return { type: 'changes', events, cursor: '' };
}

/** Returns the failures of a watch of bank 0 that starts correctly and then yields `updates`. */
function watchFailures(...updates: WatchUpdate<string>[]): string {
  return failuresOf((audit) => {
    const watch = new WatchAudit(audit, 'watch', prefixOf(0));
    watch.onUpdate({ type: 'reset', reason: 'start', cursor: '' });
    for (const update of [changes(1, { ...balancesOf([0]), [COUNTER]: '0' }), SYNCED, ...updates])
      watch.onUpdate(update);
  });
}

test('the bank-transfer checker fails a run that gave it nothing to verify', (t) => {
  const { failures } = new Audit();
  t.is(failures.length, 10);
  for (const failure of failures) t.regex(failure, /^nothing was checked for /);
});

test('the bank-transfer checker rejects a backup that has a wrong total balance or contains an ephemeral key', (t) => {
  const check = (keys: Record<string, string>): string => failuresOf((audit) => audit.checkBackup('file', mapOf(keys)));
  const all = balancesOf(BANKS);
  t.is(check({ ...all, [FROM]: '900', [TO]: '1100' }), '');
  t.regex(check({ ...all, [FROM]: '900' }), /bank 0 has the balances 900,1000/);
  t.regex(check({ ...all, [FROM]: '-1', [TO]: '2001' }), /bank 0 has the balances -1,2001/);
  t.regex(check(balancesOf(BANKS.slice(1))), /bank 0 has the balances NaN/);
  t.regex(check({ ...all, [tellerOf(3)]: '' }), /contains the ephemeral key bank\/\{3\}\/teller/);
});

test('the bank-transfer checker requires an acknowledged transfer to be applied exactly once, and a transfer with an unknown outcome at most once', (t) => {
  const check = (...reads: number[]): string =>
    failuresOf((audit) => {
      const counter = new CounterAudit(audit, 'counter');
      counter.onAcknowledged();
      counter.onUnknownOutcome();
      for (const value of reads) counter.onRead(value);
    });
  t.is(check(1, 1, 2, 2), '');
  t.is(check(0), 'counter counts 0 transfers, expected 1 to 2');
  t.is(check(3), 'counter counts 3 transfers, expected 1 to 2');
  t.is(check(2, 1), 'counter counts 1 transfers, expected 2 to 2');
});

test('the bank-transfer checker rejects a watch that repeats a transfer, skips one or delivers only half of one', (t) => {
  const transfer = changes(2, { [FROM]: '900', [TO]: '1100', [COUNTER]: '1' });
  t.is(watchFailures(transfer, changes(3, { [COUNTER]: '2' })), '');
  t.regex(watchFailures(transfer, transfer), /went from revision 2 to 2/);
  t.regex(watchFailures(transfer, changes(4, { [COUNTER]: '3' })), /count\/all went from 1 to 3/);
  t.regex(watchFailures(changes(2, { [FROM]: '900' }), changes(2, { [TO]: '1100' })), /has the balances 900,1000/);
});

test('when a watch restarts from scratch, the bank-transfer checker fails unless the watch resends all keys and reports no data loss', (t) => {
  const listing = [changes(9, { [COUNTER]: '7' }), changes(9, balancesOf([0])), SYNCED];
  t.is(watchFailures({ type: 'reset', reason: 'lagged', cursor: '' }, ...listing), '');
  t.regex(watchFailures({ type: 'reset', reason: 'lagged', cursor: '' }, SYNCED), /has the balances NaN/);
  t.regex(watchFailures({ type: 'reset', reason: 'data-loss', cursor: '' }, ...listing), /reported data loss/);
});

test("the bank-transfer checker records a 'reset' event of a watch that fell behind, but not the initial 'reset' event that every watch emits", (t) => {
  const audit = new Audit();
  const watch = new WatchAudit(audit, 'watch', prefixOf(0));
  watch.onUpdate({ type: 'reset', reason: 'start', cursor: '' });
  watch.onUpdate(SYNCED);
  watch.onUpdate({ type: 'reset', reason: 'lagged', cursor: '' });
  t.deepEqual(audit.resets, ['watch was reset (lagged)']);
});

test("findDifference compares a client's local copy of the keys under a prefix with the cluster, and reports a missing, outdated or extra key", (t) => {
  const actual = mapOf({ 'a/1': 'new', 'b/1': 'other' });
  t.is(findDifference('a/', mapOf({ 'a/1': 'new' }), actual), null);
  t.is(findDifference('a/', mapOf({}), actual), 'has undefined for a/1, but the cluster has new');
  t.is(findDifference('a/', mapOf({ 'a/1': 'old' }), actual), 'has old for a/1, but the cluster has new');
  t.is(
    findDifference('a/', mapOf({ 'a/1': 'new', 'a/2': 'x' }), actual),
    'has x for a/2, but the cluster has undefined',
  );
});
