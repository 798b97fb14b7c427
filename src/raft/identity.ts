/**
 * Reads and writes the identity file, which records the node and the cluster that own a state directory. The file is
 * always replaced atomically. The node ID is generated randomly once. The cluster is empty until the node bootstraps or
 * joins a cluster, and `promise` holds the state that the bootstrap protocol must persist until then.
 *
 *     "KVIDEN" | format u16 | node u48 | cluster length u8, UTF-8 | promise length u32, bytes | checksum u32
 */

import { crc32 } from 'node:zlib';
import { ByteReader } from '../base/byte-reader.ts';
import { ByteWriter } from '../base/byte-writer.ts';
import { startsWith } from '../base/bytes.ts';
import type { Disk, DiskStep } from '../base/ports.ts';
import type { NodeId } from './messages.ts';
import { DISK_FORMAT } from './segment.ts';
import { damaged, foreignFiles, missing, newerFormat } from './state-errors.ts';

export const IDENTITY_FILE = 'identity';

export interface Identity {
  readonly node: NodeId;
  /** The cluster that the node belongs to, or '' if it has never been in one. Only then may it bootstrap a cluster. */
  readonly cluster: string;
  readonly promise: Uint8Array;
}

const encoder = new TextEncoder();
const decoder = new TextDecoder();
const MAGIC: Uint8Array = encoder.encode('KVIDEN');
const FORMAT_AT = 6;

export function encodeIdentity({ node, cluster, promise }: Identity): Uint8Array {
  const name = encoder.encode(cluster);
  const writer = new ByteWriter();
  writer.bytes(MAGIC);
  writer.u16(DISK_FORMAT);
  writer.u48(node);
  writer.u8(name.length);
  writer.bytes(name);
  writer.u32(promise.length);
  writer.bytes(promise);
  writer.u32(crc32(writer.finish()));
  return writer.finish();
}

export function identityStep(identity: Identity): DiskStep {
  return { kind: 'create', name: IDENTITY_FILE, bytes: encodeIdentity(identity) };
}

/**
 * Reads the identity file of a state directory and syncs it to disk. Returns null if the directory is unused.
 * @throws KeyvalError KV_STATE if the file is corrupt, or missing although a log exists; KV_VERSION if its format is
 *   unsupported; KV_USAGE if the directory contains unrelated files instead.
 */
export function readIdentity(disk: Disk): Identity | null {
  const names = disk.list();
  const foreign = names.filter((name) => !isKeyvalFile(name));
  const bytes = disk.read(IDENTITY_FILE);
  if (bytes !== null) {
    const identity = decodeIdentity(disk.path, bytes);
    disk.sync([IDENTITY_FILE]);
    return identity;
  }
  if (foreign.length > 0) throw foreignFiles(disk.path, foreign);
  if (names.some((name) => /^(?:log|snapshot)-/.test(name))) {
    throw missing(disk.path, IDENTITY_FILE, 'the directory has a Raft log but no identity file');
  }
  return null;
}

function decodeIdentity(path: string, bytes: Uint8Array): Identity {
  if (bytes.length < FORMAT_AT + 2 || !startsWith(bytes, MAGIC)) {
    throw damaged(path, IDENTITY_FILE, 0, 'the file header is invalid');
  }
  const reader = new ByteReader(bytes, FORMAT_AT, bytes.length - 4);
  const format = reader.u16();
  const isIntact = crc32(bytes.subarray(0, bytes.length - 4)) === new ByteReader(bytes, bytes.length - 4).u32();
  if (!isIntact) throw damaged(path, IDENTITY_FILE, 0, 'its checksum is wrong');
  if (format !== DISK_FORMAT) throw newerFormat(path, IDENTITY_FILE, format, DISK_FORMAT);
  const node = reader.u48();
  const cluster = decoder.decode(reader.bytes(reader.u8()));
  const promise = reader.bytes(reader.u32());
  if (!reader.isComplete) throw damaged(path, IDENTITY_FILE, 0, 'the file length does not match its contents');
  return { node, cluster, promise };
}

/**
 * Returns true if keyval creates files with this name in a state directory. The suffix `.part` marks a file that was
 * still being written when the process exited.
 */
function isKeyvalFile(name: string): boolean {
  return /^(?:identity|clone|lock.*|progress|store-path|keys\.db.*|rescued-.*|(?:log|snapshot)-\d{8})(?:\.part)?$/.test(
    name,
  );
}
