/** The gate for an operation that a later protocol version adds. */
import test from 'ava';
import { defaultSettings } from '../../../src/node/settings.ts';
import { PROTOCOL_VERSION } from '../../../src/protocol/limits.ts';
import { PUTK } from '../../../src/protocol/opcode.ts';
import { operationOf } from '../../../src/protocol/operations.ts';
import { ScriptedNode } from '../../helpers/scripted-node.ts';
import { ScriptedClient } from '../support/scripted-client.ts';

const NEXT_VERSION = PROTOCOL_VERSION + 1;

// A file with this hook gets its own thread, and so its own copy of the operation table.
test.before(() => void Object.assign(operationOf(PUTK) as object, { minVersion: NEXT_VERSION }));

function clientOf(own: { protocolVersion: number; holdVersion?: number }): ScriptedClient {
  return new ScriptedClient(new ScriptedNode({ partitions: 1, own: { ...defaultSettings.own, ...own } }));
}

test('a write with a minVersion is rejected while the cluster version is lower, and other writes are not', (t) => {
  const client = clientOf({ protocolVersion: PROTOCOL_VERSION });
  const { kind, body } = client.write('PUTK', { key: 'k', payload: 'v' });
  t.is(kind, 'KV_VERSION');
  t.regex(`${body}`, new RegExp(`put requires cluster version ${NEXT_VERSION}; upgrade all nodes first`));
  t.is(client.write('DELK', { key: 'k' }).kind, 'DONE');
});

test('the rejection of a write with a minVersion names the hold that blocks it', (t) => {
  const client = clientOf({ protocolVersion: NEXT_VERSION, holdVersion: PROTOCOL_VERSION });
  t.regex(`${client.write('PUTK', { key: 'k', payload: 'v' }).body}`, /requires cluster version .*--hold-version/);
});

test('a write with a minVersion is applied once the cluster has that version', (t) => {
  t.is(clientOf({ protocolVersion: NEXT_VERSION }).write('PUTK', { key: 'k', payload: 'v' }).kind, 'DONE');
});
