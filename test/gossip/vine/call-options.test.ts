/** The defaults and validation of the options of quorum calls and elections. */
import test from 'ava';
import { electionRulesOf, quorumOf } from '../../../src/gossip/vine/call-options.ts';

const NOW_MS = Date.UTC(2030, 0);

test('quorumOf() defaults to a quorum of two out of three replicas and rejects invalid options', (t) => {
  t.deepEqual(quorumOf({}, 'r'), { n: 3, needed: 2, timeoutMs: 1000 });
  t.deepEqual(quorumOf({ n: 4, r: 1, timeoutMs: 5 }, 'w'), { n: 4, needed: 3, timeoutMs: 5 });
  for (const options of [{ n: 0 }, { r: 4 }, { r: 1.5 }, { n: '3' }, { timeout: 1 }, { timeoutMs: 0 }, null])
    t.throws(() => quorumOf(options as never, 'r'), { code: 'KV_USAGE' });
});

test('the election option `expire` accepts a date or a duration and rejects other values', (t) => {
  const date = new Date(NOW_MS + 5000);
  for (const expire of [date, `${date}`, date.toISOString(), +date, `${+date}`, 5000, '5s'])
    t.is(electionRulesOf({ topic: 't', total: 1, expire }, NOW_MS).leftMs, 5000, `${expire}`);
  t.is(electionRulesOf({ topic: 't', total: 1, expire: new Date(0) }, NOW_MS).leftMs, 0);
  for (const expire of ['in 5', -1, Number.POSITIVE_INFINITY, new Date(Number.NaN)])
    t.throws(() => electionRulesOf({ topic: 't', total: 1, expire }, NOW_MS), { message: /expire must be/ });
});

test('V23: the number of votes needed to win an election (`min`) defaults to a simple majority, and must lie between that and the number of voters', (t) => {
  t.deepEqual(electionRulesOf({ topic: 't', total: 4 }, NOW_MS), { topic: 't', total: 4, min: 3, leftMs: 60_000 });
  for (const min of [2, 5])
    t.throws(() => electionRulesOf({ topic: 't', total: 4, min }, NOW_MS), { message: /from 3 to 4/ });
  t.throws(() => electionRulesOf({ topic: 't' } as never, NOW_MS), { message: /total/ });
});
