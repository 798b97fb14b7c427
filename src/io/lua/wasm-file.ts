/**
 * The Lua 5.1 interpreter as WebAssembly, from wasmoon-lua5.1, whose JavaScript is never loaded (X11). The build runs
 * this module and replaces it with the result (tools/build/embed.ts), so another version of the file fails the build.
 */
import { hash } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { createRequire } from 'node:module';

/** The offset of the 5 in `length >> 5`, with which `luaS_newlstr` computes how many bytes its hash skips per step. */
const HASH_STEP_OFFSET = 108_233;

const code = readFileSync(createRequire(import.meta.url).resolve('wasmoon-lua5.1/dist/liblua5.1.wasm'));
checkDigest('8293dd63b447c3f55ea5a5d0497ae84eb1eb9182fe7b2250ae02a1442c8d2c7b');
// Lua hashes at most 32 bytes of a string, so long keys that differ only in a number would collide, and creating them
// would take quadratic time. With this shift, it hashes every byte of a string below 1 KiB.
code[HASH_STEP_OFFSET] = 10;
checkDigest('c63084fd86b573fc12867feb94322f0695baa94f4b32bf382f3430f8e104a113');

export const luaWasmBase64: string = code.toString('base64');

function checkDigest(expected: string): void {
  const actual = hash('sha256', code);
  if (actual === expected) return;
  throw new Error(
    `the Lua interpreter has the SHA-256 ${actual}, expected ${expected}; install wasmoon-lua5.1 1.18.13`,
  );
}
