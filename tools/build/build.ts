/**
 * Compiles and bundles src/ into .dist/ if any build input has changed since the last build. The output is written to a
 * temporary directory that replaces .dist/ when it is complete, so readers never see a partial build. Each build has
 * its own temporary directory, because test files can build concurrently from threads of one process.
 *
 * The build does not check types, so an installation needs no type packages. `npm run typecheck` and `npm test` do.
 */
import { createHash, randomUUID } from 'node:crypto';
import { existsSync, globSync, mkdirSync, readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { bundle } from './bundle.ts';
import { embedFiles } from './embed.ts';
import { allNotices } from './embedded-libraries.ts';
import { type ErrorOutput, run } from './run.ts';
import { rollUpTypes } from './types.ts';

export interface BuildResult {
  /** True if a new build was produced. False if the existing build was up to date or the new one failed. */
  readonly built: boolean;
  /** Exit code of the compiler. */
  readonly exitCode: number;
}

/** Builds the checkout `root` unless it is up to date. `errorOutput` determines whether compiler errors are printed. */
export async function buildIfChanged(root: string, errorOutput: ErrorOutput = 'shown'): Promise<BuildResult> {
  const stampFile = join(root, '.cache', 'build', 'stamp');
  const stamp = fingerprint(root);
  const isFresh = existsSync(join(root, '.dist')) && existsSync(stampFile) && readFileSync(stampFile, 'utf8') === stamp;
  if (isFresh) return { built: false, exitCode: 0 };

  const fresh = join(root, '.cache', 'build', `dist-${randomUUID()}`);
  mkdirSync(fresh, { recursive: true });
  const exitCode = await makeDist(root, fresh, errorOutput);
  if (exitCode === 0) {
    replace(join(root, '.dist'), fresh);
    writeFileSync(stampFile, stamp);
  }
  rmSync(fresh, { recursive: true, force: true });
  return { built: exitCode === 0, exitCode };
}

/** Returns a hash of the sources, the build scripts, the compiler version and its settings. */
function fingerprint(root: string): string {
  const hash = createHash('sha256');
  const sources = globSync('{src,tools/build}/**/*.{js,ts,tsx,css,html,svg,json}', { cwd: root }).sort();
  for (const file of [...sources, 'package.json', 'tsconfig.json', 'node_modules/typescript/package.json']) {
    hash
      .update(`${file}\0`)
      .update(readFileSync(join(root, file)))
      .update('\0');
  }
  return hash.digest('hex');
}

/** Compiles and bundles the sources into `dist`, and returns an exit code. */
async function makeDist(root: string, dist: string, errorOutput: ErrorOutput): Promise<number> {
  const scratch = `${dist}-scratch`;
  // The bundler can name an output file after this directory, so the name must be the same in every build.
  const compiled = join(scratch, 'keyval');
  const declarations = join(scratch, 'types');
  try {
    const args = ['-p', 'tools/build/tsconfig.json', '--outDir', compiled, '--declarationDir', declarations];
    const exitCode = await run(root, 'typescript/bin/tsc', args, errorOutput);
    if (exitCode !== 0) return exitCode;
    await embedFiles(root, compiled);
    writeFileSync(join(dist, 'EMBEDDED.txt'), allNotices());
    const types = rollUpTypes(root, declarations, join(dist, 'types'), errorOutput);
    await bundle(compiled, dist).finally(() => types);
    return await types;
  } finally {
    rmSync(scratch, { recursive: true, force: true });
  }
}

/** Replaces `target` with `fresh`. If two builds finish at the same time, the later one wins. */
function replace(target: string, fresh: string): void {
  for (;;) {
    rmSync(target, { recursive: true, force: true });
    try {
      renameSync(fresh, target);
      return;
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code !== 'ENOTEMPTY') throw error;
    }
  }
}
