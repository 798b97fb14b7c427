/** Requests that are parked until their partition is served. */
import test from 'ava';
import { NO_OWNER } from '../../../src/node/connection/connection.ts';
import type { NodeContext } from '../../../src/node/context.ts';
import { DEFERRED_REPLY_BYTES_MAX, ParkedRequests, timeLeftOf } from '../../../src/node/partition/parked-requests.ts';
import { Until } from '../../../src/node/partition/primary-host.ts';
import { LCKK, RNGE, ULKK } from '../../../src/protocol/opcode.ts';
import { write } from '../../helpers/bodies.ts';
import { Caller } from '../support/caller.ts';
import { contextOf } from '../support/context.ts';

/** A node that is about to be primary of partition 0. */
class ElectedNode {
  readonly context: NodeContext = contextOf({ primaries: [null], elected: new Set([0]) });
  /** The message ID and the session owner of each resumed request. */
  readonly handled: string[] = [];
  readonly parked = new ParkedRequests(this.context, (to, _, messageId) => {
    this.handled.push(`${messageId} of ${to.owner}`);
  });

  park(link: Caller, messageId: number, opcode: number): void {
    const body = Uint8Array.from(write({ attachment: 1n, sequence: messageId, key: 'k' }));
    this.parked.park(0, Until.serving, link, messageId, opcode, body);
  }
}

test('L6: when a forwarded request has to wait for a new primary to take over, it still runs with the identity of the client that sent it', (t) => {
  const node = new ElectedNode();
  const link = new Caller();
  for (const [messageId, owner] of [
    [1, 'aa'],
    [2, 'bb'],
    [3, NO_OWNER],
  ] as const) {
    link.owner = owner;
    node.park(link, messageId, messageId === 2 ? ULKK : LCKK);
  }
  link.owner = 'cc'; // The owner of the next request, whose OWNR frame has already arrived.
  node.parked.retry();
  t.deepEqual(node.handled, []);
  node.context.elected.clear();
  node.parked.retry();
  t.deepEqual(node.handled, ['1 of aa', '2 of bb', `3 of ${NO_OWNER}`]);
  t.is(link.owner, 'cc');
});

test('a read that had to wait fails with KV_OVERLOADED if its connection has too many unsent replies', (t) => {
  const context = contextOf({ primaries: [null] });
  const caller = new Caller();
  const served: number[] = [];
  Object.defineProperty(caller.frames, 'queuedBytes', { get: () => served.length * DEFERRED_REPLY_BYTES_MAX });
  const parked = new ParkedRequests(context, (_to, _opcode, messageId) => void served.push(messageId));
  for (const [index, opcode] of [RNGE, RNGE, RNGE, ULKK].entries())
    parked.park(0, Until.serving, caller, index + 1, opcode, Uint8Array.of(0, 0, 0xff, 0xff));
  parked.retry();
  t.deepEqual(served, [1, 2, 4]);
  t.deepEqual(caller.read(), ['3 FAIL KV_OVERLOADED']);
});

test('when a request without a deadline waits for its partition to become available, floating-point rounding does not give it a deadline', (t) => {
  // For about a quarter of these readings, (nowMs + 0xffffffff) - nowMs is slightly more than 0xffffffff.
  for (let step = 1; step <= 100; step += 1) {
    const context = contextOf({ primaries: [null], nowMs: 1000 + step / 7 });
    const resumed: number[] = [];
    const parked = new ParkedRequests(context, (_to, _opcode, _messageId, body) => void resumed.push(timeLeftOf(body)));
    parked.park(0, Until.serving, new Caller(), 1, RNGE, Uint8Array.of(0xff, 0xff, 0xff, 0xff));
    parked.retry();
    t.deepEqual(resumed, [0xffff_ffff], `at ${context.nowMs} ms`);
  }
});
