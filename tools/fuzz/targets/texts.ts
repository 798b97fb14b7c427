/**
 * Fuzzes the parsers for user input: addresses, endpoints, options, numbers and watch cursors. Each parser must either
 * accept the text or throw a KeyvalError.
 */

import { DEFAULT_PORT, formatAddress, isLoopback, parseAddress } from '../../../src/base/address.ts';
import { isInt64 } from '../../../src/base/int64.ts';
import { Values } from '../../../src/cli/shared/values.ts';
import { parseEndpoints } from '../../../src/client/input/endpoints.ts';
import { Cursor } from '../../../src/client/watch/cursor.ts';
import { KeyvalError } from '../../../src/errors.ts';
import { checkNodeOptions } from '../../../src/server/check-options.ts';
import { parseDecimal, writeDecimal } from '../../../src/state/operations/decimal.ts';
import { mustHold, STATELESS, type Target } from '../target.ts';
import { bytes } from '../world/frames.ts';

const readers: readonly ((text: string, raw: Uint8Array) => void)[] = [
  address,
  endpoints,
  (text) => void new Values({ _: [], option: text }).byteSize('option'),
  (text) => void new Values({ _: [], option: text }).durationMs('option'),
  (text) => void new Values({ _: [], option: text }).revision('option'),
  (text) => void new Values({ _: [], option: text }).integer('option'),
  members,
  decimal,
  cursor,
];

const WATCHED = { isPrefix: true, bytes: Uint8Array.of(1) };

/** Creates the fuzz target for the text parsers. The first byte of an input selects the parser that reads the rest. */
export function textsTarget(): Target {
  return {
    ...STATELESS,
    name: 'texts',
    inputBytesMax: 200,
    seeds: [0, 4].map((count) => bytes(readers.indexOf(cursor), Cursor.empty(WATCHED, count).toString())),
    words: [
      '::',
      '[',
      ']:',
      '%eth0',
      '.',
      '255',
      '65535',
      '65536',
      'keyval://',
      'keyval://:secret@',
      'K',
      'ms',
      'localhost',
      '1.5G',
      '0.0.0.0',
    ].map((text) => new TextEncoder().encode(text)),
    run,
  };
}

function run(input: Uint8Array): undefined {
  const raw = input.subarray(1);
  try {
    readers[(input[0] ?? 0) % readers.length]?.(Buffer.from(raw).toString('utf8'), raw);
  } catch (error) {
    if (!(error instanceof KeyvalError)) throw error;
    mustHold(error.message.length > 0, 'an error has a message');
  }
}

/** Checks that a parsed address has a canonical form, which survives a round trip. */
function address(text: string): void {
  const found = parseAddress(text);
  if (found === null) return;
  mustHold(found.port >= 0 && found.port <= 65_535 && found.host !== '', 'an address has a host and a port');
  isLoopback(found.host);
  const written = formatAddress(found);
  const again = parseAddress(written);
  mustHold(again !== null && formatAddress(again) === written, 'an address that was written can be read');
  mustHold(again.port === found.port, 'an address keeps its port');
}

function endpoints(text: string): void {
  const { addresses } = parseEndpoints(text);
  const again = parseEndpoints(addresses).addresses;
  mustHold(addresses.length > 0 && again.join() === addresses.join(), 'parsed endpoints survive a round trip');
}

function members(text: string): void {
  const { settings } = checkNodeOptions({ peers: text.split(','), port: DEFAULT_PORT, insecure: true }, '0.0.0');
  mustHold(settings.members.includes(settings.address), 'a node is one of its members');
}

function decimal(_text: string, raw: Uint8Array): void {
  const value = parseDecimal(raw, 0, raw.length);
  if (value === null) return;
  mustHold(isInt64(value), 'a number that was read has 64 bits');
  const out = new Uint8Array(32);
  const length = writeDecimal(out, value);
  mustHold(parseDecimal(out, 0, length) === value, 'a number that was written reads the same');
}

function cursor(text: string): void {
  const written = Cursor.parse(text, WATCHED).toString();
  mustHold(Buffer.from(written, 'base64url').equals(Buffer.from(text, 'base64url')), 'a cursor survives a round trip');
}
