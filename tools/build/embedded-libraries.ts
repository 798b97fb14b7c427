/**
 * The libraries that the build copies into .dist/. `npm ls` cannot show these copies, so the package lists their
 * versions and licences in a file.
 */
import { readFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import { dirname, join } from 'node:path';

/** The path of each library's licence in its package. */
const LICENCE_FILES = {
  '@exodus/bytes': 'LICENSE',
  croner: 'LICENSE',
  diff: 'LICENSE',
  'jsonc-parser': 'LICENSE.md',
  preact: 'LICENSE',
  uplot: 'LICENSE',
  'wasmoon-lua5.1': 'LICENSE',
  ws: 'LICENSE',
} as const;

export type EmbeddedLibrary = keyof typeof LICENCE_FILES;

/** The package wasmoon-lua5.1 omits the notice of Lua itself. */
const LUA_NOTICE = '\nIt contains Lua 5.1.5, Copyright (C) 1994-2012 Lua.org, PUC-Rio, under the same terms.\n';

/** Returns a line with the library's name and installed version, followed by its licence. */
export function noticeOf(name: EmbeddedLibrary): string {
  const entry = createRequire(import.meta.url).resolve(name === '@exodus/bytes' ? `${name}/encoding-lite.js` : name);
  const read = (file: string): string => readFileSync(join(packageFolder(entry, name), file), 'utf8');
  const { version } = JSON.parse(read('package.json')) as { readonly version: string };
  return `${name} ${version}\n${read(LICENCE_FILES[name])}${name === 'wasmoon-lua5.1' ? LUA_NOTICE : ''}`;
}

/** Returns the notices of all embedded libraries. */
export function allNotices(): string {
  return (Object.keys(LICENCE_FILES) as EmbeddedLibrary[]).map(noticeOf).join('\n\n');
}

/** Returns the folder of the package `name` that contains `path`. Not every package exports its package.json. */
function packageFolder(path: string, name: string): string {
  const parent = dirname(path);
  if (parent === path) throw new Error(`cannot embed ${name}, because it is not installed in node_modules`);
  return path.endsWith(join('node_modules', name)) ? path : packageFolder(parent, name);
}
