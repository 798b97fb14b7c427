/** The limits of the audit trail and of a client's announcements. */
import test from 'ava';
import type { NodeLink } from '../../../src/client/connection/node-link.ts';
import { Announcements } from '../../../src/client/requests/announcements.ts';
import { User } from '../../../src/node/access/user.ts';
import { type Actor, AuditTrail } from '../../../src/node/audit/audit-trail.ts';
import { auditAnnouncement, auditClusterRequest } from '../../../src/node/audit/cluster-actions.ts';

const actorOf = (name: string): Actor => ({
  user: new User(name),
  address: 'host:1',
  protocol: 'native',
  client: 'app',
});
const [ann, bob] = [actorOf('ann'), actorOf('bob')];

function createTrail(isBackedUp = () => false): { trail: AuditTrail; lines: Record<string, unknown>[] } {
  const lines: Record<string, unknown>[] = [];
  const trail = new AuditTrail(
    { write: (_, __, fields) => lines.push(fields), isBackedUp },
    { secret: null, auditPrefixes: ['c/'] },
  );
  return { trail, lines };
}

for (const [state, allowed] of [
  ['idle', 1000],
  ['backed up', 10],
] as const) {
  test(`a flood drops and counts only the lines of its user and kind while the log is ${state}`, (t) => {
    let isBackedUp = state !== 'idle';
    const { trail, lines } = createTrail(() => isBackedUp);
    for (let count = 0; count < 1500; count += 1) trail.recordWrite(ann, 'put', Buffer.from('c/a'));
    t.is(lines.splice(0).length, allowed);
    trail.recordWrite(bob, 'put', Buffer.from('c/a'));
    trail.record('admin', ann, 'load', 'cluster');
    isBackedUp = false;
    trail.tick(10_000);
    trail.recordWrite(ann, 'put', Buffer.from('c/a'));
    t.like(lines, [
      { user: 'bob' },
      { action: 'load' },
      { user: 'ann', target: 'write', lines: 1500 - allowed },
      { action: 'write' },
    ]);
  });
}

test('the trail escapes and shortens a key, and matches no prefix beyond its end', (t) => {
  const { trail, lines } = createTrail();
  trail.recordWrite(ann, 'put', Buffer.from('c/a'), 0, 1);
  trail.recordWrite(ann, 'put', Buffer.from(`c/\n\xff${'k'.repeat(65_000)}`, 'latin1'));
  t.deepEqual(
    lines.map(({ target }) => target),
    [`c/\\n\\xff${'k'.repeat(252)}…`],
  );
});

test('an announcement cannot choose its user, its address or an action that nodes log', (t) => {
  const { trail, lines } = createTrail();
  t.false(auditAnnouncement(trail, ann, { command: 'announce', action: 'import', target: 1 }));
  auditAnnouncement(trail, ann, { command: 'announce', action: 'recover', target: 't', user: 'bob', address: 'x' });
  t.deepEqual(lines, [{ ...ann, user: 'ann', action: 'other', target: 't', reportedByClient: true }]);
});

test('a polled change has one line, the same change later has another, and a trial has none', (t) => {
  const { trail, lines } = createTrail();
  for (const isDone of [false, false, true, false])
    auditClusterRequest(trail, ann, { command: 'remove', address: 'a:1' }, { isDone }, null);
  auditClusterRequest(trail, ann, { command: 'load', acceptsLoss: true }, { isDone: false }, null);
  for (const isTrial of [true, false]) auditClusterRequest(trail, ann, { command: 'reform', isTrial }, {}, null);
  t.deepEqual(
    lines.map(({ action }) => action),
    ['remove-member', 'remove-member', 'load', 'recover'],
  );
});

test('a client reports how many announcements it has dropped', (t) => {
  const { trail, lines } = createTrail();
  const write = (_: number, __: number, body: Buffer): boolean => auditAnnouncement(trail, ann, JSON.parse(`${body}`));
  const announcements = new Announcements();
  for (let count = 0; count < 1005; count += 1) announcements.add('delete-prefix', 'p/');
  announcements.send({ frames: { write } } as unknown as NodeLink);
  trail.endWindow();
  t.deepEqual(lines.slice(1000), [{ user: 'ann', action: 'lines-dropped', target: 'reported', lines: 5 }]);
});

test('audited prefixes ignore their order, surrounding spaces and a final asterisk', (t) => {
  const trailOf = (...auditPrefixes: string[]) => new AuditTrail({ write() {} }, { secret: null, auditPrefixes });
  t.true(trailOf('*').covers(Buffer.from('any')));
  t.true(trailOf(' b/*').covers(Buffer.from('b/1')));
  t.false(trailOf(' b/*').covers(Buffer.from('a/1')));
  t.is(trailOf('a/', ' b/*').fingerprint, trailOf('b/', 'a/').fingerprint);
  t.is(new Set([trailOf(), trailOf('*'), trailOf('a/')].map(({ fingerprint }) => fingerprint)).size, 3);
});

test('a reported deletion is marked if the user may not write its prefix', (t) => {
  const { trail, lines } = createTrail();
  const actor = { ...ann, user: new User('ann', { write: ['a/'] }) };
  for (const target of ['a/1', 'b/'])
    auditAnnouncement(trail, actor, { command: 'announce', action: 'delete-prefix', target });
  t.deepEqual(
    lines.map((line) => line.lacksPermission),
    [undefined, true],
  );
});
