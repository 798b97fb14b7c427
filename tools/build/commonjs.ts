/**
 * Bundles the library a second time, as CommonJS, for loaders that cannot `require()` an ES module, such as Jest's.
 * Node.js and bundlers do not load this copy: `module-sync` and `module` precede `require` in package.json, and the
 * target of `require` gives the ES modules to a bundler that matches neither.
 */
import { join, posix, relative, sep } from 'node:path';
import type { InputOptions, OutputOptions, Plugin } from 'rolldown';

/** The Node.js version check, which each entry point loads first. */
const NODE_CHECK = 'check-node.cjs';

/**
 * Returns the target of an entry point's `require` condition. The conditions cannot distinguish Jest from esbuild with
 * `--conditions`, so the choice is made at run time. Deployment tools that trace this file copy both builds.
 */
function formatRequireTarget(name: string, entry: string): string {
  return `// A bundled module has no file name. Bundlers do not follow the indirect call, so they include only the ES modules.
module.exports = module.filename ? Reflect.apply(module.require, module, ['./${name}.cjs']) : require('../${entry}');
function resolveForTracers() { return require.resolve('./${name}.cjs'); }
`;
}

/**
 * Returns the bundler options that write `entries`, which are paths below `compiled`, and their shared chunks to
 * `dist`/cjs. That directory is flat, so every file has the same relative path to the ES modules.
 */
export function commonJsOptions(
  compiled: string,
  dist: string,
  entries: readonly string[],
): { readonly input: InputOptions; readonly output: OutputOptions } {
  const pathOf = (id: string): string => relative(compiled, id).replaceAll(sep, '/');
  const nameOf = (entry: string): string => posix.basename(entry.replace(/(\/index)?\.js$/, ''));
  const input = Object.fromEntries(entries.map((entry) => [nameOf(entry), join(compiled, entry)]));
  const plugin: Plugin = {
    name: 'commonjs-entries',
    buildStart() {
      this.emitFile({
        type: 'chunk',
        id: join(import.meta.dirname, '../../src/entry/check-node.js'),
        fileName: NODE_CHECK,
      });
      for (const entry of entries) {
        const name = nameOf(entry);
        this.emitFile({ type: 'asset', fileName: `require-${name}.cjs`, source: formatRequireTarget(name, entry) });
      }
    },
    intro: ({ name, isEntry }) => (isEntry && name in input ? `require('./${NODE_CHECK}');` : ''),
    // A module gets the URL of its counterpart among the ES modules, so that both builds use the same worker scripts.
    transform: {
      filter: { code: 'import.meta' },
      handler: (code, id) =>
        code.replaceAll(
          'import.meta',
          `({ url: require('node:url').pathToFileURL(__dirname + '/../${pathOf(id)}').href })`,
        ),
    },
    footer({ facadeModuleId, exports }) {
      const entry = pathOf(facadeModuleId ?? compiled);
      const isCallable = entries.includes(entry) && exports.includes('module.exports');
      return isCallable ? "module.exports = exports['module.exports'];" : '';
    },
  };
  return {
    input: { input, plugins: [plugin] },
    output: {
      dir: join(dist, 'cjs'),
      format: 'cjs',
      entryFileNames: '[name].cjs',
      chunkFileNames: 'chunk-[name].cjs',
      exports: 'named',
      strict: true,
      // Jest supports `import()` only with a flag.
      dynamicImportInCjs: false,
      // The ES modules have the doc comments. Licences are retained.
      comments: { legal: true, annotation: false, jsdoc: false },
    },
  };
}
