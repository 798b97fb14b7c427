/**
 * Throws when the library is loaded on an unsupported Node.js, where a program would otherwise fail later with a
 * TypeError, possibly after its first writes. The build makes this the first import of every file (tools/build/bundle.ts).
 */
import { isSupported, MAJOR_MIN } from './node-version.js';

const { node, bun, deno } = process.versions;

// The Node.js version that Bun and Deno report does not describe their JavaScript engine.
if (bun === undefined && deno === undefined && !isSupported(node)) {
  const message = `keyval needs Node.js ${MAJOR_MIN} or newer, but this is ${node}; upgrade Node.js`;
  throw Object.assign(new Error(message), { code: 'KV_USAGE' });
}
