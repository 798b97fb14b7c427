/** Callbacks that run at the end of a socket read. */
import { setImmediate as nextTurn } from 'node:timers/promises';
import test from 'ava';
import { afterRead, deliverChunk } from '../../../src/io/net/after-read.ts';

function deliver(received: () => void): void {
  deliverChunk({ received, drained: () => undefined, ended: () => undefined }, new Uint8Array(1));
}

test("when a socket's read handler schedules several callbacks with afterRead(), the first runs as the handler returns and the rest later", async (t) => {
  const events: string[] = [];
  deliver(() => {
    afterRead(() => {
      events.push('first');
      afterRead(() => events.push('nested'));
    });
    afterRead(() => events.push('second'));
    events.push('handled');
  });
  afterRead(() => events.push('outside'));
  t.deepEqual(events, ['handled', 'first']);
  await nextTurn();
  t.deepEqual(events, ['handled', 'first', 'second', 'nested', 'outside']);
});

test("a callback that a socket's read handler scheduled with afterRead() still runs later if the handler throws", async (t) => {
  let runs = 0;
  const failing = (): void => {
    afterRead(() => (runs += 1));
    throw new Error('handler failed');
  };
  t.throws(() => deliver(failing), { message: 'handler failed' });
  deliver(() => undefined);
  t.is(runs, 0);
  await nextTurn();
  t.is(runs, 1);
});
