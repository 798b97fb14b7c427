/**
 * Checks docs/internals/protocol.md against the code. The tests compare its tables with constants and replay its
 * examples against a node.
 */

import test from 'ava';
import { codes } from '../../src/errors.ts';
import * as atomic from '../../src/protocol/atomic-codec.ts';
import * as client from '../../src/protocol/client-codec.ts';
import * as exporting from '../../src/protocol/export-codec.ts';
import * as limits from '../../src/protocol/limits.ts';
import * as loading from '../../src/protocol/load-codec.ts';
import * as opcodes from '../../src/protocol/opcode.ts';
import { WriteKind } from '../../src/protocol/operations.ts';
import * as peer from '../../src/protocol/peer-codec.ts';
import * as polling from '../../src/protocol/poll-codec.ts';
import * as ranging from '../../src/protocol/range-codec.ts';
import { VINE_KEY, VINE_KEY_LENGTH } from '../../src/protocol/vine-codec.ts';
import {
  LOCK_DELAY,
  LOCK_FLOW,
  LOCK_LABEL,
  WRITE_ATTACH_EPOCH,
  WRITE_EPOCH,
  WRITE_FLAGS,
  WRITE_KEY,
  WRITE_KEY_LENGTH,
  WRITE_LOWEST_UNANSWERED,
  WRITE_SEQUENCE,
  WRITE_SPAN,
} from '../../src/protocol/write.ts';
import { EntryKind } from '../../src/replication/entry-kind.ts';
import { Part } from '../../src/state/snapshot/layout.ts';
import { decodeOne } from '../helpers/decode.ts';
import {
  errorPageCodes,
  example,
  headerOf,
  headings,
  numberIn,
  type Table,
  tables,
  tableUnder,
  unquoted,
} from '../helpers/protocol-document.ts';
import { ScriptedNode } from '../helpers/scripted-node.ts';

test('the documented error numbers match the code', (t) => {
  t.deepEqual(
    tableUnder('FAIL', 1).rows.map(([code = '', number = '']) => [unquoted(code), numberIn(number)]),
    Object.entries(codes).map(([code, { wire }]) => [code, wire]),
  );
});

// docs.slow.test.ts compares the other columns of that page with the code.
test('errors.md describes every error code, and no other', (t) => {
  t.deepEqual(errorPageCodes(), new Set(Object.keys(codes)));
});

test('protocol.md states the current protocol version in its headings and its handshake (HELO) table', (t) => {
  t.true(headings.includes(`Client protocol, version ${limits.PROTOCOL_VERSION}`));
  t.true(headings.includes(`Protocol between nodes, version ${limits.PROTOCOL_VERSION}`));
  const [, , , meaning = ''] = tableUnder('HELO').rows.find(([, field]) => field === 'version') ?? [];
  t.regex(meaning, new RegExp(`currently ${limits.PROTOCOL_VERSION}\\.`));
});

test('every protocol limit is documented with its value', (t) => {
  const documented = Object.fromEntries(
    tableUnder('Limits').rows.map(([, limit = '', name = '']) => [unquoted(name), numberIn(limit)]),
  );
  const elsewhere = [
    'PROTOCOL_VERSION',
    'PROTOCOL_VERSION_OLDEST',
    'WAVE_VERSION',
    'FRAME_HEADER_BYTES',
    'FRAME_LENGTH_MIN',
  ];
  const known = Object.entries(limits).filter(
    ([name, value]) => typeof value === 'number' && !elsewhere.includes(name),
  );
  t.deepEqual(documented, Object.fromEntries(known));
});

const known = Object.entries(opcodes).flatMap(([name, opcode]) => (typeof opcode === 'number' ? [name] : []));

test('protocol.md documents exactly the opcodes that the code defines', (t) => {
  const ofHeadings = headings.filter((heading) => /^[A-Z]{4}$/.test(heading));
  const sections = ['Requests', 'Status and administration', 'Writes'];
  const ofTables = tables.filter(({ heading }) => sections.includes(heading)).flatMap(opcodesIn);
  const ofPeers = tables.filter(({ columns }) => columns[0] === 'frame').flatMap(opcodesIn);
  t.deepEqual([...new Set([...ofHeadings, ...ofTables, ...ofPeers])].sort(), known.sort());
});

