/**
 * Merges the compiled modules into a few chunks with Rollup, so that a program loads tens of files instead of hundreds.
 * Each module is in exactly one chunk, so all entry points share their classes. Nothing is minified, and packages stay
 * external.
 */
import { globSync, readFileSync } from 'node:fs';
import { isAbsolute, join, relative, sep } from 'node:path';
import type { Plugin } from 'rollup';
import { bindConstants } from './constants.ts';
import { checksNodeFirst, makeCallable } from './entries.ts';

/** The package's entry points, its executables, and the scripts of its child processes and worker threads. */
const ENTRIES: readonly string[] = [
  '{index,client,vine}.js',
  'testing/index.js',
  'adapters/{express-rate-limit,express-session,keyv,unstorage}.js',
  'cli/{keyval,keyval-node}.js',
  'cli/lock/end-job.js',
  '**/*worker.js',
];

/**
 * This module gets its own file so that index.js contains only `startNode`. A bundler can then skip index.js, and with
 * it the server, if an application imports only the client from `keyval`.
 */
const SEPARATE = 'server/running-node.js';

/** The renewal thread's script is embedded in the client (embed.ts). */
const EMBEDDED: readonly string[] = ['client/renewal/worker.js'];

/** Bundles the modules in the directory `compiled` into `dist`. Entry files keep their relative paths. */
export async function bundle(compiled: string, dist: string): Promise<void> {
  const { rollup } = await import('rollup');
  makeCallable(compiled);
  const entries = globSync([...ENTRIES], { cwd: compiled, exclude: EMBEDDED });
  const located = globSync('**/*.js', { cwd: compiled, exclude: entries }).filter(
    (file) => file === join(SEPARATE) || usesOwnUrl(join(compiled, file)),
  );
  const build = await rollup({
    input: Object.fromEntries(entries.sort().map((file) => [file.replace(/\.js$/, ''), join(compiled, file)])),
    external: (id) => !id.startsWith('.') && !isAbsolute(id),
    // Nearly all code is reachable from some entry, so tree shaking would only slow the build down.
    treeshake: false,
    plugins: [constants, checksNodeFirst, keepsLocation(compiled, located.sort())],
    onwarn: (warning) => {
      // The helpers that TypeScript emits for `using` test a top-level `this`, which is harmless.
      if (warning.code !== 'THIS_IS_UNDEFINED') throw new Error(`cannot bundle the build: ${warning.message}`);
    },
  });
  await build.write({
    dir: dist,
    chunkFileNames: 'chunks/[name].js',
    generatedCode: 'es2015',
    hoistTransitiveImports: false,
    minifyInternalExports: false,
  });
}

/** Returns true if the module's code, as opposed to a comment, refers to `import.meta`. */
function usesOwnUrl(file: string): boolean {
  return /^(?!\s*(?:\/\/|\/?\*)).*\bimport\.meta\b/m.test(readFileSync(file, 'utf8'));
}

const constants: Plugin = {
  name: 'constants',
  renderChunk(code, { fileName }) {
    return bindConstants(code, this.parse(code), fileName);
  },
};

/**
 * Leaves each of the `located` modules at its path, because it may find other files relative to its own URL. Fails the
 * build if Rollup moves one.
 */
function keepsLocation(compiled: string, located: readonly string[]): Plugin {
  return {
    name: 'keeps-location',
    buildStart() {
      for (const file of located) {
        const fileName = file.replaceAll(sep, '/');
        this.emitFile({ type: 'chunk', id: join(compiled, file), fileName, preserveSignature: 'allow-extension' });
      }
    },
    renderChunk(_code, { fileName, moduleIds }) {
      for (const id of moduleIds) {
        const file = relative(compiled, id);
        if (located.includes(file) && join(fileName) !== file) {
          this.error(`${file} must keep its path but was bundled into ${fileName}; check its use of import.meta`);
        }
      }
      return null;
    },
  };
}
