/** Parses and validates VINE requests, with which clients access a node's gossiped map. */
import * as v from 'valibot';
import { KeyvalError } from '../../errors.ts';
import * as codec from '../../protocol/vine-codec.ts';
import { checkWrite } from '../core/map/entry.ts';
import { isReserved } from '../vine/keys.ts';

export interface VineRequest extends codec.VineArguments {
  readonly command: number;
  /** The key, or an empty string if the command has none. */
  readonly key: string;
}

/**
 * The cap on a quorum call's timeout. A node runs a limited number of these calls, and a call occupies its slot even
 * after the client has disconnected.
 */
const QUORUM_MS_MAX = 60_000;

const nonNegativeInteger = v.pipe(v.number(), v.safeInteger(), v.minValue(0));
const quorum = v.pipe(
  v.object({
    n: nonNegativeInteger,
    needed: nonNegativeInteger,
    timeoutMs: v.pipe(v.number(), v.gtValue(0), v.toMaxValue(QUORUM_MS_MAX)),
  }),
  v.check(({ n, needed }) => needed >= 1 && needed <= n, 'quorum.needed must be between 1 and quorum.n'),
);
const schema = v.object({
  untilMs: v.exactOptional(v.number()),
  quorum: v.exactOptional(quorum),
  since: v.exactOptional(v.tuple([v.number(), nonNegativeInteger, nonNegativeInteger, nonNegativeInteger])),
  value: v.exactOptional(v.nullable(v.string())),
  feed: v.exactOptional(v.string()),
  cursor: v.exactOptional(nonNegativeInteger),
  waitMs: v.exactOptional(v.pipe(nonNegativeInteger, v.maxValue(codec.VINE_WAIT_MS_MAX))),
  keysOnly: v.exactOptional(v.boolean()),
});

/** Decodes strictly and preserves a BOM, so that the key matches the bytes that the permission check saw. */
const utf8 = new TextDecoder('utf-8', { fatal: true, ignoreBOM: true });

/**
 * Parses the body of a VINE request.
 * @throws KeyvalError KV_BAD_REQUEST if the body is malformed, or KV_BAD_KEY if the key is invalid or reserved.
 */
export function readVineRequest(body: Uint8Array): VineRequest {
  const request = parse(body);
  const { command, key, value } = request;
  if (key !== '' || command === codec.VineCommand.get || command === codec.VineCommand.set) checkWrite(key, null);
  if (isReserved(key)) throw new KeyvalError('KV_BAD_KEY', 'gossip keys that start with U+0000 are reserved');
  if (command === codec.VineCommand.set && value === undefined) throw malformedVine('the set command requires a value');
  return request;
}

function parse(body: Uint8Array): VineRequest {
  const keyEnd = codec.vineKeyEnd(body, 0, body.length);
  if (keyEnd < 0 || body.length > codec.VINE_BODY_BYTES_MAX)
    throw malformedVine(`the body is truncated or too large (${body.length} bytes)`);
  try {
    const args = v.parse(schema, JSON.parse(utf8.decode(body.subarray(keyEnd))));
    const key = utf8.decode(body.subarray(codec.VINE_KEY, keyEnd));
    return { ...args, command: body[codec.VINE_COMMAND] as number, key };
  } catch (error) {
    throw malformedVine((error as Error).message.slice(0, 200));
  }
}

export function malformedVine(why: string): KeyvalError {
  return new KeyvalError('KV_BAD_REQUEST', `malformed VINE request: ${why}`);
}
