/** Carries bytes that are not valid UTF-8 through code that handles strings, without losing them. */
import { isUtf8 } from 'node:buffer';
import { RAW_BYTE_BASE } from '../../base/printable.ts';

/**
 * Decodes UTF-8. If `bytes` is not valid UTF-8, each byte above 0x7f becomes a lone surrogate, which valid text never
 * contains. Unlike `bytesToText`, it does not decode the valid parts of such input, because the released output format
 * of `keyval scan` shows binary data as pure ASCII.
 */
export function decodeLosslessly(bytes: Uint8Array): string {
  const view = Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length);
  if (isUtf8(view)) return view.toString('utf8');
  const units = Buffer.from(view.toString('latin1'), 'utf16le');
  for (let at = 0; at < view.length; at += 1) if ((view[at] as number) > 0x7f) units[2 * at + 1] = RAW_BYTE_BASE >> 8;
  return units.toString('utf16le');
}

/** Reverses `decodeLosslessly`. */
export function encodeLosslessly(text: string): Uint8Array {
  // The latin1 encoding retains the low byte of each code unit.
  return Buffer.from(text, text.isWellFormed() ? 'utf8' : 'latin1');
}