function opcodesIn(table: Table): string[] {
  const cells = table.rows.flat();
  return cells.flatMap((cell) => [...cell.matchAll(/`([A-Z]{4})`/g)].map((match) => match[1] as string));
}

const sizes: Readonly<Record<string, number>> = { u8: 1, u16: 2, u32: 4, u48: 6, u64: 8, i64: 8 };

/** Returns the size of a fixed-size field in bytes, or null for a variable-size field. */
function sizeOf(type: string): number | null {
  const counted = /^(\d+) (?:bytes|letters)$/.exec(type);
  return counted === null ? (sizes[type] ?? null) : Number(counted[1]);
}

for (const { heading, rows } of tables.filter((table) => table.columns[0] === 'offset')) {
  test(`in the protocol.md table under '${heading}' that starts with ${rows[0]?.[1]}, each offset is the sum of the preceding field sizes`, (t) => {
    let at: number | null = rows[0]?.[0] === '·' ? null : 0;
    for (const [offset = '', field = '', type = ''] of rows) {
      t.is(offset, at === null ? '·' : String(at), field);
      const size = sizeOf(type);
      at = at === null || size === null ? null : at + size;
    }
  });
}

/** The offset at which the code reads each documented field. */
const places: readonly [heading: string, field: string, at: number, table?: number][] = [
  ['Operations', 'key', atomic.OPERATION_HEAD_BYTES],
  ['ATOM', 'reason', atomic.FAILED_REASON],
  ['ATOM', 'index', atomic.FAILED_INDEX],
  ['MGET', 'key', client.READ_KEY],
  ['MGOT', 'values', atomic.FAILED_REASON],
  ['POLL', 'flags', polling.POLL_FLAGS],
  ['POLL', 'cluster', polling.POLL_CLUSTER],
  ['POLL', 'count', polling.POLL_COUNT],
  ['POLL', 'range', polling.POLL_RANGE],
  ['PLLD', 'sections', polling.POLLED_SECTIONS],
  ['PLLD', 'head', polling.SECTION_HEAD, 1],
  ['PLLD', 'batches', polling.SECTION_BATCHES, 1],
  ['PLLD', 'events', polling.BATCH_EVENTS, 3],
  ['PLLD', 'value length', polling.EVENT_VALUE_LENGTH, 4],
  ['PLLD', 'key', polling.EVENT_KEY, 4],
  ['GETK', 'flags', client.READ_FLAGS],
  ['GETK', 'key', client.READ_KEY],
  ['Writes', 'attachment', WRITE_ATTACH_EPOCH],
  ['Writes', 'sequence', WRITE_SEQUENCE],
  ['Writes', 'watermark', WRITE_LOWEST_UNANSWERED],
  ['Writes', 'flags', WRITE_FLAGS],
  ['Writes', 'span', WRITE_SPAN],
  ['Writes', 'revision', WRITE_EPOCH],
  ['Writes', 'key length', WRITE_KEY_LENGTH],
  ['Writes', 'key', WRITE_KEY],
  ['Acquiring a lock', 'flow', LOCK_FLOW],
  ['Acquiring a lock', 'delay', LOCK_DELAY],
  ['Acquiring a lock', 'label', LOCK_LABEL],
  ['Gossip', 'key length', VINE_KEY_LENGTH],
  ['Gossip', 'key', VINE_KEY],
  ['ATCH', 'partition', client.ATTACH_PARTITION],
  ['ATCH', 'session', client.ATTACH_SESSION],
  ['ATCH', 'lease', client.ATTACH_LEASE],
  ['ATCH', 'name', client.ATTACH_NAME_LENGTH],
  ['KEEP', 'count', client.KEEP_COUNT],
  ['KEEP', 'partitions', client.KEEP_PARTITIONS],
  ['RNGE', 'entries max', ranging.RANGE_ENTRIES_MAX],
  ['RNGE', 'partition count', ranging.RANGE_PARTITION_COUNT],
  ['RNGE', 'to length', ranging.RANGE_TO_LENGTH],
  ['RNGE', 'prefix', ranging.RANGE_PREFIX],
  ['RNGD', 'count', ranging.RANGED_COUNT],
  ['RNGD', 'skipped', ranging.RANGED_SKIPPED],
  ['STGE', 'total', client.UPLOAD_TOTAL],
  ['STGE', 'bytes', client.UPLOAD_BYTES],
  ['GOTK', 'revision', client.GOT_EPOCH],
  ['GOTK', 'time to live', client.GOT_TTL],
  ['GOTK', 'value', client.GOT_VALUE],
  ['DONE', 'revision', client.DONE_EPOCH],
  ['DONE', 'payload', client.DONE_PAYLOAD],
  ['LOST', 'token', client.LOST_TOKEN],
  ['LOST', 'cause', client.LOST_CAUSE],
  ['MOVD', 'member', client.MOVED_MEMBER],
  ['MOVD', 'flags', client.MOVED_FLAGS],
  ['FAIL', 'text', client.FAIL_TEXT],
  ['FRAG', 'bytes', client.FRAG_BYTES],
  ['XPRT', 'flags', exporting.EXPORT_FLAGS],
  ['XPRT', 'partition', exporting.EXPORT_PARTITION],
  ['XPRT', 'snapshot', exporting.EXPORT_SNAPSHOT],
  ['XPRT', 'rows max', exporting.EXPORT_ROWS_MAX],
  ['XPRT', 'prefix length', exporting.EXPORT_PREFIX_LENGTH],
  ['XPRT', 'prefix', exporting.EXPORT_PREFIX],
  ['XPRD', 'revision', exporting.EXPORTED_EPOCH],
  ['XPRD', 'partition', exporting.EXPORTED_PARTITION],
  ['XPRD', 'snapshot', exporting.EXPORTED_SNAPSHOT],
  ['XPRD', 'length', exporting.EXPORTED_LENGTH],
  ['XPRD', 'rows', exporting.EXPORTED_ROWS],
  ['XPRD', 'check', exporting.EXPORTED_CHECK],
  ['XPRD', 'text', exporting.EXPORTED_TEXT],
  ['HASH', 'kind', exporting.HASH_KIND],
  ['HASH', 'partition', exporting.HASH_PARTITION],
  ['HASH', 'revision', exporting.HASH_EPOCH],
  ['HASH', 'key length', exporting.HASH_KEY_LENGTH],
  ['HASH', 'key', exporting.HASH_KEY],
  ['HSHD', 'revision', exporting.HASHED_EPOCH],
  ['HSHD', 'count', exporting.HASHED_COUNT],
  ['HSHD', 'digest', exporting.HASHED_DIGEST],
  ['LOAD', 'flags', loading.LOAD_FLAGS],
  ['LOAD', 'lines', loading.LOAD_LINES],
  ['LODD', 'failed', loading.LOADED_FAILED],
  ['LODD', 'count', loading.LOADED_COUNT],
  ['LODD', 'failures', loading.LOADED_FAILURES],
];

