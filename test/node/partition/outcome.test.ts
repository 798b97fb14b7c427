import test from 'ava';
import { replyOutcome } from '../../../src/node/partition/outcome.ts';
import { WriteKind } from '../../../src/protocol/operations.ts';
import { Caller } from '../support/caller.ts';

test('a write whose status has no reply defined fails with KV_INTERNAL instead of succeeding', (t) => {
  const caller = new Caller();
  replyOutcome(WriteKind.put, 200, caller, 7, 1, 1, 0, 0);
  t.deepEqual(caller.read(), ['7 FAIL KV_INTERNAL']);
});
