/**
 * The Lua 5.1 interpreter as WebAssembly. A node that runs from the sources reads it from wasmoon-lua5.1, and never
 * loads that package's JavaScript (X11). The build replaces this module with the file's content (tools/build/embed.ts).
 */
import { readFileSync } from 'node:fs';
import { createRequire } from 'node:module';

export const luaWasmBase64: string = readFileSync(
  createRequire(import.meta.url).resolve('wasmoon-lua5.1/dist/liblua5.1.wasm'),
  'base64',
);
