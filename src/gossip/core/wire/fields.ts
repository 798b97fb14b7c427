/**
 * Binary codecs for the fields of gossip messages, and combinators that build larger codecs from them. One definition
 * of a message serves for both encoding and decoding. Integers are big-endian.
 */
import { ByteReader } from '../../../base/byte-reader.ts';
import { ByteWriter } from '../../../base/byte-writer.ts';

export interface Layout<T> {
  write(writer: ByteWriter, value: T): void;
  /** Decodes one value. Sets `reader.isShort` if the input is truncated or invalid. */
  read(reader: ByteReader): T;
}

const encoder = new TextEncoder();
const decoder = new TextDecoder('utf-8', { fatal: true, ignoreBOM: true });
/** Matches strings that are faster to encode byte by byte than with `TextEncoder`. */
const SHORT_ASCII = /^[ -~]{0,64}$/;
const scratch = new ByteWriter();

export function encode<T>(layout: Layout<T>, value: T): Uint8Array {
  scratch.clear();
  layout.write(scratch, value);
  return scratch.finish();
}

/** Decodes `bytes` as exactly one value. Returns null if the input is invalid, truncated or has trailing bytes. */
export function decode<T>(layout: Layout<T>, bytes: Uint8Array): T | null {
  const reader = new ByteReader(bytes);
  const value = layout.read(reader);
  return reader.isComplete ? value : null;
}

export function concatBytes(parts: readonly Uint8Array[]): Uint8Array {
  const all = new Uint8Array(parts.reduce((sum, part) => sum + part.length, 0));
  let at = 0;
  for (const part of parts) {
    all.set(part, at);
    at += part.length;
  }
  return all;
}

export function utf8(text: string): Uint8Array {
  return encoder.encode(text);
}

export const u8: Layout<number> = { write: (writer, value) => writer.u8(value), read: (reader) => reader.u8() };
export const u16: Layout<number> = { write: (writer, value) => writer.u16(value), read: (reader) => reader.u16() };
export const u32: Layout<number> = { write: (writer, value) => writer.u32(value), read: (reader) => reader.u32() };

/** A 48-bit unsigned integer. Values are rounded down and clamped on encoding, because times may be fractional. */
export const u48: Layout<number> = {
  write: (writer, value) => writer.u48(Math.min(Math.max(0, Math.floor(value)), 2 ** 48 - 1)),
  read: (reader) => reader.u48(),
};

/** A 53-bit unsigned integer, encoded in seven bytes. */
export const u53: Layout<number> = {
  write(writer, value) {
    writer.u8(Math.floor(value / 2 ** 48));
    writer.u48(value % 2 ** 48);
  },
  read: (reader) => atMost(reader, reader.u8(), 31) * 2 ** 48 + reader.u48(),
};

export const flag: Layout<boolean> = oneOf([false, true]);

function atMost(reader: ByteReader, value: number, max: number): number {
  if (value <= max) return value;
  reader.isTruncated = true;
  return 0;
}

/** Returns a codec that encodes a value as its index in `values`, in one byte. */
export function oneOf<const T>(values: readonly T[]): Layout<T> {
  return {
    write: (writer, value) => writer.u8(values.indexOf(value)),
    read: (reader) => values[atMost(reader, reader.u8(), values.length - 1)] as T,
  };
}

/** Returns a codec for a length prefix of 1, 2 or 4 bytes, whichever is the smallest that can hold `max`. */
function lengthUpTo(max: number): Layout<number> {
  const { write, read } = max <= 0xff ? u8 : max <= 0xffff ? u16 : u32;
  return { write, read: (reader) => atMost(reader, read(reader), Math.min(max, reader.remaining)) };
}

export function bytes(max: number): Layout<Uint8Array> {
  const length = lengthUpTo(max);
  return {
    write(writer, value) {
      length.write(writer, value.length);
      writer.bytes(value);
    },
    read: (reader) => reader.bytes(length.read(reader)),
  };
}

export function text(bytesMax: number): Layout<string> {
  const raw = bytes(bytesMax);
  const length = lengthUpTo(bytesMax);
  return {
    write(writer, value) {
      if (!SHORT_ASCII.test(value)) return raw.write(writer, utf8(value));
      length.write(writer, value.length);
      for (let at = 0; at < value.length; at += 1) writer.u8(value.charCodeAt(at));
    },
    read(reader) {
      const read = raw.read(reader);
      // For short ASCII strings, this is several times faster than `TextDecoder`.
      if (read.length <= 255 && read.every((byte) => byte < 0x80))
        return Reflect.apply(String.fromCharCode, null, read);
      try {
        return decoder.decode(read);
      } catch {
        reader.isTruncated = true;
        return '';
      }
    },
  };
}

export function list<T>(item: Layout<T>, max: number = 2 ** 32 - 1): Layout<readonly T[]> {
  const length = lengthUpTo(max);
  return {
    write(writer, items) {
      length.write(writer, items.length);
      for (const one of items) item.write(writer, one);
    },
    read(reader) {
      const items: T[] = [];
      for (let left = length.read(reader); left > 0 && !reader.isTruncated; left -= 1) items.push(item.read(reader));
      return items;
    },
  };
}

export function orNull<T>(layout: Layout<T>): Layout<T | null> {
  return {
    write(writer, value) {
      flag.write(writer, value !== null);
      if (value !== null) layout.write(writer, value);
    },
    read: (reader) => (flag.read(reader) ? layout.read(reader) : null),
  };
}

export type Fields<T> = { readonly [Name in keyof T]: Layout<T[Name]> };

/** Returns a codec that encodes an object's fields consecutively, in the order in which `fields` lists them. */
export function struct<T>(fields: Fields<T>): Layout<T> {
  const parts = Object.keys(fields).map((name) => ({ name: name as keyof T, layout: fields[name as keyof T] }));
  return {
    write(writer, value) {
      for (const { name, layout } of parts) layout.write(writer, value[name]);
    },
    read(reader) {
      const value = {} as T;
      for (const { name, layout } of parts) value[name] = layout.read(reader);
      return value;
    },
  };
}

/** Returns a codec for a tagged union: one byte for the index of the variant in `kinds`, followed by its fields. */
export function union<T extends { readonly kind: string }>(
  kinds: {
    readonly [Kind in T['kind']]: Fields<Omit<Extract<T, { kind: Kind }>, 'kind'>>;
  },
): Layout<T> {
  const tag = oneOf(Object.keys(kinds));
  const layouts = new Map(Object.entries(kinds).map(([kind, fields]) => [kind, struct(fields as Fields<T>)]));
  return {
    write(writer, value) {
      tag.write(writer, value.kind);
      (layouts.get(value.kind) as Layout<T>).write(writer, value);
    },
    read(reader) {
      const kind = tag.read(reader);
      return Object.assign((layouts.get(kind) as Layout<T>).read(reader), { kind });
    },
  };
}
