import test from 'ava';
import { replyOutcome } from '../../../src/node/partition/outcome.ts';
import { WriteKind } from '../../../src/protocol/operations.ts';
import { Caller } from '../support/caller.ts';

test('when a write ends with an unknown internal status code, the client gets KV_INTERNAL instead of a success reply', (t) => {
  const caller = new Caller();
  replyOutcome(WriteKind.put, 200, caller, 7, 1, 1, 0, 0);
  t.deepEqual(caller.read(), ['7 FAIL KV_INTERNAL']);
});
