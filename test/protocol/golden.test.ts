/**
 * Tests the recorded frames of every protocol version. The code must always decode them to the same fields, and must
 * encode them to the same bytes while it supports their version. Add frames to golden/, but never change one.
 */
import { createHmac } from 'node:crypto';
import { readdirSync, readFileSync } from 'node:fs';
import test from 'ava';
import { Arena } from '../../src/base/arena.ts';
import { decodeCommand, decodeMap } from '../../src/cluster/cluster-map-codec.ts';
import { codes } from '../../src/errors.ts';
import { PartitionBackup } from '../../src/node/partition/partition-backup.ts';
import { PartitionReplica } from '../../src/node/partition/partition-replica.ts';
import * as opcodes from '../../src/protocol/opcode.ts';
import { PEER_RECORDS } from '../../src/protocol/peer-codec.ts';
import { PartitionState } from '../../src/state/partition-state.ts';
import { type DecodedFrame, decodeChunks, decodeOne } from '../helpers/decode.ts';
import { encoded } from '../helpers/encode.ts';
import { ScriptedNode } from '../helpers/scripted-node.ts';
import { bodyCodecs, writeFrame } from './golden/codecs.ts';
import { type BodyCodec, type Fields, hex } from './golden/layout.ts';

interface Golden {
  readonly file: string;
  readonly opcode: string;
  readonly messageId: number;
  readonly what: string;
  readonly fields: Fields;
  /**
   * True if fields have since been appended to this frame, so that this form is still decoded but no longer encoded.
   */
  readonly isFormer?: boolean;
}

const folder = new URL('./golden/', import.meta.url);
const versions = ['v1', 'v2', 'v3', 'v4', 'v5', 'v6', 'v7', 'v9', 'v10'] as const;
const manifest = versions.flatMap((version) => {
  const frames = JSON.parse(readFileSync(new URL(`${version}/manifest.json`, folder), 'utf8')) as Golden[];
  return frames.map((frame) => ({ ...frame, file: `${version}/${frame.file}`, what: `${frame.what} (${version})` }));
});

function bytesOf(file: string): Uint8Array {
  return new Uint8Array(Buffer.from(readFileSync(new URL(file, folder), 'utf8').replaceAll(/\s/g, ''), 'hex'));
}

function frameOf(file: string): DecodedFrame {
  return decodeOne(bytesOf(file));
}

for (const { file, opcode, messageId, what, fields, isFormer = false } of manifest) {
  test(`the golden ${opcode} frame ${file} decodes to its recorded fields`, (t) => {
    const frame = frameOf(file);
    t.is(frame.opcode, opcode);
    t.is(frame.messageId, messageId);
    t.deepEqual((bodyCodecs[opcode] as BodyCodec).read(frame.body), fields, what);
  });
  if (isFormer) continue;
  test(`encoding the fields of the golden ${opcode} frame ${file} yields its recorded bytes`, (t) => {
    const written = encoded((writer) => writeFrame(writer, opcode, messageId, fields));
    t.is(hex(written), hex(bytesOf(file)), what);
  });
}

test('every opcode has a golden frame', (t) => {
  const known = Object.entries(opcodes).flatMap(([name, opcode]) => (typeof opcode === 'number' ? [name] : []));
  t.deepEqual([...new Set(manifest.map(({ opcode }) => opcode))].sort(), known.sort());
});

test('the manifests of the golden frames list exactly the .hex files that exist', (t) => {
  const files = versions.flatMap((version) =>
    readdirSync(new URL(version, folder)).flatMap((name) => (name.endsWith('.hex') ? [`${version}/${name}`] : [])),
  );
  t.deepEqual(files.sort(), manifest.map(({ file }) => file).sort());
});

test('the authentication proofs in the golden client login frames are HMACs keyed with the shared secret', (t) => {
  const proof = (side: string): string => {
    const hmac = createHmac('sha256', 'golden secret').update(side);
    return hmac.update(frameOf('v1/helo.hex').body).update(frameOf('v1/chal.hex').body).digest('hex');
  };
  const fields = (file: string): Fields => (manifest.find((golden) => golden.file === file) as Golden).fields;
  t.is(fields('v1/prov.hex').proof, proof('caller'));
  t.is(fields('v9/wlcm.hex').proof, proof('callee'));
});

