/**
 * Bundles the published type declarations into one file per entry point, containing only the public API. The
 * declarations need neither `@types/node` nor the DOM types, unless they integrate keyval with a third-party library
 * whose own types do. Each file is written as `.d.ts` for ES modules and as `.d.cts` for CommonJS.
 */
import { existsSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { type ErrorOutput, run } from './run.ts';

/** Maps the name of each declaration file to the module that it describes. */
const entries: Readonly<Record<string, string>> = {
  index: 'index',
  client: 'client',
  testing: 'testing/index',
  vine: 'vine',
  'express-rate-limit': 'adapters/express-rate-limit',
  'express-session': 'adapters/express-session',
  'fastify-session': 'adapters/fastify-session',
  keyv: 'adapters/keyv',
  postgres: 'adapters/postgres',
  unstorage: 'adapters/unstorage',
};

/** The header of each declaration file. It defines a minimal `AbortSignal` type for programs that have none. */
const HEAD = `/// <reference lib="es2020" />
/// <reference lib="esnext.disposable" />
type AbortSignal = typeof globalThis extends { AbortSignal: { prototype: infer Signal } } ? Signal : {
    readonly aborted: boolean;
    readonly reason: unknown;
    throwIfAborted(): void;
    addEventListener(type: 'abort', listener: () => void): void;
    removeEventListener(type: 'abort', listener: () => void): void;
};
`;

/** Bundles the compiler's output in `declarations` into the new directory `target`, and returns an exit code. */
export async function rollUpTypes(
  root: string,
  declarations: string,
  target: string,
  errorOutput: ErrorOutput,
): Promise<number> {
  const present = Object.entries(entries).filter(([, module]) => existsSync(join(declarations, `${module}.d.ts`)));
  const inputs = present.flatMap(([name, module]) => ['--input', `${name}=${join(declarations, `${module}.d.ts`)}`]);
  const compilerOptions = { paths: { 'node:events': [join(import.meta.dirname, 'events.d.ts')] } };
  const exitCode = await run(
    root,
    'rollup/dist/bin/rollup',
    [
      ...inputs,
      '--plugin',
      `dts=${JSON.stringify({ compilerOptions })}`,
      '--dir',
      target,
      '--entryFileNames',
      '[name].d.ts',
      '--chunkFileNames',
      'shared.d.ts',
      '--no-minifyInternalExports',
      '--banner',
      HEAD,
      '--silent',
    ],
    errorOutput,
  );
  if (exitCode !== 0) return exitCode;
  for (const [name, module] of present)
    markTypeExports(join(target, `${name}.d.ts`), typeExportsOf(join(declarations, `${module}.d.ts`)));
  for (const name of readdirSync(target)) finish(join(target, name));
  return 0;
}

const EXPORT_LIST = /^export (type )?\{([^}]*)\}/gm;

/** Returns the names that a declaration file exports only as types, also through `export *`. */
function typeExportsOf(file: string): string[] {
  const text = readFileSync(file, 'utf8');
  const own = [...text.matchAll(EXPORT_LIST)].flatMap(([, isTypeList, list = '']) =>
    list.split(',').flatMap((entry) => (isTypeList || /^\s*type /.test(entry) ? [exportedName(entry)] : [])),
  );
  const inherited = [...text.matchAll(/^export \* from '(.*)\.[jt]s'/gm)].flatMap(([, module]) =>
    typeExportsOf(join(dirname(file), `${module}.d.ts`)),
  );
  return [...own, ...inherited];
}

/**
 * Restores the `type` modifiers that the bundler drops. Without them, a class that is exported only as a type appears to
 * be a value, and a program that imports it compiles but does not load.
 */
function markTypeExports(file: string, types: readonly string[]): void {
  const mark = (entry: string): string => (types.includes(exportedName(entry)) ? ` type ${entry.trim()}` : entry);
  const text = readFileSync(file, 'utf8').replaceAll(EXPORT_LIST, (statement, isTypeList, list: string) =>
    isTypeList ? statement : `export {${list.split(',').map(mark).join(',')}}`,
  );
  writeFileSync(file, text);
}

function exportedName(entry: string): string {
  return entry.trim().split(' ').at(-1) as string;
}

/**
 * Matches the declarations of classes that users must not construct. These are all classes with private fields, except
 * the `Keyval…Store` classes, which users pass to third-party libraries.
 */
const MADE_BY_KEYVAL = /^(?=declare class (?!Keyval\w*Store\b).*\{\n {4}#private;)declare /gm;

function finish(file: string): void {
  const text = readFileSync(file, 'utf8').replaceAll(MADE_BY_KEYVAL, 'declare abstract ');
  writeFileSync(file, text);
  writeFileSync(file.replace(/\.ts$/, '.cts'), text.replaceAll(/((?:from|import) '\.\/[\w-]+)\.js'/g, "$1.cjs'"));
}
