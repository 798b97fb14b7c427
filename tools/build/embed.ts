/**
 * Rewrites the compiled modules that load other files at run time, such as worker scripts, so that they embed those
 * files. This keeps keyval working when an application is bundled into a single file.
 */
import { existsSync, readFileSync, writeFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import { type EmbeddedLibrary, noticeOf } from './embedded-libraries.ts';

interface Bundler {
  buildSync(options: Readonly<Record<string, unknown>>): { readonly outputFiles: readonly { readonly text: string }[] };
}

const require = createRequire(import.meta.url);

/**
 * Rewrites the compiled modules in `dist` to inline what they would load at run time: the package version, `ws`,
 * croner, jsonc-parser, `getBOMEncoding`, the Lua interpreter, the dashboard, and the lease renewal worker's script.
 */
export async function embedFiles(root: string, dist: string): Promise<void> {
  const { version } = JSON.parse(readFileSync(join(root, 'package.json'), 'utf8')) as { readonly version?: string };
  rewrite(dist, 'version', () => ({ version }));
  embedWs(join(dist, 'io/net/web-socket/embedded-ws.js'));
  embedCroner(join(dist, 'client/recipes/schedule-croner.js'));
  inlineImports(join(dist, 'json/jsonc.js'), 'jsonc-parser');
  inlineImports(join(dist, 'base/text-decoding.js'), '@exodus/bytes');
  await embedLua(join(dist, 'io/lua/wasm-file.js'));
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
  const code = bundle(require.resolve('ws'), { format: 'cjs', external: ['bufferutil', 'utf-8-validate'] });
  const body = `/*! ${noticeOf('ws')}*/\nconst module = {};\n${code}return module.exports;`;
  writeFileSync(file, `export function evaluateEmbeddedWs(require) {\n${body}\n}\n`);
}

/** Embeds croner and its licence in a function, so that only programs with a cron expression evaluate it. */
function embedCroner(file: string): void {
  if (!existsSync(file)) return;
  const code = bundle(require.resolve('croner'), { format: 'cjs' });
  const body = `/*! ${noticeOf('croner')}*/\nconst module = {};\n${code}return module.exports;`;
  writeFileSync(file, `export function evaluateCroner() {\n${body}\n}\n`);
}

/** Inlines what the module `file` imports from the ES module build of `library`, with its licence. */
function inlineImports(file: string, library: EmbeddedLibrary): void {
  if (!existsSync(file)) return;
  // esbuild declares everything with `var`, but a chunk may export only constants (constants.ts).
  const code = bundle(file, { format: 'esm', mainFields: ['module'] }).replace(
    /export\{(.*?)\};\s*$/,
    (_, list: string) =>
      list
        .split(',')
        .map((specifier) => specifier.split(' as '))
        .map(([local, name = local]) => `const ${name}$inlined = ${local};\nexport { ${name}$inlined as ${name} };\n`)
        .join(''),
  );
  writeFileSync(file, `/*! ${noticeOf(library)}*/\n${code}`);
}

/** Inlines the Lua interpreter, which the module `file` reads, verifies and patches. */
async function embedLua(file: string): Promise<void> {
  if (!existsSync(file)) return;
  const { luaWasmBase64 } = (await import(pathToFileURL(file).href)) as { readonly luaWasmBase64: string };
  writeFileSync(file, `/*! ${noticeOf('wasmoon-lua5.1')}*/\nexport const luaWasmBase64 = '${luaWasmBase64}';\n`);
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
