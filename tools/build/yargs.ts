/**
 * Bundles yargs for the commands. The installed package consists of dozens of files, and its libraries for text layout
 * build large Unicode tables when they are imported, although only `--help` needs them.
 */
import { existsSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join, relative } from 'node:path';
import type { Plugin } from 'esbuild';

/** Evaluates each layout library, whose default export is a function, when that function is first called. */
const lazyLayout: Plugin = {
  name: 'lazy-layout',
  setup(build) {
    // The importer is part of the module's identity, because the packages depend on different versions.
    build.onResolve({ filter: /^(string-width|wrap-ansi)$/, namespace: 'file' }, ({ path, resolveDir }) => ({
      namespace: 'lazy',
      path: relative(import.meta.dirname, join(resolveDir, path)),
      pluginData: { name: path, resolveDir },
    }));
    build.onLoad({ filter: /./, namespace: 'lazy' }, ({ pluginData: { name, resolveDir } }) => ({
      contents: `let loaded; export default (...args) => (loaded ??= require('${name}').default)(...args);`,
      resolveDir,
    }));
  },
};

/** Replaces the compiled module `file` with a bundle of yargs, its dependencies and their licences. */
export async function embedYargs(file: string): Promise<void> {
  if (!existsSync(file)) return;
  const { build } = await import('esbuild');
  const { outputFiles, metafile } = await build({
    entryPoints: [file],
    absWorkingDir: import.meta.dirname,
    bundle: true,
    write: false,
    metafile: true,
    platform: 'node',
    format: 'esm',
    minifyWhitespace: true,
    plugins: [lazyLayout],
    // yargs finds its message catalogues relative to this file of the installed package.
    banner: { js: "const shimUrl = new URL('lib/platform-shims/esm.mjs', import.meta.resolve('yargs')).href;" },
    define: { 'import.meta.url': 'shimUrl' },
  });
  const licences = new Set(Object.keys(metafile.inputs).map(licenceComment));
  writeFileSync(file, [...licences, ...outputFiles.map(({ text }) => text)].join(''));
}

/**
 * Returns a comment with the licence of the package that contains `input`, or an empty string for keyval's own code.
 */
function licenceComment(input: string): string {
  const match = /^(?!lazy:).*node_modules\/((?:@[^/]+\/)?[^/]+)/.exec(input);
  if (match === null) return '';
  const folder = join(import.meta.dirname, match[0]);
  const licence = readdirSync(folder).find((name) => /^licen[cs]e/i.test(name));
  if (licence === undefined) throw new Error(`cannot embed ${match[1]}, because ${folder} has no licence file`);
  return `/*! ${match[1]}\n${readFileSync(join(folder, licence), 'utf8')}*/\n`;
}
