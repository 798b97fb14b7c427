/** Reads the small files that are named on the command line, such as secrets and configuration files. */
import { createReadStream } from 'node:fs';
import { decodeText } from '../../base/text-decoding.ts';
import { describeFileError, unusableFile } from './file-errors.ts';

/** The maximum size of a secret file. A larger file is almost certainly the wrong file. */
const SECRET_BYTES_MAX = 4096;

const LINE_FEED = 0x0a;
const CARRIAGE_RETURN = 0x0d;

/** The maximum size of a configuration file. */
const CONFIG_BYTES_MAX = 65_536;

/**
 * Reads a secret from a file or pipe and strips one trailing newline. `what` names the option in error messages.
 * @throws KeyvalError KV_USAGE if the file is unreadable, empty or larger than 4096 bytes.
 */
export async function readSecretFile(path: string, what = '--secret-file'): Promise<Uint8Array> {
  const bytes = await readSmallFile(path, SECRET_BYTES_MAX, what);
  const secret = withoutLineEnd(bytes);
  if (secret.length === 0) throw unusableFile(what, `${path} is empty`);
  return secret;
}

/**
 * Reads a configuration file or pipe as text, strips the byte order mark and normalizes line endings to LF. `what`
 * names the option or variable in error messages.
 * @throws KeyvalError KV_USAGE if the file is unreadable, larger than 64 KiB, or not text.
 */
export async function readConfigText(path: string, what: string): Promise<string> {
  const bytes = await readSmallFile(path, CONFIG_BYTES_MAX, what);
  try {
    return decodeText(bytes).replace(/\r\n?/g, '\n');
  } catch (cause) {
    throw unusableFile(what, describeFileError(path, cause), cause);
  }
}

/** Reads an entire file. Throws KV_USAGE if it is unreadable or larger than `bytesMax`. */
export async function readSmallFile(path: string, bytesMax: number, what: string): Promise<Uint8Array> {
  const chunks: Buffer[] = [];
  try {
    for await (const chunk of createReadStream(path, { end: bytesMax })) chunks.push(chunk as Buffer);
  } catch (cause) {
    throw unusableFile(what, describeFileError(path, cause), cause);
  }
  const bytes = new Uint8Array(Buffer.concat(chunks));
  if (bytes.length > bytesMax) throw unusableFile(what, `${path} has more than ${bytesMax} bytes`);
  return bytes;
}

function withoutLineEnd(bytes: Uint8Array): Uint8Array {
  if (bytes.at(-1) !== LINE_FEED) return bytes;
  return bytes.slice(0, bytes.at(-2) === CARRIAGE_RETURN ? -2 : -1);
}