/** The same for the layouts in the header of peer-codec.ts. */
const peerOffsets: readonly [opcode: string, field: string, at: number][] = [
  ['ACKN', 'status', peer.ACK_STATUS],
  ['ACKN', 'configuration', peer.ACK_CONFIGURATION],
  ['ACKN', 'epoch', peer.ACK_EPOCH],
  ['ACKN', 'operation', peer.ACK_OPERATION],
  ['BEAT', 'flags', peer.BEAT_FLAGS],
  ['BEAT', 'version', peer.BEAT_VERSION],
  ['BEAT', 'sent', peer.BEAT_SENT],
  ['BEAT', 'echo', peer.BEAT_ECHO],
  ['STLL', 'nodeId', peer.STALL_NODE],
  ['STLL', 'stalledMs', peer.STALL_MS],
  ['CONF', 'epoch', peer.NAMED_EPOCH],
  ['CNFD', 'epoch', peer.NAMED_EPOCH],
  ['LRLS', 'epoch', peer.NAMED_EPOCH],
  ['REPT', 'count', peer.NAMED_REST],
  ['WISH', 'slot', peer.NAMED_REST],
  ['SNAP', 'configuration', peer.SNAP_CONFIGURATION],
  ['SNAP', 'number', peer.SNAP_NUMBER],
  ['SNAP', 'slice', peer.SNAP_SLICE],
  ['SNPD', 'status', peer.SNAPPED_STATUS],
];

