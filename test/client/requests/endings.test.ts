import test from 'ava';
import { namesFirstKey } from '../../../src/client/requests/endings.ts';
import { KeyvalError } from '../../../src/errors.ts';
import { ATOM, MGET, PUTK, PUTS } from '../../../src/protocol/opcode.ts';
import type { OperationRow } from '../../../src/protocol/operation-row.ts';
import { operationOf } from '../../../src/protocol/operations.ts';

const NEW_OPCODE = 0x434f5056;

for (const [request, opcode, rowOpcode, forbidden, fenced] of [
  ['a write of one key', PUTK, PUTK, true, true],
  ['the commit of a transaction', ATOM, ATOM, false, true],
  ['the read of a transaction', MGET, MGET, false, true],
  ['a batch of rows', PUTS, PUTS, false, false],
  ['a newly added multi-key request', NEW_OPCODE, ATOM, false, false],
] as const) {
  const when = forbidden ? 'always' : fenced ? 'unless a key is forbidden' : 'never';
  test(`when ${request} fails, the error message includes its first key: ${when}`, (t) => {
    const operation = { opcode, row: operationOf(rowOpcode) as OperationRow, body: null };
    t.is(namesFirstKey(operation, new KeyvalError('KV_FORBIDDEN', 'rejected')), forbidden);
    t.is(namesFirstKey(operation, new KeyvalError('KV_FENCED', 'rejected')), fenced);
  });
}
