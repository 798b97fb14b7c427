/** Fuzzes the parser of Redis commands. Its result must not depend on how the input is divided into chunks. */
import { isDeepStrictEqual } from 'node:util';
import { CommandParser, STRING_OVERHEAD_BYTES } from '../../../src/redis/parser.ts';
import { ReplyError } from '../../../src/redis/reply.ts';
import { encodeCommand } from '../../resp-client.ts';
import { encodeInline } from '../redis/inline.ts';
import { mustHold, STATELESS, type Target } from '../target.ts';

/** Returns the commands in a stream, and the protocol error that ended it if there was one. */
export function parseChunks(chunks: readonly Buffer[]): { commands: string[][]; error: string | null } {
  const parser = new CommandParser();
  const commands: string[][] = [];
  let receivedBytes = 0;
  try {
    for (const chunk of chunks) {
      parser.offset = 0;
      for (let args = parser.next(chunk); args !== null; args = parser.next(chunk)) commands.push(args);
      receivedBytes += chunk.length;
      mustHold(parser.heldBytes <= receivedBytes * (1 + STRING_OVERHEAD_BYTES), 'memory follows the received bytes');
    }
  } catch (error) {
    if (!(error instanceof ReplyError)) throw error;
    return { commands, error: error.message };
  }
  return { commands, error: null };
}

const bytesOf = (text: string): Buffer => Buffer.from(text, 'latin1');

export function respTarget(): Target {
  return {
    ...STATELESS,
    name: 'resp',
    seeds: [
      encodeCommand(['PING']),
      `${encodeCommand(['SET', 'k', ''])}\r\n*0\r\n${encodeCommand(['GET', '\r\n'])}`,
    ].map(bytesOf),
    words: ['\r\n', '*1\r\n', '$0\r\n\r\n', '$-1\r\n', '100001', '67239936', '9999999999'].map(bytesOf),
    run(input) {
      const bytes = Buffer.from(input);
      const result = parseChunks([bytes]);
      const singly = parseChunks(Array.from(bytes, (_, at) => bytes.subarray(at, at + 1)));
      mustHold(isDeepStrictEqual(singly, result), 'the result does not depend on the chunks');
      const again = parseChunks(result.commands.map(encodeCommand).map(bytesOf));
      mustHold(isDeepStrictEqual(again.commands, result.commands), 'a parsed command can be encoded and parsed again');
      return undefined;
    },
  };
}

/**
 * Returns the target for inline commands. In addition to the checks of `respTarget`, it requires that any bytes survive
 * quoting, and that no command runs after the start of an HTTP request (X17).
 */
export function inlineTarget(): Target {
  const resp = respTarget();
  return {
    ...resp,
    name: 'inline',
    seeds: ['PING\n', ` set\t"a\\x41\\n" 'it\\'s' x"y z"\r\n\r\n${encodeCommand(['PING'])}get ""\n`].map(bytesOf),
    words: ['\r\n', '"', "'", '\\', '\\x', '\\xfF', ' ', '\v', '\0', ' HTTP/1.1\r\n', 'Host: '].map(bytesOf),
    run(input) {
      const args = ['echo', ...Buffer.from(input).toString('latin1').split('\0\0'), 'end'];
      mustHold(
        isDeepStrictEqual(parseChunks([bytesOf(encodeInline(args))]).commands, [args]),
        'quoting retains all bytes',
      );
      const request = [bytesOf('POST / HTTP/1.1\r\nHost: a\r\n\r\n'), Buffer.from(input)];
      mustHold(parseChunks(request).commands.length === 0, 'the body of an HTTP request contains no command');
      return resp.run(input);
    },
  };
}
