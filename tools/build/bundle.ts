/**
 * Merges the compiled modules into a few chunks with Rolldown, so that a program loads tens of files instead of hundreds.
 * Each module is in exactly one chunk, so all entry points share their classes. Nothing is minified, and packages stay
 * external.
 */
import { existsSync, globSync, readFileSync, renameSync, writeFileSync } from 'node:fs';
import { basename, join, posix, relative, sep } from 'node:path';
import type { InputOptions, OutputOptions, Plugin } from 'rolldown';
import { clientChunks } from './client-chunks.ts';
import { commonJsOptions } from './commonjs.ts';
import { bindConstants } from './constants.ts';

/** The entry points that applications import. */
const LIBRARY =
  /^(index|client|vine|testing\/index|adapters\/(express-rate-limit|express-session|fastify-session|keyv|postgres|unstorage))\.js$/;

/** The package's entry points, its executables, and the scripts of its child processes and worker threads. */
const ENTRIES: readonly RegExp[] = [LIBRARY, /^cli\/(keyval|keyval-node|lock\/end-job)\.js$/, /worker\.js$/];

/** The entry points that start without the client, by the part of it that they need. */
const WITHOUT_CLIENT = {
  base: /^cli\/|\/worker\.js$/,
  network: /^vine\.js$|\/liveness-worker\.js$/,
} as const;

/**
 * The module named below is bundled into a file of its own, so that index.js contains only `startNode`. If an
 * application imports only the client from `keyval`, its bundler can then skip index.js, and with it the server code.
 */
const SEPARATE = 'server/running-node.js';

/** The script of the worker thread that renews leases. embed.ts embeds this script in the client's code. */
const EMBEDDED = 'client/renewal/worker.js';

/** Bundles the modules in the directory `compiled` into `dist`. The ES modules' entry files keep their paths. */
export async function bundle(compiled: string, dist: string): Promise<void> {
  makeCallable(compiled);
  const files = globSync('**/*.js', { cwd: compiled })
    .map((file) => file.replaceAll(sep, '/'))
    .filter((file) => file !== EMBEDDED)
    .sort();
  const entries = files.filter((file) => ENTRIES.some((pattern) => pattern.test(file)));
  const located = files.filter(
    (file) => !entries.includes(file) && (file === SEPARATE || usesOwnUrl(join(compiled, file))),
  );
  const locatedAmong: LocatedAmong = (moduleIds) =>
    moduleIds.map((id) => relative(compiled, id).replaceAll(sep, '/')).filter((file) => located.includes(file));
  const commonJs = commonJsOptions(
    compiled,
    dist,
    entries.filter((file) => LIBRARY.test(file)),
  );
  const pathsOf = (modules: readonly string[]): string[] => modules.map((file) => join(compiled, file));
  const entriesOf = (pattern: RegExp): string[] => pathsOf(entries.filter((file) => pattern.test(file)));
  const groups = clientChunks({
    main: join(compiled, 'index.js'),
    parts: { base: entriesOf(WITHOUT_CLIENT.base), network: entriesOf(WITHOUT_CLIENT.network) },
    separate: pathsOf(located),
  });
  await Promise.all([
    writeChunks(
      {
        input: Object.fromEntries(entries.map((file) => [file.replace(/\.js$/, ''), join(compiled, file)])),
        plugins: [constants, checksNodeFirst, keepsLocation(compiled, located, locatedAmong)],
      },
      {
        dir: dist,
        chunkFileNames: ({ moduleIds }) => locatedAmong(moduleIds)[0] ?? 'chunks/[name].js',
        codeSplitting: { groups },
        // Node.js would read and scan the doc comments at every start. Editors get them from the type declarations.
        comments: { legal: true, annotation: true, jsdoc: false },
      },
    ),
    writeChunks(commonJs.input, commonJs.output),
  ]);
}

