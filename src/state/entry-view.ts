/**
 * A reusable view of the log entry that a partition is applying, with accessors for the fields that entry kinds share.
 */
import { readU48, viewOf, viewU48 } from '../base/bytes.ts';
import * as write from '../protocol/write.ts';
import { ENTRY_REQUEST } from '../replication/entry-layout.ts';
import { ENTRY_HEAD_BYTES, type ReplicationLog } from '../replication/replication-log.ts';

export class EntryView {
  data: Uint8Array = new Uint8Array(0);
  view: DataView = viewOf(this.data);
  /** The offset in `data` at which the entry starts, with its kind and its timestamp. */
  start = 0;
  /** The offset in `data` at which the entry's body starts. */
  body = 0;
  /** The base offset in `data` for reading the fields of the client's request (see entry-layout.ts). */
  request = 0;
  /** The offset in `data` at which the entry ends. It moves back as trailing fields, such as a fence, are consumed. */
  end = 0;
  kind = 0;
  epoch = 0;
  operation = 0;
  timeMs = 0;

  read(log: ReplicationLog, position: number): void {
    log.locate(position, this);
    this.request = this.start + ENTRY_REQUEST;
    this.body = this.start + ENTRY_HEAD_BYTES;
    this.timeMs = viewU48(this.view, this.start + 1);
    this.kind = this.data[this.start] as number;
  }

  // ---- fields of a client write

  hasFlag(flag: number): boolean {
    return ((this.data[this.request + write.WRITE_FLAGS] as number) & flag) !== 0;
  }

  get attachEpoch(): number {
    return this.view.getUint32(this.request + write.WRITE_ATTACH_EPOCH);
  }

  get attachOperation(): number {
    return this.view.getInt32(this.request + write.WRITE_ATTACH_OPERATION);
  }

  get sequence(): number {
    return this.view.getInt32(this.request + write.WRITE_SEQUENCE);
  }

  get lowestUnanswered(): number {
    return this.view.getInt32(this.request + write.WRITE_LOWEST_UNANSWERED);
  }

  get span(): number {
    return readU48(this.data, this.request + write.WRITE_SPAN);
  }

  /** The epoch part of the request's expected revision or fencing token. */
  get namedEpoch(): number {
    return this.view.getUint32(this.request + write.WRITE_EPOCH);
  }

  get namedOperation(): number {
    return this.view.getInt32(this.request + write.WRITE_OPERATION);
  }

  get keyStart(): number {
    return this.request + write.WRITE_KEY;
  }

  get keyEnd(): number {
    return write.keyEndOf(this.data, this.request);
  }
}
