/** Layouts of fields, and ways to combine them: each message is described once, for writing and for reading. Big-endian. */
import { ByteReader } from '../../../base/byte-reader.ts';
import { ByteWriter } from '../../../base/byte-writer.ts';

export interface Layout<T> {
  write(writer: ByteWriter, value: T): void;
  /** Marks the reader as short when the bytes are no such value. */
  read(reader: ByteReader): T;
}

const encoder = new TextEncoder();
const decoder = new TextDecoder('utf-8', { fatal: true, ignoreBOM: true });
/** Written faster than the encoder is called. */
const SHORT_ASCII = /^[ -~]{0,64}$/;
const scratch = new ByteWriter();

export function encode<T>(layout: Layout<T>, value: T): Uint8Array {
  scratch.clear();
  layout.write(scratch, value);
  return scratch.finish();
}

/** Null: the bytes are not exactly one such value. */
export function decode<T>(layout: Layout<T>, bytes: Uint8Array): T | null {
  const reader = new ByteReader(bytes);
  const value = layout.read(reader);
  return reader.isComplete ? value : null;
}

export function joined(parts: readonly Uint8Array[]): Uint8Array {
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

/** Times are rounded down, and kept within the range. */
export const u48: Layout<number> = {
  write: (writer, value) => writer.u48(Math.min(Math.max(0, Math.floor(value)), 2 ** 48 - 1)),
  read: (reader) => reader.u48(),
};

/** In seven bytes. */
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
  reader.isShort = true;
  return 0;
}

/** One byte: the place among `values`. */
export function oneOf<const T>(values: readonly T[]): Layout<T> {
  return {
    write: (writer, value) => writer.u8(values.indexOf(value)),
    read: (reader) => values[atMost(reader, reader.u8(), values.length - 1)] as T,
  };
}

/** A length in as few bytes as `max` needs. */
function lengthUpTo(max: number): Layout<number> {
  const { write, read } = max <= 0xff ? u8 : max <= 0xffff ? u16 : u32;
  return { write, read: (reader) => atMost(reader, read(reader), Math.min(max, reader.left)) };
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
      // For short ASCII a call of the decoder costs several times as much.
      if (read.length <= 255 && read.every((byte) => byte < 0x80))
        return Reflect.apply(String.fromCharCode, null, read);
      try {
        return decoder.decode(read);
      } catch {
        reader.isShort = true;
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
      for (let left = length.read(reader); left > 0 && !reader.isShort; left -= 1) items.push(item.read(reader));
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

/** The fields one after the other, in the order given. */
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

/** One byte for the kind, by its place in `kinds`, then that kind's fields. */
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
