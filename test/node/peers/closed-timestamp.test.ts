/** R13: the time up to which a primary has sent all commits, as derived from its heartbeats. */
import test from 'ava';
import { ClosedTimestamp } from '../../../src/node/peers/closed-timestamp.ts';

const VERSION = 3;

/** A heartbeat that the peer sent at `sent` on its clock. It echoes this node's heartbeat from time `asked`. */
interface Beat {
  readonly sent: number;
  readonly asked?: number;
  readonly vouches?: boolean;
  readonly version?: number;
}

function heard(beats: readonly Beat[], applied = VERSION): ClosedTimestamp {
  const time = new ClosedTimestamp();
  for (const beat of beats) hear(time, beat, applied);
  return time;
}

function hear(time: ClosedTimestamp, beat: Beat, applied = VERSION): void {
  const { sent, asked = Number.NEGATIVE_INFINITY, vouches = true, version = VERSION } = beat;
  time.onHeartbeat(vouches, sent * 1000, asked, version, applied);
}

test('R13: from two successive heartbeats of the primary, a backup can derive a time before which it has every committed write', (t) => {
  const time = heard([
    { sent: 70_000, asked: 400 },
    { sent: 70_100, asked: 500 },
  ]);
  t.is(time.untilMs, 500 - 120);
  t.is(time.version, VERSION);
});

test('R13: a single heartbeat does not prove that a backup is up to date', (t) => {
  t.is(heard([{ sent: 70_000, asked: 400 }]).untilMs, Number.NEGATIVE_INFINITY);
});

for (const [title, first, second] of [
  ['the first one lacks the up-to-date flag', { sent: 1, vouches: false }, { sent: 2, asked: 500 }],
  ['the second one lacks the up-to-date flag', { sent: 1 }, { sent: 2, asked: 500, vouches: false }],
  ['they do not echo a timestamp of the backup', { sent: 1 }, { sent: 2 }],
  ['the peer has a newer cluster map than this node', { sent: 1 }, { sent: 2, asked: 500, version: VERSION + 1 }],
  ['the clock of the peer went back', { sent: 9 }, { sent: 2, asked: 500 }],
] as const) {
  test(`R13: two heartbeats do not prove that a backup is up to date when ${title}`, (t) => {
    t.is(heard([first, second]).untilMs, Number.NEGATIVE_INFINITY);
  });
}

test('R13: when the primary pauses for a long time between two heartbeats, a backup considers itself up to date only as of the start of the pause', (t) => {
  const time = heard([{ sent: 0 }, { sent: 100, asked: 1000 }, { sent: 60_100, asked: 61_000 }]);
  t.is(time.untilMs, 1000 - 120, 'what was committed before it slept may not have been told');
});

test('R13: when the cluster configuration changes between two heartbeats of the primary, a backup counts as up to date only under the older configuration', (t) => {
  const time = heard([
    { sent: 0, version: 1 },
    { sent: 100, asked: 1000, version: 2 },
  ]);
  t.is(time.version, 1);
});

test('R13: after a reconnect, a backup needs two new heartbeats to prove again that it is up to date', (t) => {
  const time = heard([{ sent: 0 }, { sent: 100, asked: 1000 }]);
  time.linkChanged();
  hear(time, { sent: 200, asked: 1100 });
  t.is(time.untilMs, 1000 - 120);
  hear(time, { sent: 300, asked: 1200 });
  t.is(time.untilMs, 1200 - 120);
});

test('R12, R13: after its clock jumps, a backup counts as up to date again only when a heartbeat of the primary echoes a timestamp from after the jump', (t) => {
  const time = heard([{ sent: 0 }, { sent: 100, asked: 1000 }]);
  time.void(1500);
  t.is(time.untilMs, Number.NEGATIVE_INFINITY);
  hear(time, { sent: 200 });
  hear(time, { sent: 300, asked: 1400 });
  t.is(time.untilMs, Number.NEGATIVE_INFINITY);
  hear(time, { sent: 400, asked: 1600 });
  t.is(time.untilMs, 1600 - 120);
});
