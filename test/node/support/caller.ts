/** A fake connection that sends requests to a partition, and decodes each reply into a readable line. */
import { readBigU64, readU16, readU32, readU48 } from '../../../src/base/bytes.ts';
import { codeOfWire } from '../../../src/errors.ts';
import { NO_OWNER } from '../../../src/node/connection/connection.ts';
import type { ReplyTarget } from '../../../src/node/connection/reply.ts';
import { GotFlag, MovedFlag } from '../../../src/protocol/client-codec.ts';
import { FrameWriter } from '../../../src/protocol/frame-writer.ts';
import { type DecodedFrame, decodeChunks } from '../../helpers/decode.ts';
import { ManualTurn } from '../../helpers/manual-turn.ts';

/** Formats a revision or token as `epoch.operation`. */
export function revisionText(revision: bigint): string {
  return `${revision >> 32n}.${revision & 0xffff_ffffn}`;
}

/** Parses text such as `9.4` into a 64-bit revision. */
export function revisionOf(text: string): bigint {
  const [epoch = '', operation = ''] = text.split('.');
  return (BigInt(epoch) << 32n) | BigInt(operation);
}

let lastId = 0;

function nextId(): number {
  lastId += 1;
  return lastId;
}

export class Caller implements ReplyTarget {
  readonly id: number = nextId();
  readonly frames: FrameWriter = new FrameWriter(new ManualTurn().turn, { flush: () => undefined });
  readonly peer = -1;
  closed = false;
  forwards = 0;
  owner: string = NO_OWNER;
  userId = 0;
  units = 0;
  turnedAway = false;
  /** The message of the last FAIL that was read. */
  failure = '';

  /** The values that were sent in chunks: message ID, length, and age if the reply has one. */
  readonly large: (readonly [messageId: number, bytes: number, ageMs?: number])[] = [];

  sendLarge(
    messageId: number,
    { value }: { value: Uint8Array },
    _epoch: number,
    _operation: number,
    _ttlMs: number,
    ageMs?: number,
  ): void {
    this.large.push(ageMs === undefined ? [messageId, value.length] : [messageId, value.length, ageMs]);
  }

  abort(reason: string): void {
    this.failure = reason;
    this.closed = true;
  }

  /** The frames written since the last call. */
  takeFrames(): DecodedFrame[] {
    const bytes = this.frames.buffer.slice(0, this.frames.length);
    this.frames.length = 0;
    return decodeChunks([bytes]);
  }

  /** Returns those frames as lines with the message ID, the opcode and the content. */
  read(): string[] {
    return this.takeFrames().map((frame) => `${frame.messageId} ${frame.opcode}${this.#describe(frame)}`);
  }

  #describe({ opcode, body }: DecodedFrame): string {
    switch (opcode) {
      case 'GOTK':
        return describeGot(body);
      case 'DONE':
        return describeDone(body);
      case 'LKDK':
        return ` ${revisionText(readBigU64(body, 0))}${body.length === 8 ? '' : `,${describeContent(body.subarray(8))}`}`;
      case 'FAIL':
        this.failure = Buffer.from(body.subarray(2)).toString();
        return ` ${codeOfWire(readU16(body, 0))}`;
      case 'RNGD':
        return describeRange(body);
      case 'MOVD':
        return ` to ${readU16(body, 2)}${body[4] === MovedFlag.unknown ? ' unknown' : ''}`;
      default:
        return '';
    }
  }
}

function describeContent(body: Uint8Array): string {
  return body.length === 1 && body[0] === GotFlag.apart ? ' ask for it' : describeGot(body);
}

function describeGot(body: Uint8Array): string {
  if (body[0] === 0) return ' nothing';
  const ttlMs = readU48(body, 9);
  const ttl = ttlMs === 0 ? '' : ` for ${ttlMs}`;
  return ` '${Buffer.from(body.subarray(15))}' ${revisionText(readBigU64(body, 1))}${ttl}`;
}

function describeDone(body: Uint8Array): string {
  const sum = body.length > 9 ? ` = ${Buffer.from(body.subarray(9)).readBigInt64BE()}` : '';
  return ` ${body[0] === 1 ? 'applied' : 'refused'} ${revisionText(readBigU64(body, 1))}${sum}`;
}

/** Formats a page of a range: whether more follow, and the keys with their values. */
function describeRange(body: Uint8Array): string {
  const entries: string[] = [];
  for (let at = 5 + 2 * readU16(body, 3), count = readU16(body, 1); count > 0; count -= 1) {
    const keyLength = readU16(body, at);
    const valueLength = readU32(body, at + 2) === 0xffff_ffff ? -1 : readU32(body, at + 2);
    const value = at + 20 + keyLength;
    const text = valueLength < 0 ? '…' : `'${Buffer.from(body.subarray(value, value + valueLength))}'`;
    entries.push(`${Buffer.from(body.subarray(at + 20, value))}=${text}`);
    at = value + Math.max(0, valueLength);
  }
  const list = entries.length === 0 ? '' : ` ${entries.join(' ')}`;
  return ` ${body[0] === 0 ? 'done' : 'more'}:${list}`;
}