test("the authentication proofs in the golden node login are HMACs that cover the target's address", (t) => {
  const proof = (side: string, ...parts: readonly Uint8Array[]): Uint8Array => {
    return createHmac('sha256', 'golden secret').update(side).update(Buffer.concat(parts)).digest();
  };
  const proven = frameOf('v2/prov.hex').body;
  const called = proven.subarray(32);
  const ofCaller = proof('node caller', frameOf('v2/chal.hex').body, called, frameOf('v2/helo-member.hex').body);
  t.is(hex(proven.subarray(0, 32)), hex(ofCaller));
  const { body } = frameOf('v9/wlcm-node.hex');
  t.is(hex(body.subarray(10, 42)), hex(proof('node callee', ofCaller, body.subarray(0, 10), body.subarray(42))));
});

const requests =
  'GETK PUTK CASK DELK INCR TTLK RATE RSRV ATOM MGET POLL LCKK ULKK CNCL ATCH KEEP CLOS RNGE XPRT HASH BTCH PING STAT CLUS TABL'.split(
    ' ',
  );
/** The error codes with which a node rejects a request that it cannot parse. */
const misunderstood = [codes.KV_BAD_FRAME, codes.KV_UNKNOWN_OPCODE, codes.KV_BAD_REQUEST].map(({ wire }) => wire);

for (const { file, opcode, what } of manifest.filter(
  (golden) => requests.includes(golden.opcode) && golden.file !== 'v1/tabl-pushed.hex',
)) {
  test(`a node parses and replies to the golden ${opcode} request ${file}`, (t) => {
    const connection = new ScriptedNode({ partitions: 256 }).connect();
    t.is(decodeOne(connection.send(bytesOf('v9/helo.hex'))).opcode, 'WLCM');
    if (file === 'v1/putk-uploaded.hex') connection.send(uploadedPieces());
    const replies = decodeChunks([connection.send(bytesOf(file))]);
    t.true(replies.length > 0, `the node replies to: ${what}`);
    for (const reply of replies) {
      const isRefused = reply.opcode === 'FAIL' && misunderstood.includes(Buffer.from(reply.body).readUInt16BE(0));
      t.false(isRefused, Buffer.from(reply.body).toString('latin1', 2));
    }
  });
}

/** Returns the upload that putk-uploaded.hex refers to, with stge.hex as its middle chunk. */
function uploadedPieces(): Uint8Array {
  const piece = (offset: number, bytes: number): Uint8Array =>
    encoded((writer) =>
      writeFrame(writer, 'STGE', 1, { upload: 9, total: 70_000, offset, bytes: hex(new Uint8Array(bytes)) }),
    );
  const golden = bytesOf('v1/stge.hex');
  const goldenEnd = 65_536 + decodeOne(golden).body.length - 12;
  return new Uint8Array(Buffer.concat([piece(0, 65_536), golden, piece(goldenEnd, 70_000 - goldenEnd)]));
}

test('a backup replica accepts the log entries of the golden append (APND) frame', (t) => {
  const { body } = frameOf('v1/apnd.hex');
  const kept = new PartitionReplica(3, (takeUpload) => new PartitionState(new Arena(), takeUpload));
  const backup = new PartitionBackup(kept, 1_750_000_007, 0);
  let at = PEER_RECORDS;
  for (let count = 0; count < 2; count += 1) {
    const end = at + 4 + Buffer.from(body).readUInt32BE(at);
    t.true(backup.record(body, at, end, 0));
    at = end;
  }
  t.is(backup.ackStatus, 0);
  t.deepEqual(kept.core.last, { epoch: 1_750_000_001, operation: 2 });
  t.is(kept.applied, 1, 'the barrier is committed, the put is not');
});

test('the golden Raft proposal (PROP) frame decodes to a command that marks a node as down', (t) => {
  const command = { kind: 'down', slot: 2, incarnation: '0102030405060708', nowMs: 1_750_000_009_000 };
  t.deepEqual(decodeCommand(frameOf('v1/prop.hex').body), command);
});

test('the golden GONE frame decodes to cluster metadata that lists the removed node', (t) => {
  t.deepEqual(decodeMap(frameOf('v3/gone.hex').body)?.removed, [2]);
});
