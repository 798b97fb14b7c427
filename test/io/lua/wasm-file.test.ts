import { execFile } from 'node:child_process';
import { cpSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { promisify } from 'node:util';
import test from 'ava';
import { luaWasmBase64 } from '../../../src/io/lua/wasm-file.ts';

const WASM = 'wasmoon-lua5.1/dist/liblua5.1.wasm';
const original = readFileSync(createRequire(import.meta.url).resolve(WASM));

test('the Lua interpreter differs from its package only in the shift of the string hash', (t) => {
  const patched = Buffer.from(luaWasmBase64, 'base64');
  const changes = [...patched].flatMap((byte, at) => (byte === original[at] ? [] : [[original[at], byte]]));
  t.deepEqual(changes, [[5, 10]]);
  t.is(patched.length, original.length);
});

test('another version of the Lua interpreter is rejected, although it contains the same instructions', async (t) => {
  const folder = mkdtempSync(join(tmpdir(), 'keyval-'));
  t.teardown(() => rmSync(folder, { recursive: true }));
  const file = join(folder, 'node_modules', WASM);
  mkdirSync(dirname(file), { recursive: true });
  writeFileSync(file, Buffer.concat([original, Buffer.of(0, 1, 0)]));
  cpSync(new URL('../../../src/io/lua/wasm-file.ts', import.meta.url), join(folder, 'wasm-file.mts'));
  await t.throwsAsync(promisify(execFile)(process.execPath, [join(folder, 'wasm-file.mts')]), {
    message: /has the SHA-256 [0-9a-f]{64}, expected 8293dd63.*install wasmoon-lua5\.1 1\.18\.13/,
  });
});
