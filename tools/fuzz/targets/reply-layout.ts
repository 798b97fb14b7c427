/** Checks that the replies of a fuzzed node are well-formed according to the wire protocol. */
import { codeOfWire } from '../../../src/errors.ts';
import * as op from '../../../src/protocol/opcode.ts';
import { mustHold } from '../target.ts';
import { type PlainFrame, readStream } from '../world/frames.ts';

const LENGTH_MAX = 2 ** 24 - 1;

/** Parses the bytes that a node has sent, and checks that every frame is complete and well-formed. */
export function readReplies(sent: readonly Uint8Array[]): readonly PlainFrame[] {
  if (sent.length === 0) return [];
  const [only] = sent;
  const stream = sent.length === 1 ? (only as Uint8Array) : new Uint8Array(Buffer.concat(sent));
  const { frames, badLength, restBytes } = readStream(stream, LENGTH_MAX);
  mustHold(badLength === -1 && restBytes === 0, 'a node sends only complete frames');
  for (const frame of frames) checkReply(frame);
  return frames;
}

function checkReply({ opcode, body }: PlainFrame): void {
  const view = new DataView(body.buffer, body.byteOffset, body.length);
  const name = op.opcodeName(opcode);
  switch (opcode >>> 0) {
    case op.GOTK:
      return mustHold(isGot(body), 'GOTK is well-formed');
    case op.FRAG:
      return mustHold(body.length > 4, 'FRAG is well-formed');
    case op.DONE:
      return mustHold((body.length === 9 || body.length === 17) && (body[0] as number) <= 1, 'DONE is well-formed');
    case op.LKDK:
      return mustHold(isLocked(body), 'LKDK is well-formed');
    case op.LMTS:
      return mustHold(body.length === 6, 'LMTS is well-formed');
    case op.WAIT:
    case op.STGD:
    case op.DROP:
      return mustHold(body.length === 0, `${name} is empty`);
    case op.KEPT:
      return mustHold(isTwoLists(view), 'KEPT is well-formed');
    case op.MOVD:
      return mustHold(body.length === 5 && (body[4] as number) <= 1, 'MOVD is well-formed');
    case op.FAIL:
      mustHold(body.length >= 2, 'FAIL is well-formed');
      return void codeOfWire(view.getUint16(0));
    case op.MGOT:
      if (body[0] === 0) return mustHold(body.length === 17, 'a failed MGOT is well-formed');
      return mustHold(body[0] === 1 && isFilled(view, 9, body.length, 12), 'MGOT is well-formed');
    case op.PLLD:
      return mustHold(
        isFilled(view, 4, body.length, 15, (start, end) => isFilled(view, start, end, 12)),
        'PLLD is well-formed',
      );
    case op.RNGD:
      mustHold(body.length >= 5 && (body[0] as number) <= Math.min(1, view.getUint16(1)), 'RNGD is well-formed');
      return checkEntries(name, view, 5 + 2 * view.getUint16(3), view.getUint16(1));
  }
}

/**
 * Checks the body of a reply to `get` (opcode GOTK). If its flags have bit 0x04 set, the value's age precedes the
 * value.
 */
function isGot(body: Uint8Array): boolean {
  const flags = body[0] ?? 0xff;
  return flags <= 7 && body.length >= ((flags & 4) === 0 ? 15 : 19);
}

/** Checks the body of a lock grant (LKDK): a fencing token, then optionally a value, a flag or semaphore slots. */
function isLocked(body: Uint8Array): boolean {
  if (body.length === 8) return true;
  if (body[8] === 16) return body.length >= 11 && body.length % 2 === 1;
  return body[8] === 8 ? body.length === 9 : body.length >= 23 && (body[8] as number) <= 1;
}

/** Checks the body of a keepalive reply (KEPT): two lists of partitions, each preceded by its length. */
function isTwoLists(view: DataView): boolean {
  const end = view.byteLength < 2 ? 0 : 2 + 2 * view.getUint16(0);
  return end > 0 && end + 2 <= view.byteLength && view.byteLength === end + 2 + 2 * view.getUint16(end);
}

function checkEntries(name: string, view: DataView, start: number, count: number): void {
  let at = start;
  for (let left = count; left > 0; left -= 1) {
    mustHold(at + 20 <= view.byteLength, `${name}: every entry has a header`);
    const valueBytes = view.getUint32(at + 2);
    at += 20 + view.getUint16(at) + (valueBytes === 0xffff_ffff ? 0 : valueBytes);
  }
  mustHold(at === view.byteLength, `${name}: the entries fill the body`);
}

/**
 * Returns whether the bytes `[start, end)` consist exactly of valid records. Each record has a header of `headerBytes`,
 * which ends with the u32 length of the record's content.
 */
function isFilled(
  view: DataView,
  start: number,
  end: number,
  headerBytes: number,
  isValid: (start: number, end: number) => boolean = () => true,
): boolean {
  let at = start;
  while (at + headerBytes <= end) {
    const content = at + headerBytes;
    at = content + view.getUint32(content - 4);
    if (at > end || !isValid(content, at)) return false;
  }
  return at === end;
}
