/**
 * The fast-check arbitraries for fuzz inputs. Random bytes rarely get past a parser's first check, so each input is one
 * of the target's seeds with a few small edits. A failure shrinks to the inputs and the edits that it needs.
 */
import fc from '../../test/helpers/fast-check.ts';
import type { Target } from './target.ts';
import { NUMBERS, OPCODES, WORDS } from './words.ts';
import { bytes, frame as encodeFrame, number, type PlainFrame, readStream } from './world/frames.ts';

/** Returns a changed copy of `input`. */
type Edit = (input: Uint8Array) => Uint8Array;
/** Returns a copy of `input` that is changed at offset `at`. */
type EditAt = (input: Uint8Array, at: number) => Uint8Array;
/** Returns the frames that take the place of `frame`. */
type FrameEdit = (frame: PlainFrame) => PlainFrame[];

const NOTHING = new Uint8Array(0);
const LENGTH_MAX = 2 ** 24;
const size = fc.oneof(fc.integer({ min: 1, max: 4 }), fc.integer({ min: 1, max: 64 }));
const width = fc.constantFrom(1, 2, 2, 4, 4, 6);

/** Returns an arbitrary for the inputs that run against `target` between two resets. */
export function inputSequences(target: Target): fc.Arbitrary<Uint8Array[]> {
  const { seeds, framesFrom, inputBytesMax, inputsPerLife } = target;
  const ofBytes = byteEdits(target);
  const edit = fc.noShrink(framesFrom === null ? ofBytes : fc.oneof(ofBytes, frameEdits(seeds, framesFrom, ofBytes)));
  const edits = fc.oneof(fc.array(edit, { minLength: 1, maxLength: 2 }), fc.array(edit, { maxLength: 6 }));
  const input = fc
    .tuple(fc.noShrink(fc.constantFrom(...seeds)), edits)
    .map(([seed, all]) => all.reduce((edited, one) => one(edited), seed).slice(0, inputBytesMax));
  // Without `noBias`, fast-check would prefer the first and last seeds, words and offsets.
  return fc.noBias(fc.array(input, { maxLength: inputsPerLife, size: 'max' }));
}

function byteEdits({ seeds, words }: Target): fc.Arbitrary<Edit> {
  const excerpt = fc.tuple(fc.constantFrom(...seeds), fc.nat(), size).map(([seed, offset, count]) => {
    const start = offset % (seed.length + 1);
    return seed.subarray(start, start + count);
  });
  const boundary = fc.tuple(width, fc.constantFrom(...NUMBERS)).map(([count, value]) => number(count, value));
  const byte = fc.nat(255).map((value) => Uint8Array.of(value));
  const chunk = fc.oneof(byte, excerpt, fc.constantFrom(...WORDS, ...words));
  const editAt = fc.oneof(
    fc.nat(7).map(flipBit),
    fc.tuple(fc.constantFrom(1, 2, 4), fc.integer({ min: -16, max: 16 })).map(([count, by]) => add(count, by)),
    { arbitrary: fc.oneof(boundary, chunk).map(overwrite), weight: 4 },
    { arbitrary: chunk.map((inserted) => splice(0, inserted)), weight: 2 },
    size.map((count) => splice(count, NOTHING)),
    size.map(repeat),
  );
  return fc.tuple(editAt, fc.nat()).map(([edit, offset]): Edit => {
    return (input) => edit(input, offset % (input.length + 1));
  });
}

function splice(removed: number, inserted: Uint8Array): EditAt {
  return (input, at) => bytes(input.subarray(0, at), inserted, input.subarray(at + removed));
}

function overwrite(chunk: Uint8Array): EditAt {
  return (input, at) => splice(chunk.length, chunk.subarray(0, input.length - at))(input, at);
}

function repeat(count: number): EditAt {
  return (input, at) => bytes(input.subarray(0, at + count), input.subarray(at));
}

function flipBit(bit: number): EditAt {
  return (input, at) => overwrite(Uint8Array.of((input[at] ?? 0) ^ (1 << bit)))(input, at);
}

/** Returns an edit that adds `by` to a big-endian integer of `count` bytes. */
function add(count: 1 | 2 | 4, by: number): EditAt {
  return (input, at) => {
    const value = input.subarray(at, at + count).reduce((sum, byte) => sum * 256 + byte, 0);
    return overwrite(number(count, value + by))(input, at);
  };
}

/** Returns edits that change, remove, repeat or insert a frame. The length fields stay correct, so later frames parse. */
function frameEdits(seeds: readonly Uint8Array[], framesFrom: number, ofBytes: fc.Arbitrary<Edit>): fc.Arbitrary<Edit> {
  const framesOf = (input: Uint8Array): readonly PlainFrame[] =>
    readStream(input.subarray(framesFrom), LENGTH_MAX).frames;
  const change = <T>(values: fc.Arbitrary<T>, edit: (frame: PlainFrame, value: T) => PlainFrame[]) =>
    values.map(
      (value): FrameEdit =>
        (frame) =>
          edit(frame, value),
    );
  const ofFrame = fc.oneof(
    { arbitrary: change(ofBytes, (frame, edit) => [{ ...frame, body: edit(frame.body) }]), weight: 6 },
    change(size, (frame, count) => [{ ...frame, body: frame.body.subarray(0, -count) }]),
    change(fc.constantFrom(...OPCODES), (frame, opcode) => [{ ...frame, opcode }]),
    change(fc.nat(15), (frame, messageId) => [{ ...frame, messageId }]),
    change(fc.constantFrom(0, 2), (frame, count) => Array(count).fill(frame)),
    change(fc.constantFrom(...seeds), (frame, seed) => [frame, ...framesOf(seed)]),
    change(fc.constantFrom(...seeds), (frame, seed) => [...framesOf(seed), frame]),
  );
  return fc.tuple(ofFrame, fc.nat()).map(([edit, index]): Edit => {
    return (input) => {
      const frames = framesOf(input);
      const edited = frames.flatMap((frame, at) => (at === index % frames.length ? edit(frame) : [frame]));
      const end = frames.reduce((sum, { body }) => sum + 12 + body.length, framesFrom);
      const encoded = edited.map(({ opcode, messageId, body }) => encodeFrame(opcode, messageId, body));
      return bytes(input.subarray(0, framesFrom), ...encoded, input.subarray(end));
    };
  });
}
