/** The frames that the auditor of native writes logs. */
import test from 'ava';
import { writeU16, writeU32 } from '../../../src/base/bytes.ts';
import { AuditTrail } from '../../../src/node/audit/audit-trail.ts';
import { withWriteAudit } from '../../../src/node/audit/write-auditor.ts';
import { DELK } from '../../../src/protocol/opcode.ts';
import { WRITE_KEY, WRITE_KEY_LENGTH, WRITE_SEQUENCE } from '../../../src/protocol/write.ts';

test('the auditor logs a forwarded write, but no retry, redirected write or truncated frame', (t) => {
  let lines = 0;
  const audit = new AuditTrail({ write: () => lines++ }, { secret: null, auditPrefixes: ['c/'] });
  const context = { audit, primaries: [], elected: new Set(), partitionCount: 1 };
  const handler = withWriteAudit(context as never, { frame: () => undefined } as never);
  const send = (sequence: number, routes = false, bodyEnd = WRITE_KEY + 3): number => {
    const buffer = Buffer.concat([Buffer.alloc(WRITE_KEY), Buffer.from('c/a')]);
    writeU32(buffer, WRITE_SEQUENCE, sequence);
    writeU16(buffer, WRITE_KEY_LENGTH, 3);
    const decoder = { opcode: DELK, buffer, bodyStart: 0, bodyEnd };
    handler.frame({ id: 1, heardAtMs: 0, routes, actor: { user: null }, decoder } as never);
    return lines;
  };
  t.deepEqual([send(1), send(1), send(2), send(3, true), send(4, false, WRITE_KEY + 2)], [1, 1, 2, 2, 2]);
});