/** Runs Rolldown with the given options and those that both module formats share. */
async function writeChunks(input: InputOptions, output: OutputOptions): Promise<void> {
  const { rolldown } = await import('rolldown');
  const build = await rolldown({
    ...input,
    // Imports of packages, that is, of anything but a relative or absolute path, are not bundled.
    external: /^(?![./]|[A-Za-z]:[\\/])/,
    // With the platform 'node', Rolldown emits `import.meta.url`, which fails in an application's CommonJS bundle.
    platform: 'neutral',
    tsconfig: false,
    // Nearly all code is reachable from some entry, so tree shaking would only slow the build down.
    treeshake: false,
    optimization: { inlineConst: false },
    preserveEntrySignatures: 'strict',
    experimental: { attachDebugInfo: 'none' },
    checks: { pluginTimings: false },
    onwarn: (warning) => {
      throw new Error(`cannot bundle the build: ${warning.message}`);
    },
  });
  try {
    await build.write({ ...output, minify: false, minifyInternalExports: false });
  } finally {
    await build.close();
  }
}

/**
 * Given the modules of a bundle chunk, returns the relative paths of those that must stay at their original path,
 * because they find other files relative to their own URL.
 */
type LocatedAmong = (moduleIds: readonly string[]) => string[];

/** Returns true if the module's code, as opposed to a comment, refers to `import.meta`. */
function usesOwnUrl(file: string): boolean {
  const code = readFileSync(file, 'utf8');
  return code.includes('import.meta') && /^(?!\s*(?:\/\/|\/?\*)).*\bimport\.meta\b/m.test(code);
}

const constants: Plugin = {
  name: 'constants',
  renderChunk(code, { fileName }) {
    return bindConstants(code, this.parse(code), fileName);
  },
};

/**
 * Returns a plugin that keeps each module selected by `located` at its original path, because these modules find other
 * files relative to their own URL. The build fails if one of the modules ends up elsewhere.
 */
function keepsLocation(compiled: string, located: readonly string[], locatedAmong: LocatedAmong): Plugin {
  return {
    name: 'keeps-location',
    buildStart() {
      for (const file of located) this.emitFile({ type: 'chunk', id: join(compiled, file) });
    },
    renderChunk(_code, { fileName, moduleIds }) {
      for (const file of locatedAmong(moduleIds)) {
        if (fileName !== file)
          this.error(`${file} must keep its path but was bundled into ${fileName}; check its use of import.meta`);
      }
      return null;
    },
  };
}

/** The entry points whose default export is a function that CommonJS programs call as `require(name)(…)`. */
const CALLABLE: readonly string[] = ['vine.js', 'adapters/unstorage.js'];

/** The Node.js version check. package.json lists it in `sideEffects`, so that an application's bundler keeps it. */
const NODE_CHECK = 'check-node.js';

/**
 * Makes `require()` of each callable entry point return its default export, with all exports as properties. The ES
 * module does this itself, because Node.js loads that file for both `import` and `require()`.
 */
function makeCallable(compiled: string): void {
  for (const entry of CALLABLE.map((file) => join(compiled, file)).filter((file) => existsSync(file))) {
    const module = entry.replace(/\.js$/, '-exports.js');
    renameSync(entry, module);
    const source = `'./${basename(module)}'`;
    const lines = [
      `import * as entryExports from ${source};`,
      `export * from ${source};`,
      `export { default } from ${source};`,
      'const callable = Object.assign(entryExports.default, entryExports);',
      "export { callable as 'module.exports' };",
    ];
    writeFileSync(entry, lines.join('\n'));
  }
}

/**
 * A bundler plugin that makes every chunk import the Node.js version check first. An import in the entry files would
 * not be enough, because an application's bundler skips a file that only re-exports from others.
 */
const checksNodeFirst: Plugin = {
  name: 'checks-node-first',
  buildStart() {
    this.emitFile({
      type: 'chunk',
      id: join(import.meta.dirname, '../../src/entry', NODE_CHECK),
      fileName: NODE_CHECK,
    });
  },
  renderChunk(code, { fileName }) {
    if (fileName === NODE_CHECK) return null;
    const path = posix.relative(posix.dirname(fileName), NODE_CHECK);
    return `import '${path.startsWith('.') ? path : `./${path}`}';\n${code}`;
  },
};
