/** The subset of ASN.1 DER (ITU-T X.690) that is needed to write X.509 certificates and to read their fields. */

export const Tag = {
  boolean: 0x01,
  integer: 0x02,
  bitString: 0x03,
  octetString: 0x04,
  null: 0x05,
  objectId: 0x06,
  utf8String: 0x0c,
  utcTime: 0x17,
  generalizedTime: 0x18,
  sequence: 0x30,
  set: 0x31,
} as const;

export interface Element {
  readonly tag: number;
  readonly content: Buffer;
  /** The complete encoding: tag, length and content. */
  readonly bytes: Buffer;
}

/** Encodes one element whose content is the concatenation of `parts`. */
export function encode(tag: number, ...parts: readonly Uint8Array[]): Buffer {
  const content = Buffer.concat(parts);
  const digits: number[] = [];
  for (let rest = content.length; rest > 0; rest >>>= 8) digits.unshift(rest & 0xff);
  const length = content.length < 0x80 ? [content.length] : [0x80 | digits.length, ...digits];
  return Buffer.concat([Uint8Array.of(tag, ...length), content]);
}

export function sequence(...elements: readonly Uint8Array[]): Buffer {
  return encode(Tag.sequence, ...elements);
}

/** Encodes an object identifier in dotted notation, such as '2.5.4.3'. */
export function objectId(dotted: string): Buffer {
  const [first = 0, second = 0, ...others] = dotted.split('.').map(Number);
  const bytes = [first * 40 + second, ...others].flatMap((arc) => {
    const digits = [arc & 0x7f];
    for (let rest = arc >>> 7; rest > 0; rest >>>= 7) digits.unshift(0x80 | (rest & 0x7f));
    return digits;
  });
  return encode(Tag.objectId, Uint8Array.from(bytes));
}

/**
 * Encodes a time in whole seconds. RFC 5280 requires a two-digit year before 2050 and a four-digit year from then on.
 */
export function time(date: Date): Buffer {
  const text = `${date.toISOString().slice(0, 19).replaceAll(/\D/g, '')}Z`;
  if (date.getUTCFullYear() < 2050) return encode(Tag.utcTime, Buffer.from(text.slice(2)));
  return encode(Tag.generalizedTime, Buffer.from(text));
}

/**
 * Splits consecutive elements. It does not validate them: pass only bytes that `node:crypto` has parsed or produced.
 */
export function decode(bytes: Buffer): Element[] {
  const elements: Element[] = [];
  for (let at = 0; at < bytes.length;) {
    const first = bytes.readUInt8(at + 1);
    const lengthBytes = first < 0x80 ? 0 : first & 0x7f;
    const start = at + 2 + lengthBytes;
    const end = start + (lengthBytes === 0 ? first : bytes.readUIntBE(at + 2, lengthBytes));
    elements.push({ tag: bytes.readUInt8(at), content: bytes.subarray(start, end), bytes: bytes.subarray(at, end) });
    at = end;
  }
  return elements;
}

/** Returns the elements inside the constructed element that `bytes` encodes. */
export function childrenOf(bytes: Buffer): Element[] {
  return decode((decode(bytes)[0] as Element).content);
}
