/**
 * Rewrites the compiled modules that load other files at run time, such as worker scripts, so that they embed those
 * files. This keeps keyval working when an application is bundled into a single file.
 */
import { existsSync, readFileSync, writeFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import { dirname, join } from 'node:path';
import { embedYargs } from './yargs.ts';

interface Bundler {
  buildSync(options: Readonly<Record<string, unknown>>): { readonly outputFiles: readonly { readonly text: string }[] };
}

const require = createRequire(import.meta.url);

/**
 * Rewrites the compiled modules in `dist` to inline what they would load at run time: the package version, `ws`,
 * croner, jsonc-parser, yargs, the Lua interpreter, the dashboard, and the script of the lease renewal worker.
 */
export async function embedFiles(root: string, dist: string): Promise<void> {
  const { version } = JSON.parse(readFileSync(join(root, 'package.json'), 'utf8')) as { readonly version?: string };
  rewrite(dist, 'version', () => ({ version }));
  embedWs(join(dist, 'io/net/web-socket/embedded-ws.js'));
  embedCroner(join(dist, 'client/recipes/schedule-croner.js'));
  embedJsonc(join(dist, 'json/jsonc.js'));
  await embedYargs(join(dist, 'cli/shared/yargs.js'));
  embedLua(join(dist, 'io/lua/wasm-file.js'));
  const { bundleUi } = await import('./ui.ts');
  rewrite(dist, 'io/http/ui-files', () => ({ uiFiles: bundleUi(root) }));
  rewrite(dist, 'client/renewal/program', () => ({ program: programOf(join(dist, 'client/renewal/worker.js')) }));
}

function rewrite(dist: string, module: string, constants: () => Readonly<Record<string, unknown>>): void {
  const file = join(dist, `${module}.js`);
  if (!existsSync(file)) return;
  const lines = Object.entries(constants()).map(
    ([name, value]) => `export const ${name} = ${JSON.stringify(value)};\n`,
  );
  writeFileSync(file, lines.join(''));
}

/** Bundles a worker's module with its imports, and returns the result as a data URL. */
function programOf(entry: string): string {
  return `data:text/javascript;base64,${Buffer.from(bundle(entry, { format: 'esm' })).toString('base64')}`;
}

/**
 * Embeds the `ws` package and its licence. The code is wrapped in a function with a `require` parameter, so that an
 * application's bundler does not try to resolve the imports of `ws`.
 */
function embedWs(file: string): void {
  if (!existsSync(file)) return;
  const entry = require.resolve('ws');
  const licence = readFileSync(join(dirname(entry), 'LICENSE'), 'utf8');
  const code = bundle(entry, { format: 'cjs', external: ['bufferutil', 'utf-8-validate'] });
  const body = `/*! ws\n${licence}*/\nconst module = {};\n${code}return module.exports;`;
  writeFileSync(file, `export function evaluateEmbeddedWs(require) {\n${body}\n}\n`);
}

/** Embeds croner and its licence in a function, so that only programs with a cron expression evaluate it. */
function embedCroner(file: string): void {
  if (!existsSync(file)) return;
  const entry = require.resolve('croner');
  const licence = readFileSync(join(dirname(entry), '../LICENSE'), 'utf8');
  const body = `/*! croner\n${licence}*/\nconst module = {};\n${bundle(entry, { format: 'cjs' })}return module.exports;`;
  writeFileSync(file, `export function evaluateCroner() {\n${body}\n}\n`);
}

/** Inlines the ES module build of jsonc-parser, with its licence. */
function embedJsonc(file: string): void {
  if (!existsSync(file)) return;
  const licence = readFileSync(require.resolve('jsonc-parser/LICENSE.md'), 'utf8');
  const code = bundle(file, { format: 'esm', mainFields: ['module'] });
  writeFileSync(file, `/*! jsonc-parser\n${licence}*/\n${code}`);
}

/** Returns the terms of the embedded Lua interpreter. Its package omits the notice of Lua itself. */
export function luaLicence(): string {
  const licence = readFileSync(require.resolve('wasmoon-lua5.1/LICENSE'), 'utf8');
  const lua = 'It contains Lua 5.1.5, Copyright (C) 1994-2012 Lua.org, PUC-Rio, under the same terms.';
  return `wasmoon-lua5.1\n${licence}\n${lua}\n`;
}

/** Inlines the WebAssembly file of wasmoon-lua5.1, with its licence. */
function embedLua(file: string): void {
  if (!existsSync(file)) return;
  const base64 = readFileSync(require.resolve('wasmoon-lua5.1/dist/liblua5.1.wasm'), 'base64');
  writeFileSync(file, `/*! ${luaLicence()}*/\nexport const luaWasmBase64 = '${base64}';\n`);
}

function bundle(entry: string, options: Readonly<Record<string, unknown>>): string {
  const { outputFiles } = (require('esbuild') as Bundler).buildSync({
    entryPoints: [entry],
    bundle: true,
    write: false,
    platform: 'node',
    minifyWhitespace: true,
    minifySyntax: true,
    ...options,
  });
  return outputFiles.map((file) => file.text).join('');
}
