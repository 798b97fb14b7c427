/** Tests when the chaos tool considers a cluster healthy, based on what the nodes report. */
import test from 'ava';
import { type ClusterView, KeyvalError } from '../../../src/index.ts';
import { findBlocker, partitionsOf } from '../../../tools/chaos/who-is-who.ts';

interface Said {
  readonly commander?: string;
  readonly term?: number;
  readonly up?: number;
  readonly ok?: number;
  readonly state?: string;
}

function view(
  address: string,
  { commander = 'a', term = 1, up = 2, ok = 2, state = 'member' }: Said = {},
): ClusterView {
  const partitions = { total: 2, ok, incomplete: 2 - ok, belowMin: 0, withoutPrimary: 0, lost: 0 };
  const answer = { node: { address, state, waitsFor: '', commander, term }, cluster: { members: { up }, partitions } };
  return { endpoint: address, answer } as ClusterView;
}

test('a cluster counts as healthy only if all nodes are up, agree on the Raft leader and are fully replicated', (t) => {
  t.is(findBlocker([view('a'), view('b')], 2), null);
  const silent: ClusterView = { endpoint: 'b', error: new KeyvalError('KV_DEADLINE', 'does not answer') };
  for (const [other, blocker] of [
    [silent, /b: does not answer/],
    [view('b', { state: 'joining' }), /b is joining/],
    [view('b', { commander: '' }), /b follows nobody, not a/],
    [view('b', { commander: 'b', term: 2 }), /a follows a, not b/],
    [view('b', { up: 1 }), /b knows of 1 members/],
    [view('b', { ok: 1 }), /b: of 2 partitions 1 incomplete/],
  ] as const)
    t.regex(findBlocker([view('a'), other], 2) ?? '', blocker);
  t.is(findBlocker([view('a', { commander: '' })], 1), 'there is no commander');
  t.regex(findBlocker([view('a')], 2) ?? '', /knows of 2 members|1 members are known/);
});

test('partitionsOf returns the partitions whose primary is the given node', (t) => {
  const now = { primaries: ['b', null, 'a', 'b'], commander: 'b', identity: '' };
  t.deepEqual(partitionsOf(now, 'b'), [0, 3]);
  t.deepEqual(partitionsOf(now, 'c'), []);
});
