/**
 * Bundles the published type declarations into one file per entry point, containing only the public API. The
 * declarations need neither `@types/node` nor the DOM types, except through the library of an adapter. Each file is
 * written as `.d.ts` for ES modules and as `.d.cts` for CommonJS.
 */
import { existsSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { type Complaints, run } from './run.ts';

/** By the name of the file: its module. */
const entries: Readonly<Record<string, string>> = {
  index: 'index',
  client: 'client',
  testing: 'testing/index',
  vine: 'vine',
  'express-rate-limit': 'adapters/express-rate-limit',
  'express-session': 'adapters/express-session',
  keyv: 'adapters/keyv',
  unstorage: 'adapters/unstorage',
};

/**
 * At the head of each file. `AbortSignal` is that of whatever types the program has, or the little that there is to say of it.
 */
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

/** `declarations`: as the compiler wrote them; `target`: the folder to make. Gives an exit code. */
export async function rollUpTypes(
  root: string,
  declarations: string,
  target: string,
  complaints: Complaints,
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
    complaints,
  );
  if (exitCode === 0) for (const name of readdirSync(target)) finish(join(target, name));
  return exitCode;
}

/** Classes with private state are declared abstract, because only keyval creates them. The adapters' stores are exempt. */
const MADE_BY_KEYVAL = /^(?=declare class (?!Keyval\w*Store\b).*\{\n {4}#private;)declare /gm;

function finish(file: string): void {
  const text = readFileSync(file, 'utf8').replaceAll(MADE_BY_KEYVAL, 'declare abstract ');
  writeFileSync(file, text);
  writeFileSync(file.replace(/\.ts$/, '.cts'), text.replaceAll(/((?:from|import) '\.\/[\w-]+)\.js'/g, "$1.cjs'"));
}