test('the documented codes for transaction operations, transaction failures and watch poll statuses match the code', (t) => {
  const numbers = (heading: string, table: number): number[] =>
    tableUnder(heading, table).rows.map(([number = '']) => numberIn(number));
  t.deepEqual(numbers('Operations', 1), Object.values(atomic.AtomicKind));
  t.deepEqual(numbers('ATOM', 1), Object.values(atomic.AtomicFailure));
  t.deepEqual(numbers('PLLD', 2), Object.values(polling.PollStatus));
});

test('the documented field offsets match the offsets in the code', (t) => {
  for (const [heading, field, at, table] of places) {
    const row = tableUnder(heading, table).rows.find(([, name]) => name === field);
    t.is(row?.[0], String(at), `${heading} ${field}`);
  }
});

/** Returns the fields and offsets that the header of peer-codec.ts gives for a frame, or for its records if any. */
function peerLayout(opcode: string): [field: string, at: number][] {
  const header = headerOf('protocol/peer-codec.ts').replaceAll(/\|\n \* +/g, '| ');
  const [, frame = '', record] = new RegExp(` {3}${opcode} {3}(.*)(?:\\n \\* +record: (.*))?`).exec(header) ?? [];
  let next = 0;
  return (record ?? frame).split(' | ').map((field) => {
    const [name = '', ...type] = field.split(' ');
    const at = next;
    next += sizeOf(type.join(' ')) ?? Number.NaN;
    return [name, at];
  });
}

test('the layouts in the header of peer-codec.ts match the offsets in the code', (t) => {
  for (const [opcode, field, at] of peerOffsets) t.is(new Map(peerLayout(opcode)).get(field), at, `${opcode} ${field}`);
  t.deepEqual(peerLayout('APND'), [
    ['length', peer.RECORD_LENGTH],
    ['partition', peer.RECORD_PARTITION],
    ['configuration', peer.RECORD_CONFIGURATION],
    ['epoch', peer.RECORD_EPOCH],
    ['operation', peer.RECORD_OPERATION],
    ['commit', peer.RECORD_COMMIT],
    ['kind', peer.RECORD_KIND],
    ['timeMs', peer.RECORD_TIME],
    ['body', peer.RECORD_BODY],
  ]);
});

test('the documented types of replication log entries match the code', (t) => {
  const documented = tableUnder('APND').rows.map(([kind]) => Number(kind));
  t.deepEqual(
    documented,
    [...Object.values(EntryKind), ...Object.values(WriteKind)].sort((one, other) => one - other),
  );
});

test('the documented tags of the sections of a snapshot match the code', (t) => {
  const parts = [...headerOf('state/snapshot/layout.ts').matchAll(/^ \* {5,6}(\d+) (\w+)/gm)];
  t.deepEqual(Object.fromEntries(parts.map(([, tag, name]) => [name, Number(tag)])), Part);
});

/** Sends the example's client frames to a node and checks that the replies match the document byte for byte. */
const play = test.macro<[language: string, secret: string | null]>((t, language, secret) => {
  const node = new ScriptedNode({ secret: secret === null ? null : Buffer.from(secret) });
  const connection = node.connect();
  let answer: Buffer = Buffer.alloc(0);
  for (const { from, bytes, lines } of example(language)) {
    t.notThrows(() => decodeOne(bytes), lines);
    if (from === 'client') {
      t.is(answer.length, 0, 'the document lists every frame that the node sent');
      answer = connection.send(bytes);
      continue;
    }
    if (answer.length === 0) {
      // The first lock is granted after Raft has committed its lease bound (L15).
      node.advance(100);
      answer = connection.received();
    }
    t.is(answer.subarray(0, bytes.length).toString('hex'), bytes.toString('hex'), lines);
    answer = answer.subarray(bytes.length);
  }
  t.is(answer.length, 0);
});

test('a node replies to the example session in protocol.md exactly as documented', play, 'session', null);
test('a node with a secret replies to the example login in protocol.md exactly as documented', play, 'login', 'secret');
